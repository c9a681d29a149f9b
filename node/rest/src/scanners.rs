//! The routes about scanners that a governed kind does not have by itself: ping, metadata, the default, and a project's
//! choice.

use api_types::scanners::{
    IsDefault, ProjectScanner, ScannerAdapterMetadata, ScannerRegistration, ScannerRegistrationReq,
};
use auth::policy::Resource::Scanner;
use auth::policy::Verb::{Create, Read, Update};
use scanning::ScannerError;
use server::Response;

use crate::error::Error;
use crate::q::Field;
use crate::request::ApiRequest;
use crate::route::{NO_PROJECT, Route, get, of, on_project, on_system, patch, post, put, routes};
use crate::{error, sorted};

pub(super) const ROUTES: &[Route] = routes! { |ask|
    "pingScanner" => Box::pin(ping(ask)).await,
        post("/scanners/ping", "scanner", on_system(Scanner, Read), "Tests the connection to a scanner, saved or described in the body.")
            .takes(of::<ScannerRegistrationReq>, NO_PROJECT);
    "setScannerAsDefault" => set_default(ask).await,
        patch("/scanners/{registration_id}", "scanner", on_system(Scanner, Update), "Makes a scanner the one of projects that choose none.")
            .takes(of::<IsDefault>, NO_PROJECT);
    "getScannerMetadata" => Box::pin(metadata(ask)).await,
        get("/scanners/{registration_id}/metadata", "scanner", on_system(Scanner, Read), "Asks a scanner for its name and capabilities.")
            .gives(of::<ScannerAdapterMetadata>);
    "getScannerOfProject" => Box::pin(of_project(ask)).await,
        get("/projects/{project_name_or_id}/scanner", "project", on_project(Scanner, Read), "The scanner of a project, without its URL. `{}` if that is the built-in one and this site has none.")
            .gives(of::<ScannerRegistration>);
    "setScannerOfProject" => choose(ask).await,
        put("/projects/{project_name_or_id}/scanner", "project", on_project(Scanner, Create), "Chooses the scanner of a project.")
            .takes(of::<ProjectScanner>, NO_PROJECT);
    "listScannerCandidatesOfProject" => candidates(ask).await,
        get("/projects/{project_name_or_id}/scanner/candidates", "project", on_project(Scanner, Create), "The scanners that a project can choose, without their URLs.")
            .lists(of::<ScannerRegistration>);
};

/// Harbor's ids of scanners are text, so any other text names a scanner that is absent.
pub(super) fn id_of(uuid: &str) -> Result<u32, Error> {
    uuid.parse().ok().filter(|id: &u32| id.to_string() == uuid).ok_or_else(|| error::not_found("scanner"))
}

fn id_in_path(ask: &ApiRequest<'_>) -> Result<u32, Error> {
    id_of(ask.matched.param("registration_id").unwrap_or_default())
}

/// `unusable` makes the answer for a scanner that does not answer as it should.
fn refusal(error: ScannerError, unusable: fn(String) -> Error) -> Error {
    match error {
        ScannerError::Disabled => error::precondition(error.to_string()),
        ScannerError::Unusable(_) => unusable(error.to_string()),
        ScannerError::Directory(error) => error.into(),
    }
}

async fn ping(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let request = ask.read().await?;
    let outcome = ask.call.services().scanning.ping_scanner(ask.system()?, request).await;
    outcome.map(|()| ApiRequest::done()).map_err(|error| refusal(error, error::bad_request))
}

async fn metadata(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let outcome = ask.call.services().scanning.scanner_metadata(ask.system()?, id_in_path(ask)?).await;
    ApiRequest::json(&outcome.map_err(|error| refusal(error, |why| Error::unavailable(10, why)))?)
}

async fn set_default(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let IsDefault { is_default, .. } = ask.read().await?;
    // Clients written in Go leave out `false`.
    let wanted = (id_in_path(ask)?, is_default.unwrap_or(false));
    ask.call.services().scanning.set_default_scanner(ask.system()?, wanted, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

async fn of_project(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    match ask.call.services().scanning.project_scanner(ask.project()?).await {
        Some(scanner) => ApiRequest::json(&scanner),
        None => ApiRequest::json(&serde_json::Map::new()),
    }
}

async fn choose(ask: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let ProjectScanner { uuid } = ask.read().await?;
    let id = (!uuid.is_empty()).then(|| id_of(&uuid)).transpose()?;
    ask.call.services().scanning.choose_scanner(ask.project()?, id, &ask.call.id).await?;
    Ok(ApiRequest::done())
}

async fn candidates(ask: &ApiRequest<'_>) -> Result<Response, Error> {
    let (asked, all) = (ask.list()?, ask.call.services().scanning.scanner_candidates(ask.project()?).await);
    let page = sorted::page(&asked, all.into_iter(), |scanner, key| match key {
        "name" => Some(Field::Text(&scanner.name)),
        "description" => Some(Field::Text(&scanner.description)),
        "disabled" => Some(Field::Flag(scanner.disabled)),
        "is_default" => Some(Field::Flag(scanner.is_default)),
        _ => None,
    });
    page.respond(&ask.call.head.uri)
}
