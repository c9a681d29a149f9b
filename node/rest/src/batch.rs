//! Many reads in one request, so that a distant client needs one round trip for the declared state or a long list.
//!
//! Each read passes the permit and the handler of its own route, so a batch shows nothing that single requests would not.
//! The batch is a `GET`, because the audit log takes every other method for a change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api_types::JsonSchema;
use base::codec::url_encoded;
use http::{HeaderMap, Method, StatusCode, Uri};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use model::DryRun;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use server::Response;

use crate::context::ApiContext;
use crate::error::Error;
use crate::q::MAX_PAGE_SIZE;
use crate::request::ApiRequest;
use crate::route::Need::LoggedIn;
use crate::route::{Answer, Listing, Matched, Names, Param, ProjectKey, Route, get, of, routes};
use crate::rules::Quotes;
use crate::{dispatch, error, paths, residency};

const PATH: &str = "/mesh/batch";

/// The most reads of a batch, and the most templates of a read.
const MAX_READS: usize = 64;
/// The size after which the rest is left to the next request. Sites forward twice as much.
const PART_BYTES: usize = 4 << 20;
/// The time after which the rest is left to the next request, so that the caller's other lists get their turn.
const PART_TIME: Duration = Duration::from_secs(5);
/// The size at which a batch fails, because a single response is too large.
const MAX_BYTES: usize = 8 << 20;
/// The longest path that a template may give.
const MAX_PATH: usize = 8 << 10;
/// The bytes counted for a response besides its path and its body.
const RESPONSE_BYTES: usize = 40;

// The sites that relay a batch do not look into it, so they must assume that it quotes any project.
pub(super) const ROUTES: &[Route] = routes! { |req|
    "readBatch" => answer(req).await,
        get(PATH, "mesh", LoggedIn, "Answers many reads at once, each as its own route would. `reads` is a JSON list of objects with a `path`, and for a list optionally `first_page`, `last_page`, `for_each` and `names`. Repeat with `cursor` while the answer has `next`.")
            .with(&[Param::needed("reads", Names::Nothing), Param::text("cursor", Names::Nothing)]).gives(of::<BatchResponses>).list_queries().quoting(Quotes::AnyProject);
};

/// One path to read. A list is read with all its pages.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Read {
    path: String,
    first_page: Option<u64>,
    last_page: Option<u64>,
    /// Paths to read for each item of the list, in which `{field}` stands for that field of the item.
    #[serde(default)]
    for_each: Vec<String>,
    /// The names of the items that `for_each` applies to. The default is all items.
    names: Option<BTreeSet<String>>,
}

/// The responses to a batch of reads.
#[derive(Debug, Serialize, JsonSchema)]
struct BatchResponses {
    /// The responses, with one for each page of a list.
    responses: Vec<BatchedResponse>,
    /// The `cursor` for the reads that did not fit.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// The response to one read of a batch.
#[derive(Debug, Serialize, JsonSchema)]
struct BatchedResponse {
    /// The path and query of a single request with the same response.
    path: String,
    /// The HTTP status.
    status: u16,
    /// The body, as text.
    body: String,
}

/// The point at which a batch goes on: a page of a read, and one of the reads for the items of that page.
#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    read: usize,
    page: u64,
    step: usize,
}

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        let (read, rest) = text.split_once('.')?;
        let (page, step) = rest.split_once('.')?;
        Some(Self { read: read.parse().ok()?, page: page.parse().ok()?, step: step.parse().ok()? })
    }
}

fn reads_of(call: &ApiContext) -> Result<Vec<Read>, Error> {
    let reads: Vec<Read> = serde_json::from_str(call.query()?.one("reads")?.unwrap_or_default())
        .map_err(|why| error::bad_request(format!("reads in query must be a JSON list of reads: {why}")))?;
    if reads.len() > MAX_READS || reads.iter().any(|read| read.for_each.len() > MAX_READS) {
        return Err(error::bad_request(format!("reads and for_each may each have {MAX_READS} paths")));
    }
    Ok(reads)
}

/// The projects that a request names inside its reads, if it is a batch.
pub(crate) fn named_projects(call: &ApiContext, matched: &Matched) -> Result<Vec<ProjectKey>, Error> {
    if matched.route.path == PATH { Ok(projects_in(&reads_of(call)?, call.headers())) } else { Ok(Vec::new()) }
}

