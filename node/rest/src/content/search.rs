//! Search for one word in the names of the projects and repositories that the caller may see. Both lists are bounded.

use api_types::system::{SearchRepository, SearchResult};
use artifacts::RepositoryQuery;
use auth::policy::VisibleModel;
use server::Response;
use storage::meta::RepositoryView;

use super::show;
use crate::error;
use crate::error::Error;
use crate::projects::shown_project;
use crate::request::ApiRequest;

/// Most projects, and most repositories, in one response.
const MAX_FOUND: usize = 100;

/// Longest word, in bytes: as long as a repository's name.
const MAX_WORD: usize = 255;

/// Finds projects and repositories. Anonymous callers find the public ones.
pub(crate) async fn search(req: &ApiRequest<'_>) -> Result<Response, Error> {
    if !req.principal().is_anonymous() {
        req.logged_in()?;
    }
    let query = req.call.query()?;
    let word = query.one("q")?.ok_or_else(|| error::unprocessable("q in query is required"))?;
    if word.len() > MAX_WORD {
        return Err(error::bad_request(format!("q may have at most {MAX_WORD} bytes")));
    }
    let (services, word) = (req.call.services(), word.to_lowercase());
    let visibility = req.visibility();
    let found = services.projects.seen_projects(&visibility, |_, project| project.name.as_str().contains(&word));
    let mut projects = Vec::new();
    for project in found.iter().take(MAX_FOUND) {
        projects.push(shown_project(project, &services.admin.about_project(&visibility, project).await?));
    }
    let asked = RepositoryQuery::containing(word, MAX_FOUND);
    let shown = services.artifacts.repositories(&visibility, None, asked).await?;
    let repository = req.visible(|model| shown.items.iter().filter_map(|view| show_repository(model, view)).collect());
    ApiRequest::json(&SearchResult { project: projects, repository })
}

fn show_repository(model: VisibleModel<'_>, view: &RepositoryView) -> Option<SearchRepository> {
    let project = model.project(&view.name.project())?;
    let shown = show::repository(model, view);
    Some(SearchRepository {
        project_id: shown.project_id,
        project_name: project.name.to_string(),
        project_public: project.settings.public,
        repository_name: shown.name,
        pull_count: shown.pull_count,
        artifact_count: shown.artifact_count,
    })
}
