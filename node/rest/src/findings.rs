//! Findings across images: Harbor's security hub, the same for one project, exports, and the system's allowlist.

mod allowlist;
mod export;
mod query;

use api_types::findings::{
    ScanDataExportExecution, ScanDataExportExecutionList, ScanDataExportJob, ScanDataExportRequest, SecuritySummary,
    VulnerabilityItem,
};
use api_types::project::CveAllowlist;
use auth::policy::Verb::{List, Read, Update};
use auth::policy::{Permission, Resource};
use scanning::{FindingScope, READ_FINDINGS, SummaryParts};
use server::Response;

use crate::content::flag;
use crate::error;
use crate::error::Error;
use crate::paged::Paged;
use crate::q::Filter;
use crate::request::ApiRequest;
use crate::route::Need::{Handler, LoggedIn};
use crate::route::{NO_PROJECT, Names, Param, Route, get, of, on_system, on_system_or_fleet, post, put, routes};
use crate::rules::{Effect, Quotes};

const SUMMARY: [Param; 3] =
    [Param::flag("with_dangerous_cve"), Param::flag("with_dangerous_artifact"), Param::text("q", Names::Nothing)];
const SEARCH: [Param; 2] = [Param::flag("with_tag"), Param::flag("tune_count")];

pub(super) const ROUTES: &[Route] = routes! { |req|
    "getSecuritySummary" => summary(req, everything(req)?).await,
        get("/security/summary", "securityhub", on_system_or_fleet(Resource::SecurityHub, Read), "The findings of all images, counted. `q` takes `project_id`, `repository_name`, `digest` and `tag`.")
            .with(&SUMMARY).gives(of::<SecuritySummary>).list_queries().quoting(Quotes::AnyProject);
    "ListVulnerabilities" => search(req, everything(req)?).await,
        get("/security/vul", "securityhub", on_system_or_fleet(Resource::SecurityHub, List), "Searches the findings of all images, the worst first. `q` takes `cve_id`, `severity`, `status`, `cvss_score_v3`, `package`, `project_id`, `repository_name`, `digest` and `tag`.")
            .lists(of::<VulnerabilityItem>).with(&SEARCH).quoting(Quotes::AnyProject);
    "getProjectSecuritySummary" => summary(req, of_project(req)?).await,
        get("/mesh/projects/{project_name_or_id}/findings/summary", "mesh", Handler, "As `/security/summary`, for the repositories of a project in which the caller has `artifact-addition:read`.")
            .with(&SUMMARY).gives(of::<SecuritySummary>).list_queries().quoting(Quotes::Project);
    "listProjectFindings" => search(req, of_project(req)?).await,
        get("/mesh/projects/{project_name_or_id}/findings", "mesh", Handler, "As `/security/vul`, for the repositories of a project in which the caller has `artifact-addition:read`.")
            .lists(of::<VulnerabilityItem>).with(&SEARCH).quoting(Quotes::Project);
    "exportScanData" => export::create(req).await,
        post(Effect::Change, "/export/cve", "scan data export", Handler, "Prepares an export of one project's findings. Needs `export-cve:create` there.")
            .takes(of::<ScanDataExportRequest>, &["projects/*"]).gives(of::<ScanDataExportJob>);
    "getScanDataExportExecutionList" => export::list(req),
        get("/export/cve/executions", "scan data export", LoggedIn, "The caller's exports at this site.")
            .gives(of::<ScanDataExportExecutionList>);
    "getScanDataExportExecution" => export::get(req),
        get("/export/cve/execution/{execution_id}", "scan data export", LoggedIn, "One of the caller's exports.")
            .gives(of::<ScanDataExportExecution>);
    "downloadScanData" => export::download(req).await,
        get("/export/cve/download/{execution_id}", "scan data export", LoggedIn, "One of the caller's exports as CSV.")
            .file().list_queries().quoting(Quotes::AnyProject);
    "getSystemCVEAllowlist" => allowlist::get(req),
        get("/system/CVEAllowlist", "SystemCVEAllowlist", LoggedIn, "The vulnerabilities that `prevent_vul` ignores in projects without a list of their own.")
            .gives(of::<CveAllowlist>).dry_run();
    "putSystemCVEAllowlist" => allowlist::set(req).await,
        put(Effect::Change, "/system/CVEAllowlist", "SystemCVEAllowlist", on_system(Resource::Configuration, Update), "Replaces the system's list of ignored vulnerabilities.")
            .takes(of::<CveAllowlist>, NO_PROJECT).dry_run();
};

fn everything(req: &ApiRequest<'_>) -> Result<FindingScope, Error> {
    Ok(req.call.services().scanning.all_findings(req.system()?))
}

fn of_project(req: &ApiRequest<'_>) -> Result<FindingScope, Error> {
    const SEE_PROJECT: Permission = Permission::new(Resource::Project, Read);
    let key = req.matched.project(req.call.headers())?.ok_or_else(|| error::not_found("project"))?;
    let permit = req.permit_project(SEE_PROJECT, &key).or_else(|_| req.permit_project(READ_FINDINGS, &key))?;
    let scope = req.call.services().scanning.project_findings(&permit, &req.visibility());
    if scope.is_nothing() {
        req.permit_project(READ_FINDINGS, &key)?;
    }
    Ok(scope)
}

async fn summary(req: &ApiRequest<'_>, scope: FindingScope) -> Result<Response, Error> {
    let filter = Filter::parse(req.call.query()?.one("q")?.unwrap_or_default())?;
    let parts = SummaryParts {
        cves: flag(req, "with_dangerous_cve", false)?,
        artifacts: flag(req, "with_dangerous_artifact", false)?,
    };
    ApiRequest::json(&req.call.services().scanning.security_summary(&scope, &query::images(&filter)?, parts).await?)
}

async fn search(req: &ApiRequest<'_>, scope: FindingScope) -> Result<Response, Error> {
    let (list, with_tags) = (req.list()?, flag(req, "with_tag", false)?);
    // The count is exact in any case.
    flag(req, "tune_count", false)?;
    let part = [list.page.before(), list.page.size].map(|count| usize::try_from(count).unwrap_or(usize::MAX));
    let found = req.call.services().scanning.findings(&scope, &query::findings(&list)?, part.into(), with_tags).await?;
    Paged { items: found.items, total: found.total, page: list.page }.respond(&req.call.head.uri)
}
