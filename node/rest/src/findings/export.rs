//! Exports of findings as CSV. An export is absent for everybody but its owner.

use api_types::findings::{
    ScanDataExportExecution, ScanDataExportExecutionList, ScanDataExportJob, ScanDataExportRequest,
};
use http::HeaderValue;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use scanning::{EXPORT_FINDINGS, ExportError, READ_EXPORT, REPORT_TYPES, is_same_type};
use server::Response;
use server::body::Body;

use crate::error;
use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::ProjectKey;

pub(super) async fn create(req: &mut ApiRequest<'_>) -> Result<Response, Error> {
    req.logged_in()?;
    let criteria: ScanDataExportRequest = req.read().await?;
    let data_type = req.call.headers().get("x-scan-data-type").map(|value| value.to_str().unwrap_or_default());
    if data_type.is_some_and(|named| !is_same_type(named, REPORT_TYPES[0])) {
        return Err(error::bad_request(format!("X-Scan-Data-Type must be {}", REPORT_TYPES[0])));
    }
    let Some(&[project]) = criteria.projects.as_deref() else {
        return Err(error::bad_request("projects must hold the id of one project"));
    };
    let permit = req.permit_project(EXPORT_FINDINGS, &ProjectKey::Id(project))?;
    ApiRequest::json(&ScanDataExportJob { id: req.call.services().scanning.begin_export(&permit, criteria)? })
}

pub(super) fn list(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let items =
        req.call.services().scanning.own_exports(&req.visibility()).into_iter().map(|(_, export)| export).collect();
    ApiRequest::json(&ScanDataExportExecutionList { items })
}

/// The export of the path, with the id of its project.
fn named(req: &ApiRequest<'_>) -> Result<(u32, ScanDataExportExecution), Error> {
    let (id, own) = (req.matched.id("execution_id")?, req.call.services().scanning.own_exports(&req.visibility()));
    own.into_iter().find(|(_, export)| export.id == id).ok_or_else(|| ExportError::Absent.into())
}

pub(super) fn get(req: &ApiRequest<'_>) -> Result<Response, Error> {
    ApiRequest::json(&named(req)?.1)
}

pub(super) async fn download(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let (project, ScanDataExportExecution { id, .. }) = named(req)?;
    let permit = req.permit_project(READ_EXPORT, &ProjectKey::Id(project.into()))?;
    let mut response = Response::new(Body::full(req.call.services().scanning.export_file(&permit, id).await?));
    let name = HeaderValue::try_from(format!("attachment; filename=\"scandata_export_{id}.csv\""));
    response.headers_mut().extend([
        (CONTENT_TYPE, HeaderValue::from_static("text/csv")),
        (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (CONTENT_DISPOSITION, name.map_err(Error::internal)?),
    ]);
    Ok(response)
}

impl From<ExportError> for Error {
    fn from(error: ExportError) -> Self {
        match error {
            ExportError::Absent => error::not_found("export"),
            ExportError::Criteria | ExportError::TooLarge => error::bad_request(error.to_string()),
            ExportError::Shelf(error) => error.into(),
            ExportError::Csv(error) => Self::internal(error),
        }
    }
}
