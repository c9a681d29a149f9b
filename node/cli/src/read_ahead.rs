//! Fetches the responses to many reads in one request, before a command asks for them one by one.
//!
//! A command then reads as usual, and a path that was not fetched costs a request of its own. So the same code works
//! where no batch is answered: at a node of 0.6.0, at Harbor, and through a site that may not forward it.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::concurrent::{self, ALL_SITES_CONCURRENCY};
use crate::connection::{Answer, Connection};
use crate::failure::{Code, Failure};
use crate::transport::{API, segment};

/// The placeholder for an item's name in the paths of [`Read::for_each`].
pub(crate) const NAME: &str = "{name}";
/// The placeholder for an item's id.
pub(crate) const ID: &str = "{id}";
/// The placeholder for a project's id.
pub(crate) const PROJECT_ID: &str = "{project_id}";

/// The page size of lists, which is the largest that the API has.
pub(crate) const PAGE: usize = 100;
/// The most requests for one batch. Each brings up to 4 MiB.
const MAX_PARTS: usize = 64;
/// The most bytes of encoded names in a batch, whose URL must pass proxies that allow 8 KiB.
const MAX_NAME_BYTES: usize = 3000;
/// The most bytes of the encoded reads in a batch of single items, for the same reason.
const MAX_READ_BYTES: usize = 7000;
/// The most reads that a node takes in one batch.
const MAX_READS: usize = 64;
/// The bytes of the encoded quotes and comma around a name.
const NAME_FRAME: usize = 9;
/// The timeout for one request: the wait in the queue plus the time limit of a list.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Responses by their path and query.
pub(crate) type Responses = HashMap<String, Answer>;

/// A path to read. A list is read with all its pages.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Read {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_page: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_page: Option<usize>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    for_each: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    names: Option<BTreeSet<String>>,
}

impl Read {
    pub(crate) fn of(path: String) -> Self {
        Self { path, ..Self::default() }
    }

    /// The list of the projects that the caller may see.
    pub(crate) fn projects() -> Self {
        Self::of(format!("{API}/projects"))
    }

    /// Also reads these paths for each item of the list. They are made by the usual functions, from placeholders.
    pub(crate) fn for_each(self, paths: impl IntoIterator<Item = String>) -> Self {
        let for_each = paths.into_iter().map(|path| path.replace(&segment(NAME), NAME)).collect();
        Self { for_each, ..self }
    }

    /// Limits [`Read::for_each`] to the items with these names.
    pub(crate) fn only<'a>(self, names: impl IntoIterator<Item = &'a String>) -> Self {
        Self { names: Some(names.into_iter().cloned().collect()), ..self }
    }

    /// Splits it into reads that name only `listed` items, each with a short URL and only the pages that it needs.
    fn narrowed(&self, listed: &[Named]) -> Vec<Self> {
        let is_wanted = |item: &Named| self.names.as_ref().is_none_or(|names| names.contains(&item.name));
        // Names would save little if most items are wanted, and would split the read.
        if 2 * listed.iter().filter(|item| is_wanted(item)).count() > listed.len() {
            return vec![Self { names: None, ..self.clone() }];
        }
        let mut reads: Vec<Self> = Vec::new();
        for (index, item) in listed.iter().enumerate().filter(|(_, item)| is_wanted(item)) {
            let page = Some(index / PAGE + 1);
            if reads.last().is_none_or(Self::has_many_names) {
                let for_each = self.for_each.clone();
                reads.push(Self { first_page: page, for_each, ..Self::of(self.path.clone()) });
            }
            if let Some(read) = reads.last_mut() {
                read.names.get_or_insert_default().insert(item.name.clone());
                read.last_page = page;
            }
        }
        reads
    }

    fn has_many_names(&self) -> bool {
        self.names.iter().flatten().map(|name| name.len() + NAME_FRAME).sum::<usize>() > MAX_NAME_BYTES
    }
}

/// The number of reads in each batch. A node answers those of one batch in turn, and each may wait for all sites, so
/// they are spread over as many batches as it runs at once.
fn batch_size(reads: &[Read]) -> usize {
    let longest = reads.iter().map(|read| segment(&json!([read]).to_string()).len()).max().unwrap_or(1);
    reads.len().div_ceil(ALL_SITES_CONCURRENCY).min(MAX_READ_BYTES / longest).clamp(1, MAX_READS)
}

#[derive(PartialEq, Deserialize)]
struct Named {
    name: String,
}

