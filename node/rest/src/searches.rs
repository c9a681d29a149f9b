//! The search through descriptions, labels and annotations, and the searches that people save.

use api_types::search::{SavedSearch, SavedSearchReq, SearchMatches};
use artifacts::SearchTerms;
use server::Response;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need::{Handler, LoggedIn};
use crate::route::{NO_PROJECT, Names, Param, Route, delete, get, of, put, routes};
use crate::rules::{Effect, Quotes};

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = routes! { |req|
    "searchContent" => search(req).await,
        get("/mesh/search", "search", Handler, "Searches the names, descriptions, tags, labels and annotations that the caller may see. `q` has words, and terms that begin with `project:`, `type:`, `tag:`, `label:` or `annotation:`.")
            .with(&[Param::needed("q", Names::Nothing)]).gives(of::<SearchMatches>).list_queries().quoting(Quotes::Searched);
    "listSavedSearches" => ApiRequest::json(&req.call.services().artifacts.saved_searches(&req.visibility())?),
        get("/mesh/saved-searches", "search", LoggedIn, "The searches that the caller saved at this site.")
            .gives(of::<Vec<SavedSearch>>);
    "saveSearch" => { let SavedSearchReq { q, .. } = req.read().await?; save(req, Some(q)).await },
        put(Effect::Change, "/mesh/saved-searches/{search_name}", "search", LoggedIn, "Saves a search, in place of one with this name.")
            .takes(of::<SavedSearchReq>, NO_PROJECT);
    "deleteSavedSearch" => save(req, None).await,
        delete(Effect::Change, "/mesh/saved-searches/{search_name}", "search", LoggedIn, "Deletes a saved search.");
};

async fn search(req: &ApiRequest<'_>) -> Result<Response, Error> {
    if !req.principal().is_anonymous() {
        req.logged_in()?;
    }
    let terms = SearchTerms::parse(req.call.query()?.one("q")?.unwrap_or_default()).map_err(error::bad_request)?;
    ApiRequest::json(&req.call.services().artifacts.search(&req.visibility(), &terms).await?)
}

async fn save(req: &ApiRequest<'_>, q: Option<String>) -> Result<Response, Error> {
    req.call
        .services()
        .artifacts
        .save_search(&req.visibility(), req.matched.param("search_name").unwrap_or_default(), q)
        .await?;
    Ok(ApiRequest::done())
}
