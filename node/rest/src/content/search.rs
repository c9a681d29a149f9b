//! Search for one word in the names of the projects and repositories that the caller may see. Both lists are bounded.

use super::show;
use crate::http::Response;
use crate::http::api::ask::Ask;
use crate::http::api::error;
use crate::http::api::model::system::{SearchRepository, SearchResult};
use crate::http::api::projects::shown_project;
use crate::http::error::Error;
use crate::policy::VisibleDirectory;
use crate::registry::RepositoryQuery;
use storage::meta::{RepositoryKey, RepositoryView};

/// Most projects, and most repositories, in one response.
const MAX_FOUND: usize = 100;

/// Longest word, in bytes: as long as a repository's name.
const MAX_WORD: usize = 255;

/// Finds projects and repositories. Anonymous callers find the public ones.
pub(in crate::http::api) async fn search(ask: &Ask<'_>) -> Result<Response, Error> {
    if !ask.principal().is_anonymous() {
        ask.logged_in()?;
    }
    let query = ask.call.query()?;
    let word = query.one("q")?.ok_or_else(|| error::unprocessable("q in query is required"))?;
    if word.len() > MAX_WORD {
        return Err(error::bad_request(format!("q may have at most {MAX_WORD} bytes")));
    }
    let (registry, word) = (ask.call.registry(), word.to_lowercase());
    let sight = ask.sight();
    let found = registry.seen_projects(&sight, |_, project| project.name.as_str().contains(&word));
    let mut projects = Vec::new();
    for project in found.iter().take(MAX_FOUND) {
        projects.push(shown_project(project, &registry.about_project(&sight, project).await?));
    }
    let (by, descending) = (RepositoryKey::Name, false);
    let asked = RepositoryQuery { contains: word, wanted: None, blob: None, by, descending, page: 1, size: MAX_FOUND };
    let shown = registry.repositories(&sight, None, asked).await?;
    let repository =
        ask.visible(|directory| shown.items.iter().filter_map(|view| show_repository(directory, view)).collect());
    Ask::json(&SearchResult { project: projects, repository })
}

fn show_repository(directory: VisibleDirectory<'_>, view: &RepositoryView) -> Option<SearchRepository> {
    let project = directory.project(&view.name.project())?;
    let shown = show::repository(directory, view);
    Some(SearchRepository {
        project_id: shown.project_id,
        project_name: project.name.to_string(),
        project_public: project.settings.public,
        repository_name: shown.name,
        pull_count: shown.pull_count,
        artifact_count: shown.artifact_count,
    })
}