#[derive(Default, Deserialize)]
struct Part {
    responses: Vec<BatchedResponse>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct BatchedResponse {
    path: String,
    status: u16,
    body: String,
}

impl Connection {
    /// Returns a connection that has the responses to these reads. It does not see later changes, so use it only to read.
    ///
    /// # Errors
    /// [`Failure`] if the node can't be reached. A refused read fails when the command asks for it.
    pub(crate) fn read_ahead(&self, reads: &[Read]) -> Result<Self, Failure> {
        let mut responses = Responses::new();
        let mut batches = vec![Vec::new()];
        for read in reads {
            // Another site may not learn the names of projects that it does not carry.
            let needs_list = read.has_many_names() || (read.names.is_some() && self.is_for_another_site());
            if !needs_list {
                batches[0].push(read.clone());
                continue;
            }
            let pages = self.fetch(&[Read::of(read.path.clone())], MAX_PARTS)?;
            if pages.is_empty() {
                return Ok(self.clone());
            }
            let mut narrowed = read.narrowed(&self.knowing(pages.clone()).list_of::<Named>(&read.path)?).into_iter();
            responses.extend(pages);
            batches[0].extend(narrowed.next());
            batches.extend(narrowed.map(|read| vec![read]));
        }
        // A list keeps the pages that were read with it whole: pages of different times could skip an item.
        for batch in batches {
            let is_partial = batch.iter().any(|read| read.first_page.is_some());
            let mut fetched = self.fetch(&batch, MAX_PARTS)?;
            fetched.retain(|path, _| !is_partial || !responses.contains_key(path));
            responses.extend(fetched);
        }
        Ok(self.knowing(responses))
    }

    /// As [`Connection::read_ahead`], for any number of paths that each give one item.
    pub(crate) fn read_each_ahead(&self, paths: &[String]) -> Result<Self, Failure> {
        let reads = Vec::from_iter(paths.iter().cloned().map(Read::of));
        let size = batch_size(&reads);
        // A batch of one read saves no request.
        if size == 1 {
            return Ok(self.clone());
        }
        let batches = Vec::from_iter(reads.chunks(size));
        // A node that answers no batch is not sent the rest.
        let has_failed = |fetched: &Result<Responses, Failure>| fetched.iter().all(Responses::is_empty);
        let all = concurrent::map_until(&batches, ALL_SITES_CONCURRENCY, has_failed, |it| self.fetch(it, MAX_PARTS));
        let mut responses = Responses::new();
        for fetched in all {
            responses.extend(fetched?);
        }
        Ok(self.knowing(responses))
    }

    /// Sends a batch in up to `parts` requests.
    fn fetch(&self, reads: &[Read], parts: usize) -> Result<Responses, Failure> {
        let mut responses = Responses::new();
        // A batch would read the real state, and not that of the dry run.
        if reads.is_empty() || self.dry_run.is_some() {
            return Ok(responses);
        }
        let path = format!("{API}/mesh/batch?reads={}", segment(&json!(reads).to_string()));
        let mut cursor = String::new();
        for _ in 0..parts {
            let part = self.part(&format!("{path}&cursor={}", segment(&cursor)))?;
            responses.extend(part.responses.into_iter().filter_map(|BatchedResponse { path, status, body }| {
                Some((path, Answer { status: StatusCode::from_u16(status).ok()?, body: body.into() }))
            }));
            let Some(next) = part.next.filter(|next| *next != cursor) else { break };
            cursor = next;
        }
        Ok(responses)
    }

    /// Sends one request of a batch. A refusal gives no responses, and leaves the error to the single reads.
    /// So does a timeout, because a slow link may still carry each of those in time.
    fn part(&self, path: &str) -> Result<Part, Failure> {
        match self.ask(Method::GET, path, Bytes::new(), TIMEOUT) {
            Ok(answer) if answer.status.is_success() => Ok(serde_json::from_slice(&answer.body).unwrap_or_default()),
            Err(failure) if !matches!(failure.code, Code::Unexpected | Code::Late) => Err(failure),
            Ok(_) | Err(_) => Ok(Part::default()),
        }
    }

