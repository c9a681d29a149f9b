//! `portolan search`: repositories and artifacts by names, descriptions, tags, labels and annotations.

use api_types::search::{FoundArtifact, FoundRepository, SavedSearch, SearchMatches};
use api_types::system::SearchResult;
use clap::Args;
use serde_json::json;

use super::Session;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::findings::Findings;
use super::format::{count, table};
use super::plain::line;
use super::terminal::Format;
use super::transport::{API, segment};

const NOTHING: &str = "nothing was found\n";

/// Search repositories and artifacts by names, descriptions, tags, labels and annotations.
///
/// All terms must apply. A CVE or GHSA id lists the affected images. Without arguments, lists your saved searches.
#[derive(Debug, Args)]
pub(super) struct Find {
    /// Words, or project:NAME, type:TYPE, tag:PART, label:NAME, annotation:KEY=PART.
    #[arg(value_name = "TERM")]
    terms: Vec<String>,
    /// Also save the search under this name, for you at this site.
    #[arg(long, value_name = "NAME", requires = "terms")]
    save: Option<String>,
    /// Run the saved search with this name. Terms narrow it down.
    #[arg(long, value_name = "NAME")]
    saved: Option<String>,
    /// Delete the saved search with this name.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["terms", "saved"])]
    forget: Option<String>,
}

/// Quotes an argument that contains spaces, so that it stays one term.
fn quoted(term: &String) -> String {
    if term.contains(' ') && !term.contains('"') { format!("\"{term}\"") } else { term.clone() }
}

fn text(named: Option<&SearchResult>, found: &SearchMatches) -> String {
    let repository = |one: &FoundRepository| {
        vec![one.name.to_string(), "repository".into(), one.description.lines().next().unwrap_or_default().into()]
    };
    let artifact = |one: &FoundArtifact| {
        let reference = one.tags.first().map_or_else(|| format!("@{}", one.digest), |tag| format!(":{tag}"));
        vec![format!("{}{reference}", one.repository), one.kind.to_lowercase(), one.matches.join(", ")]
    };
    let mut rows = Vec::new();
    if let Some(named) = named {
        rows.extend(named.project.iter().map(|one| vec![one.name.clone(), "project".into()]));
        let names = named.repository.iter().map(|one| one.repository_name.clone());
        let others = names.filter(|name| found.repositories.iter().all(|one| one.name.as_str() != name));
        rows.extend(others.map(|name| vec![name, "repository".into()]));
    }
    rows.extend(found.repositories.iter().map(repository).chain(found.artifacts.iter().map(artifact)));
    if rows.is_empty() { NOTHING.into() } else { table(&["NAME", "TYPE", "DETAILS"], &rows) }
}

impl Find {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let (node, saved) = (session.connection()?, format!("{API}/mesh/saved-searches"));
        if let Some(name) = &self.forget {
            node.delete(&format!("{saved}/{}", segment(name)))?;
            return session.done(&format!("the saved search {} is deleted", line(name)), &json!({ "name": name }));
        }
        let mut terms: Vec<_> = self.terms.iter().map(quoted).collect();
        if let Some(name) = &self.saved {
            let found = node.get::<Vec<SavedSearch>>(&saved)?.into_iter().find(|search| search.name == *name);
            let absent = || Failure::new(Code::NotFound, format!("you have no saved search {name:?} at this site"));
            terms.insert(0, found.ok_or_else(|| absent().next("portolan search"))?.q);
        }
        if terms.is_empty() {
            let all: Vec<SavedSearch> = node.get(&saved)?;
            let rows: Vec<_> = all.iter().map(|search| vec![search.name.clone(), search.q.clone()]).collect();
            session.terminal.answer(&table(&["SAVED SEARCH", "TERMS"], &rows), &all)?;
            return Ok(Exit::Ok);
        }
        let q = terms.join(" ");
        let is_listed = session.global.output == Format::Table && self.save.is_none();
        if let Some(findings) = Findings::of_id(&q).filter(|_| is_listed) {
            match findings.run(session) {
                Err(failure) if failure.code == Code::Denied => session.terminal.warn(&format!(
                    "scan results were not searched: portolan artifact vulnerabilities --cve {q} --project PROJECT"
                )),
                outcome => drop(outcome?),
            }
        }
        // Harbor's search adds projects, and also answers callers whom the full search refuses.
        let named = (terms.len() == 1)
            .then(|| node.read::<SearchResult>(&format!("{API}/search?q={}", segment(&q))))
            .transpose()?;
        let found = match node.get::<SearchMatches>(&format!("{API}/mesh/search?q={}", segment(&q))) {
            Err(failure) if named.is_some() && !q.contains(':') && self.save.is_none() => {
                session.terminal.warn(&format!("only names were searched: {}", line(&failure.cause)));
                SearchMatches { partial: true, ..SearchMatches::default() }
            }
            found => found?,
        };
        let mut data = json!(found);
        for (key, value) in named.iter().filter_map(|named| named.json.as_object()).flatten() {
            data[key] = value.clone();
        }
        if let Some(name) = &self.save {
            node.put(&format!("{saved}/{}", segment(name)), &json!({ "q": q }))?;
        }
        let text = text(named.as_deref(), &found);
        if text != NOTHING || !is_listed || Findings::of_id(&q).is_none() {
            session.terminal.answer(&text, &data)?;
        }
        if found.more || found.partial {
            session.terminal.warn("the list is not complete: add a term, such as project:NAME");
        }
        if found.unread > 0 {
            let unread = count(found.unread, "manifest is", "manifests are");
            session.terminal.warn(&format!("{unread} only at other sites, and not searched"));
        }
        Ok(Exit::Ok)
    }
}