fn projects_in(reads: &[Read], headers: &HeaderMap) -> Vec<ProjectKey> {
    let find = |path: &str| paths::find(&Method::GET, path.split('?').next()?).ok();
    let mut projects = Vec::new();
    for read in reads {
        let paths = read.for_each.iter().chain([&read.path]);
        projects.extend(paths.filter_map(|path| find(path)?.project(headers).ok()?));
        if find(&read.path).is_some_and(|matched| matched.route.path == "/projects") {
            projects.extend(read.names.iter().flatten().cloned().map(ProjectKey::Name));
        }
    }
    // A placeholder stands for a project that the answering site has listed itself.
    projects.retain(|key| !matches!(key, ProjectKey::Name(name) if name.contains('{')));
    projects
}

async fn answer(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let reads = reads_of(req.call)?;
    let query = req.call.query()?;
    let start = match query.one("cursor")? {
        None | Some("") => Cursor::default(),
        Some(text) => Cursor::parse(text).ok_or_else(|| error::bad_request("cursor must be the next of an answer"))?,
    };
    let mut batch = Batch {
        call: req.call.clone(),
        snapshot: None,
        deadline: req.call.app.clock().monotonic() + PART_TIME,
        bytes: 0,
        responses: Vec::new(),
    };
    let mut rest = None;
    for (index, read) in reads.iter().enumerate().skip(start.read) {
        let from = if index == start.read { start } else { Cursor { read: index, ..Cursor::default() } };
        rest = batch.read(read, from).await?;
        if rest.is_some() {
            break;
        }
    }
    let next = rest.map(|Cursor { read, page, step }| format!("{read}.{page}.{step}"));
    ApiRequest::json(&BatchResponses { responses: batch.responses, next })
}

/// A batch in progress.
struct Batch {
    /// The caller's request, with the path of the current read.
    call: ApiContext,
    /// The copy of the model that all reads of declared state share. A batch of other reads needs none.
    snapshot: Option<Arc<DryRun>>,
    deadline: Duration,
    bytes: usize,
    responses: Vec<BatchedResponse>,
}

impl Batch {
    /// Whether the rest is left to the next request. An empty batch is never full, so that each request advances.
    fn is_full(&self) -> bool {
        self.bytes >= PART_BYTES || (!self.responses.is_empty() && self.call.app.clock().monotonic() >= self.deadline)
    }

    /// Answers one read and those for its items. Returns the cursor of the rest if the batch fills up.
    async fn read(&mut self, read: &Read, mut at: Cursor) -> Result<Option<Cursor>, Error> {
        at.page = at.page.max(read.first_page.unwrap_or(1)).max(1);
        loop {
            if self.is_full() {
                return Ok(Some(at));
            }
            let items = self.page(&read.path, at.page).await?;
            for step in at.step..items.len() * read.for_each.len() {
                let item = &items[step / read.for_each.len()];
                if !read.selects(item) {
                    continue;
                }
                if step > at.step && self.is_full() {
                    return Ok(Some(Cursor { step, ..at }));
                }
                self.pages(&fill(&read.for_each[step % read.for_each.len()], item)?).await?;
            }
            if is_last_page(&items) || at.page >= read.last_page.unwrap_or(u64::MAX) {
                return Ok(None);
            }
            at = Cursor { read: at.read, page: at.page + 1, step: 0 };
        }
    }

    /// Answers a read for an item. A full batch leaves the further pages of a list to the client.
    async fn pages(&mut self, path: &str) -> Result<(), Error> {
        let mut page = 1;
        while !is_last_page(&self.page(path, page).await?) && !self.is_full() {
            page += 1;
        }
        Ok(())
    }

    /// Adds the response for one page, and returns its items. A route that is no list has one page without items.
    async fn page(&mut self, path: &str, page: u64) -> Result<Vec<Value>, Error> {
        let matched = Self::route_of(path)?;
        let is_list = matched.route.listing != Listing::No;
        let joint = if path.contains('?') { '&' } else { '?' };
        let path = if is_list { format!("{path}{joint}page={page}&page_size={MAX_PAGE_SIZE}") } else { path.into() };
        self.call.head.uri = uri(&path)?;
        let (status, body) = match self.respond(matched).await {
            Ok(response) => (response.status(), self.text_of(response).await?),
            // A fault of the node fails the whole batch, so that it is logged.
            Err(error) if error.status().is_server_error() => return Err(error),
            Err(error) => (error.status(), String::from_utf8_lossy(&error.body(&self.call.id)).into_owned()),
        };
        let has_items = is_list && status.is_success();
        let items = if has_items { serde_json::from_str(&body).map_err(Error::internal)? } else { Vec::new() };
        self.bytes += RESPONSE_BYTES + path.len() + body.len();
        self.responses.push(BatchedResponse { path, status: status.as_u16(), body });
        Ok(items)
    }