    /// Fetches a list up to `last_page`, and tells whether it has ended. The pages after the first come in batches.
    pub(crate) fn pages<T: DeserializeOwned + PartialEq>(
        &self,
        path: &str,
        last_page: usize,
    ) -> Result<(Vec<T>, bool), Failure> {
        let joint = if path.contains('?') { '&' } else { '?' };
        let mut all: Vec<T> = Vec::new();
        let mut node = self.clone();
        let mut has_batches = true;
        for page in 1..=last_page {
            let target = format!("{path}{joint}page={page}&page_size={PAGE}");
            if page > 1 && has_batches && !node.knows(&target) {
                // One part at a time bounds the memory that a long list needs besides its items.
                let rest = Read { first_page: Some(page), last_page: Some(last_page), ..Read::of(path.to_owned()) };
                node = self.knowing(self.fetch(&[rest], 1)?);
                has_batches = node.knows(&target);
            }
            let more: Vec<T> = node.get(&target)?;
            // A page that repeats the previous one also ends the list, for a server that ignores `page`.
            let is_repeated = !more.is_empty() && all.ends_with(&more);
            let has_ended = more.len() < PAGE || is_repeated;
            if !is_repeated {
                all.extend(more);
            }
            if has_ended {
                return Ok((all, true));
            }
        }
        Ok((all, false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::tests::canned;

    fn part(responses: &[(&str, u16, &str)], next: Option<&str>) -> String {
        let response =
            |(path, status, body): &(&str, u16, &str)| json!({ "path": path, "status": status, "body": body });
        json!({ "responses": Vec::from_iter(responses.iter().map(response)), "next": next }).to_string()
    }

    fn page(numbers: std::ops::Range<usize>) -> String {
        json!(Vec::from_iter(numbers)).to_string()
    }

    #[test]
    fn responses_of_all_parts_replace_requests_also_for_refusals() {
        let first = part(&[("/a", 200, "1")], Some("1.1.0"));
        let second = part(&[("/b", 403, "{}")], None);
        let (node, client) = canned(&[(200, &first), (200, &second), (200, "3")]);
        let node = node.read_ahead(&[Read::of("/a".into()), Read::of("/b".into())]).unwrap();
        assert_eq!(node.get::<u8>("/a").unwrap(), 1);
        assert_eq!(node.get::<u8>("/b").unwrap_err().code, Code::Denied);
        assert_eq!(node.get::<u8>("/c").unwrap(), 3);
        let asked = client.asked.lock().clone();
        assert!(asked.len() == 3 && asked[1].ends_with("&cursor=1.1.0"), "{asked:?}");
    }

    #[test]
    fn long_list_takes_two_requests() {
        let second = ("/l?page=2&page_size=100", 200, &*page(100..200));
        let third = ("/l?page=3&page_size=100", 200, &*page(200..203));
        let (node, _) = canned(&[(200, &page(0..100)), (200, &part(&[second, third], None))]);
        assert_eq!(node.list_of::<usize>("/l").unwrap(), Vec::from_iter(0..203));
    }

    #[test]
    fn node_without_batches_is_asked_for_one_only_once() {
        let (node, client) = canned(&[(200, &page(0..100)), (404, ""), (200, &page(100..200)), (200, &page(200..203))]);
        assert_eq!(node.list_of::<usize>("/l").unwrap(), Vec::from_iter(0..203));
        assert_eq!(client.asked.lock()[3], "GET /l?page=3&page_size=100");
    }

    #[test]
    fn single_items_are_spread_over_batches_that_a_node_and_a_proxy_take() {
        for (count, length, expected) in
            [(0, 9, 1), (4, 9, 1), (150, 9, 38), (999, 9, 64), (150, 660, 10), (9, 9000, 1)]
        {
            let reads = vec![Read::of("a".repeat(length)); count];
            assert_eq!(batch_size(&reads), expected, "{count} paths of {length} bytes");
        }
    }

    #[test]
    fn dry_run_reads_no_batch() {
        let (mut node, client) = canned(&[(200, &page(0..100)), (200, "[]")]);
        node.dry_run = Some(1);
        assert_eq!(node.list("/l").unwrap().len(), 100);
        assert!(client.asked.lock().iter().all(|asked| !asked.contains("batch")));
    }

    #[test]
    fn another_site_is_told_only_the_names_that_it_has_listed() {
        let listed = json!(["a", "b", "c"].map(|name| json!({ "name": name }))).to_string();
        let list = part(&[("/api/v2.0/projects?page=1&page_size=100", 200, &listed)], None);
        let (node, client) = canned(&[(200, &list), (200, &part(&[("/b", 200, "1")], None))]);
        let read = Read::projects().for_each([format!("/{NAME}")]).only(&["b".to_owned(), "vault".to_owned()]);
        let node = node.at(Some("shop")).read_ahead(&[read]).unwrap();
        let asked = client.asked.lock().concat();
        assert!(asked.contains(&segment(r#""names":["b"]"#)) && !asked.contains("vault"), "{asked}");
        assert!(node.knows("/b") && !node.at(Some("plant")).knows("/b"));
    }

    #[test]
    fn many_names_are_split_unless_most_items_are_wanted() {
        let names = Vec::from_iter((0..1000).map(|number| format!("project-{number:03}")));
        let listed = Vec::from_iter(names.iter().map(|name| Named { name: name.clone() }));
        let reads = Read::projects().only(&names[300..600]).narrowed(&listed);
        let pages = Vec::from_iter(reads.iter().map(|read| read.first_page.zip(read.last_page).unwrap()));
        assert_eq!(pages, [(4, 5), (5, 6)]);
        assert!(reads.iter().flat_map(|read| read.names.iter().flatten()).eq(&names[300..600]));
        let reads = Read::projects().only(&names[..600]).narrowed(&listed);
        assert!(reads.len() == 1 && reads[0].names.is_none());
    }
}
