//! `portolan project quota`.

use clap::Subcommand;
use serde_json::{Value, json};

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{bytes, table};
use super::transport::{API, number, project, word};

pub(super) use resources::read_size as size;

#[derive(Debug, Subcommand)]
pub(super) enum Quotas {
    /// List the storage limit and usage of each project.
    List,
}

impl Quotas {
    pub(super) fn run(&self, session: &mut Session<'_>, node: &Connection) -> Result<Exit, Failure> {
        match self {
            Self::List => {
                let quotas = node.list(&format!("{API}/quotas"))?;
                session.print(&text(&quotas), &quotas)
            }
        }
    }
}

/// The path that lists the quotas of all projects.
pub(super) fn list_path() -> String {
    format!("{API}/quotas?reference=project")
}

/// The quota of a project.
pub(super) fn find(node: &Connection, name: &str) -> Result<Value, Failure> {
    let id = number(&node.get::<Value>(&project(name))?, "/project_id")?;
    let quotas = node.list(&format!("{}&reference_id={id}", list_path()))?;
    let none = || Failure::new(Code::NotFound, format!("the project {name} has no quota you may see"));
    quotas.into_iter().next().ok_or_else(none)
}

/// Sets a project's storage quota; -1 is unlimited.
pub(super) fn set(node: &Connection, name: &str, limit: i64) -> Result<(), Failure> {
    let id = number(&find(node, name)?, "/id")?;
    node.put(&format!("{API}/quotas/{id}"), &json!({ "hard": { "storage": limit } }))
}

/// Parses a size such as `10GiB` or `10G` into bytes; `none` is -1, unlimited.
///
/// # Errors
/// [`Code::Usage`].
pub(super) fn parse(text: &str) -> Result<i64, Failure> {
    if matches!(text, "none" | "-1") {
        return Ok(-1);
    }
    let wrong = || Failure::new(Code::Usage, format!("{text:?} is not a size")).next("10GiB, 500MB, or none");
    size(text).and_then(|size| i64::try_from(size).ok()).filter(|size| *size > 0).ok_or_else(wrong)
}

/// A limit in words.
pub(super) fn shown(limit: i64) -> String {
    u64::try_from(limit).map_or_else(|_| "no limit".to_owned(), bytes)
}

fn text(quotas: &[Value]) -> String {
    let size = |quota: &Value, pointer: &str| quota.pointer(pointer).and_then(Value::as_i64).map(shown);
    let row = |quota: &Value| {
        vec![
            word(quota, "/ref/name"),
            size(quota, "/used/storage").unwrap_or_default(),
            size(quota, "/hard/storage").unwrap_or_default(),
        ]
    };
    table(&["PROJECT", "USED", "LIMIT"], &quotas.iter().map(row).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::connection::tests::canned;
    use super::*;

    #[test]
    fn sizes_are_as_people_write_them() {
        assert_eq!(parse("10GiB").unwrap(), 10 << 30);
        assert_eq!((parse("none").unwrap(), parse("500MB").unwrap(), parse("7").unwrap()), (-1, 500_000_000, 7));
        for (text, size) in [
            ("10G", 10_000_000_000),
            ("10 GB", 10_000_000_000),
            ("10Gi", 10 << 30),
            ("10gib", 10 << 30),
            ("1.5 GB", 1_500_000_000),
            ("-1", -1),
        ] {
            assert_eq!(parse(text).unwrap(), size, "{text}");
        }
        for bad in ["", "0", "-2", "GiB", "10X", "9999999PiB", "1.5", "1.500GB"] {
            assert_eq!(parse(bad).unwrap_err().code, Code::Usage, "{bad}");
        }
    }

    #[test]
    fn a_quota_is_found_by_its_project() {
        let quotas = r#"[{"id":9,"ref":{"name":"team"},"hard":{"storage":-1},"used":{"storage":2048}}]"#;
        let (node, client) = canned(&[(200, r#"{"project_id":4}"#), (200, quotas), (200, "")]);
        set(&node, "team", 10).unwrap();
        let asked = client.asked.lock().clone();
        assert_eq!(asked[1], "GET /api/v2.0/quotas?reference=project&reference_id=4&page=1&page_size=100");
        assert_eq!(asked[2], r#"PUT /api/v2.0/quotas/9 {"hard":{"storage":10}}"#);
        let quotas: Vec<Value> = serde_json::from_str(quotas).unwrap();
        assert_eq!(text(&quotas), "PROJECT  USED     LIMIT\nteam     2.0 KiB  no limit\n");
    }

    proptest! {
        #[test]
        fn any_text_is_a_size_or_refused(text in ".{0,24}") {
            prop_assert!(parse(&text).is_ok_and(|size| size > 0 || size == -1) || parse(&text).is_err());
        }
    }
}