    fn route_of(path: &str) -> Result<Matched, Error> {
        let matched = paths::find(&Method::GET, uri(path)?.path()).ok().filter(|matched| takes(matched.route));
        matched.ok_or_else(|| error::bad_request(format!("{path:?} can't be read in a batch")))
    }

    async fn respond(&mut self, matched: Matched) -> Result<Response, Error> {
        let call = &self.call;
        residency::check(call, &matched)?;
        if !matched.route.reads_snapshot() {
            return dispatch::read(call, matched).await;
        }
        let snapshot = self.snapshot.get_or_insert_with(|| DryRun::of(&call.services().model));
        Arc::clone(snapshot).run(dispatch::read(call, matched)).await
    }

    async fn text_of(&self, response: Response) -> Result<String, Error> {
        match Limited::new(response.into_body(), MAX_BYTES.saturating_sub(self.bytes)).collect().await {
            Ok(body) => Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned()),
            Err(error) if error.is::<LengthLimitError>() => {
                let why = format!("the responses exceed {} MiB: send these reads one by one", MAX_BYTES >> 20);
                Err(Error::new(StatusCode::PAYLOAD_TOO_LARGE, "SIZE_INVALID", why))
            }
            Err(error) => Err(Error::internal(error)),
        }
    }
}

impl Read {
    fn selects(&self, item: &Value) -> bool {
        self.names.as_ref().is_none_or(|names| item["name"].as_str().is_some_and(|name| names.contains(name)))
    }
}

/// Whether a batch takes a route. It holds a turn of the lists, so it takes only reads that can run in one.
pub(crate) fn takes(route: &Route) -> bool {
    let is_text = !matches!(route.answer, Answer::File | Answer::Events(_));
    let fits_turn = route.list_queries || route.reads_snapshot();
    route.method == "GET" && is_text && fits_turn && !route.rules.is_audited && route.path != PATH
}

fn is_last_page(items: &[Value]) -> bool {
    (items.len() as u64) < MAX_PAGE_SIZE
}

fn uri(path: &str) -> Result<Uri, Error> {
    path.parse().map_err(|_| error::bad_request(format!("{path:?} is not a path of this API")))
}

/// Replaces each `{field}` of a template. The value is encoded, so it can't leave its segment or parameter.
fn fill(template: &str, item: &Value) -> Result<String, Error> {
    let mut path = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once('{')
        && let Some((field, after)) = after.split_once('}')
    {
        let value = match &item[field] {
            Value::String(text) => url_encoded(text),
            Value::Number(number) => number.to_string(),
            Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => {
                return Err(error::bad_request(format!("an item has no text or number {field:?} for {template:?}")));
            }
        };
        path.extend([before, &value]);
        if path.len() > MAX_PATH {
            return Err(error::bad_request(format!("a path of for_each may have {MAX_PATH} bytes")));
        }
        rest = after;
    }
    Ok(path + rest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn long_field_cannot_be_multiplied() {
        let item = json!({ "description": "d".repeat(MAX_PATH / 2) });
        assert!(fill("/x?q={description}", &item).is_ok());
        assert_eq!(fill(&"{description}".repeat(3), &item).unwrap_err().status(), 400);
    }

    #[test]
    fn projects_are_found_in_paths_templates_and_names() {
        let reads = json!([
            { "path": "/api/v2.0/projects/a/members?entityname=x" },
            { "path": "/api/v2.0/users", "for_each": ["/api/v2.0/projects/b/members/{user_id}"], "names": ["eve"] },
            { "path": "/api/v2.0/projects", "for_each": ["/api/v2.0/projects/{name}"], "names": ["c"] },
        ]);
        let reads: Vec<Read> = serde_json::from_value(reads).unwrap();
        assert_eq!(projects_in(&reads, &HeaderMap::new()), ["a", "b", "c"].map(|name| ProjectKey::Name(name.into())));
    }

    #[test]
    fn field_of_an_item_stays_in_its_place() {
        let item = json!({ "id": 7, "name": "a/b?c&{id}", "public": true });
        assert_eq!(fill("/x/{name}/y?id={id}", &item).unwrap(), "/x/a%2Fb%3Fc%26%7Bid%7D/y?id=7");
        for template in ["/x/{public}", "/x/{absent}", "/x/{}"] {
            assert_eq!(fill(template, &item).unwrap_err().status(), 400, "{template}");
        }
    }
}
