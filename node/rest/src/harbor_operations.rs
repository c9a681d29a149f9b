//! `docs/reference/harbor-operations.md`: each operation of Harbor's API, and how it is answered.
//!
//! The table of routes says which are answered. `tests/harbor/operations.tsv` lists Harbor's operations, and
//! `tests/harbor/differences.txt` says which of them differ or are not meant.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base::config::reference::assert_written;

use crate::table;

const OPERATIONS: &str = include_str!("../../../tests/harbor/operations.tsv");
const DIFFERENCES: &str = include_str!("../../../tests/harbor/differences.txt");

const PREFACE: &str = "# Harbor's operations

<!-- Made from the code and tests/harbor/differences.txt: PORTOLAN_REWRITE_DOCS=1 cargo test --workspace --lib -->

Each operation of Harbor's API v2.0, with its path below `/api/v2.0`. The differences that apply to all operations, and the details,
are in [differences from Harbor](harbor-compatibility.md). An operation that is not meant or not built answers 404.
";

fn lines(text: &'static str) -> impl Iterator<Item = &'static str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The segments of a path, whatever its variables are called.
fn shape(path: &str) -> Vec<String> {
    let segments = path.trim_end_matches('/').split('/');
    segments.map(|segment| if segment.starts_with('{') { String::new() } else { segment.to_owned() }).collect()
}

/// Whether Harbor has this route.
fn is_harbors(route: &crate::route::Route) -> bool {
    let mut operations = lines(OPERATIONS).filter_map(|line| line.rsplit_once('\t'));
    operations.any(|(start, path)| start.ends_with(route.method) && shape(path) == shape(route.path))
}

/// Whether a route has this method and path.
fn has_route(method: &str, path: &str) -> bool {
    // One route serves all additions.
    let wanted = shape(&path.replace("/additions/vulnerabilities", "/additions/{addition}"));
    table::all().iter().any(|route| route.method == method && shape(route.path) == wanted)
}

fn markdown() -> String {
    let mut notes = BTreeMap::<&str, Vec<&str>>::new();
    for line in lines(DIFFERENCES) {
        let (operations, note) = line.split_once(": ").unwrap();
        operations.split(' ').for_each(|operation| notes.entry(operation).or_default().push(note));
    }
    let (mut groups, mut counts) = (BTreeMap::<&str, String>::new(), BTreeMap::<&str, usize>::new());
    let mut first_with = BTreeMap::new();
    for line in lines(OPERATIONS) {
        let [tag, operation, method, path] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let note = notes.remove(operation).unwrap_or_default().join(" ");
        let (verdict, note) = match (has_route(method, path), note.strip_prefix("NOT MEANT ")) {
            (true, Some(_)) => panic!("{operation} has a route: remove its line from differences.txt"),
            (true, None) => (if note.is_empty() { "as Harbor" } else { "otherwise" }, &*note),
            (false, Some(why)) => ("not meant", why),
            (false, None) => ("not built", ""),
        };
        let first = *first_with.entry((tag, note.to_owned())).or_insert(operation);
        let note = if first == operation || note.is_empty() { note.to_owned() } else { format!("As `{first}`.") };
        *counts.entry(verdict).or_default() += 1;
        let _ = writeln!(groups.entry(tag).or_default(), "| `{operation}` | `{method} {path}` | {verdict} | {note} |");
    }
    assert!(notes.is_empty(), "differences.txt names operations that Harbor does not have: {notes:?}");
    assert_eq!(counts.values().sum::<usize>(), 203);
    let mut out = format!("{PREFACE}\n| answered | operations |\n|---|---|\n");
    for (verdict, count) in counts {
        let _ = writeln!(out, "| {verdict} | {count} |");
    }
    for (tag, rows) in groups {
        let _ = write!(out, "\n## {tag}\n\n| operation | route | answered | how and why |\n|---|---|---|---|\n{rows}");
    }
    out
}

#[test]
fn the_reference_is_what_the_code_says() {
    assert_written("docs/reference/harbor-operations.md", &markdown());
}

#[test]
fn only_harbors_routes_are_lenient() {
    /// Parts of the paths of Harbor's routes for accounts, and for rules that delete.
    const STRICT: [&str; 8] =
        ["/users", "/usergroups", "/robots", "/members", "/retentions", "/replication/", "/gc/", "/purgeaudit/"];
    for route in table::all().iter().filter(|route| route.body.is_some()) {
        let is_lenient = is_harbors(route) && !STRICT.iter().any(|part| route.path.contains(part));
        assert_eq!(crate::testing::is_lenient(route), is_lenient, "{} {}", route.method, route.path);
    }
}
