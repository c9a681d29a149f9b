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
use crate::rules::Effect;
use crate::{error, sorted};

pub(super) const ROUTES: &[Route] = routes! { |req|
    "pingScanner" => ping(req).await,
        post(Effect::Query, "/scanners/ping", "scanner", on_system(Scanner, Read), "Tests the connection to a scanner, saved or described in the body.")
            .takes(of::<ScannerRegistrationReq>, NO_PROJECT);
    "setScannerAsDefault" => set_default(req).await,
        patch(Effect::Change, "/scanners/{registration_id}", "scanner", on_system(Scanner, Update), "Makes a scanner the one of projects that choose none.")
            .takes(of::<IsDefault>, NO_PROJECT);
    "getScannerMetadata" => metadata(req).await,
        get("/scanners/{registration_id}/metadata", "scanner", on_system(Scanner, Read), "Asks a scanner for its name and capabilities.")
            .gives(of::<ScannerAdapterMetadata>);
    "getScannerOfProject" => of_project(req).await,
        get("/projects/{project_name_or_id}/scanner", "project", on_project(Scanner, Read), "The scanner of a project, without its URL. `{}` if that is the built-in one and this site has none.")
            .gives(of::<ScannerRegistration>).batched();
    "setScannerOfProject" => choose(req).await,
        put(Effect::Change, "/projects/{project_name_or_id}/scanner", "project", on_project(Scanner, Create), "Chooses the scanner of a project.")
            .takes(of::<ProjectScanner>, NO_PROJECT).dry_run();
    "listScannerCandidatesOfProject" => candidates(req).await,
        get("/projects/{project_name_or_id}/scanner/candidates", "project", on_project(Scanner, Create), "The scanners that a project can choose, without their URLs.")
            .lists(of::<ScannerRegistration>);
};

/// Harbor's ids of scanners are text, so any other text names a scanner that is absent.
pub(super) fn id_of(uuid: &str) -> Result<u32, Error> {
    uuid.parse().ok().filter(|id: &u32| id.to_string() == uuid).ok_or_else(|| error::not_found("scanner"))
}

fn id_in_path(req: &ApiRequest<'_>) -> Result<u32, Error> {
    id_of(req.matched.param("registration_id").unwrap_or_default())
}

/// `unusable` makes the answer for a scanner that does not answer as it should.
fn refusal(error: ScannerError, unusable: fn(String) -> Error) -> Error {
    match error {
        ScannerError::Disabled => error::precondition(error.to_string()),
        ScannerError::Unusable(_) => unusable(error.to_string()),
        ScannerError::Directory(error) => error.into(),
    }
}

async fn ping(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let request = req.read().await?;
    let outcome = req.call.services().scanning.ping_scanner(req.system()?, request).await;
    outcome.map(|()| ApiRequest::done()).map_err(|error| refusal(error, error::bad_request))
}

async fn metadata(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let outcome = req.call.services().scanning.scanner_metadata(req.system()?, id_in_path(req)?).await;
    ApiRequest::json(&outcome.map_err(|error| refusal(error, |why| Error::unavailable(10, why)))?)
}

async fn set_default(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let IsDefault { is_default, .. } = req.read().await?;
    // Clients written in Go leave out `false`.
    let wanted = (id_in_path(req)?, is_default.unwrap_or(false));
    req.call.services().scanning.set_default_scanner(req.system()?, wanted, &req.call.id).await?;
    Ok(ApiRequest::done())
}

async fn of_project(req: &ApiRequest<'_>) -> Result<Response, Error> {
    match req.call.services().scanning.project_scanner(req.project()?).await {
        Some(scanner) => ApiRequest::json(&scanner),
        None => ApiRequest::json(&serde_json::Map::new()),
    }
}

async fn choose(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    let ProjectScanner { uuid } = req.read().await?;
    let id = (!uuid.is_empty()).then(|| id_of(&uuid)).transpose()?;
    req.call.services().scanning.choose_scanner(req.project()?, id, &req.call.id).await?;
    Ok(ApiRequest::done())
}

async fn candidates(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (asked, all) = (req.list()?, req.call.services().scanning.scanner_candidates(req.project()?).await);
    let page = sorted::page(&asked, all.into_iter(), |scanner, key| match key {
        "name" => Some(Field::Text(&scanner.name)),
        "description" => Some(Field::Text(&scanner.description)),
        "disabled" => Some(Field::Flag(scanner.disabled)),
        "is_default" => Some(Field::Flag(scanner.is_default)),
        _ => None,
    });
    page.respond(&req.call.head.uri)
}
