//! Unknown fields in the bodies of Harbor's routes: they are left out, and named in a warning.
//!
//! The types of requests stay strict. A field that a type rejects is overwritten with spaces and the body is parsed again,
//! so all other checks and the positions in errors stay the same, and no type needs a second parser.

use std::borrow::Cow;
use std::ops::Range;

use http::HeaderMap;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::error::{self, Error};
use crate::near_misses::is_near_miss;
use crate::route::Route;

/// The most fields that are ignored in one body. Each costs a pass over it.
const MAX_IGNORED: usize = 64;

/// The most names in a warning, and the most characters of each.
const MAX_NAMED: usize = 8;
const MAX_NAME: usize = 64;

/// The tags of Harbor's routes, without those for accounts and for rules that delete. There a misspelt field could
/// grant or delete more than was meant.
const LENIENT_TAGS: &str = "artifact,configure,immutable,jobservice,label,oidc,preheat,project,projectMetadata,quota,\
    registry,repository,scan,scan data export,scanAll,scanner,SystemCVEAllowlist,webhook";

/// Whether a request's unknown fields are ignored. A client opts out by `Prefer: handling=strict` (RFC 7240).
pub(crate) fn are_ignored(route: &Route, headers: &HeaderMap) -> bool {
    let is_own = route.path.starts_with("/mesh/") || route.path.contains("/immutable-rules");
    let is_lenient = LENIENT_TAGS.split(',').any(|tag| tag == route.tag) || route.rules.is_lenient;
    is_lenient && !is_own && !crate::request::prefers(headers, "handling=strict")
}

/// The names of the fields that were left out of a body.
#[derive(Debug, Default)]
pub(crate) struct IgnoredFields(Vec<String>);

impl IgnoredFields {
    /// Parses a body without its unknown fields.
    pub(crate) fn parse<T: DeserializeOwned>(&mut self, body: &[u8]) -> Result<T, Error> {
        let mut body = Cow::Borrowed(body);
        loop {
            match serde_json::from_slice(&body) {
                Ok(parsed) => return Ok(parsed),
                Err(rejection) => self.leave_out(body.to_mut(), &rejection)?,
            }
        }
    }

    fn leave_out(&mut self, body: &mut [u8], rejection: &serde_json::Error) -> Result<(), Error> {
        if self.0.is_empty() {
            error::body::<IgnoredAny>(body)?;
        }
        let message = rejection.to_string();
        let field = field_at(body, rejection).filter(|(name, _)| {
            let expected = message.strip_prefix(&format!("unknown field `{name}`"));
            expected.is_some_and(|expected| self.add(name, expected.split('`').skip(1).step_by(2)))
        });
        let (_, range) = field.ok_or_else(|| error::bad_request(message))?;
        body[range].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
        Ok(())
    }

    /// Adds a field, unless the request would mean something else without it: Harbor obeys a known field in any case of
    /// letters, a misspelt restriction must not pass for a success, and a request for a dry run must never make the change.
    pub(crate) fn add<'a>(&mut self, name: &str, known: impl Iterator<Item = &'a str>) -> bool {
        let known: Vec<_> = known.collect();
        let is_meant = known.iter().any(|known| known.eq_ignore_ascii_case(name))
            || is_near_miss(name, &known)
            || name.replace(['_', '-'], "").eq_ignore_ascii_case("dryrun");
        let is_ignored = !is_meant && self.0.len() < MAX_IGNORED;
        self.0.extend(is_ignored.then(|| name.to_owned()));
        is_ignored
    }

    /// The text of the warning, if a field was left out. It has no values, which may be secrets.
    pub(crate) fn warning(&self) -> Option<String> {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "_-.:".contains(c) { c } else { '?' };
        let quoted = |name: &String| format!("'{}'", name.chars().take(MAX_NAME).map(plain).collect::<String>());
        let names: Vec<_> = self.0.iter().take(MAX_NAMED).map(quoted).collect();
        let more = if self.0.len() > MAX_NAMED { " and more" } else { "" };
        (!names.is_empty()).then(|| format!("unknown fields were ignored: {}{more}", names.join(", ")))
    }
}

/// The name of the field after whose key the parser stopped, and its bytes with one comma. `json` is well-formed.
fn field_at(json: &[u8], error: &serde_json::Error) -> Option<(String, Range<usize>)> {
    let lines = json.split_inclusive(|byte| *byte == b'\n').take(error.line().checked_sub(1)?);
    let stop = lines.map(<[u8]>::len).sum::<usize>() + error.column();
    let close = json.get(..stop)?.iter().rposition(|byte| *byte == b'"')?;
    let open = json[..close].windows(2).rposition(|pair| pair[0] != b'\\' && pair[1] == b'"')? + 1;
    let value = json[close + 1..].trim_ascii_start().strip_prefix(b":")?;
    let mut values = serde_json::Deserializer::from_slice(value).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (before, after) = (json[..open].trim_ascii_end(), value[values.byte_offset()..].trim_ascii_start());
    let (before, after) = match after.strip_prefix(b",") {
        Some(after) => (before, after),
        None => (before.strip_suffix(b",").unwrap_or(before), after),
    };
    Some((serde_json::from_slice(&json[open..=close]).ok()?, before.len()..json.len() - after.len()))
}

#[cfg(test)]
mod tests {
    use api_types::project::ProjectReq;

    use super::*;

    fn parse(body: &str) -> Option<(serde_json::Value, String)> {
        let mut ignored = IgnoredFields::default();
        let request: ProjectReq = ignored.parse(body.as_bytes()).ok()?;
        Some((api_types::request_body(&request), ignored.warning().unwrap_or_default()))
    }

    #[test]
    fn an_unknown_field_is_left_out_at_any_position() {
        for (body, rest, names) in [
            (r#"{"x":1}"#, "{}", "'x'"),
            (r#"{"x":[{"y":"},"}],"public":true,"":null}"#, r#"{"public":true}"#, "'x', ''"),
            ("{\r\n \"é\"\n :\n -1e3 ,\n \"public\": true\n,\"y\" : 2\n}", r#"{"public":true}"#, "'?', 'y'"),
            (r#"{"a\"\r\n\\":"s3cret"}"#, "{}", "'a????'"),
            (
                r#"{"project_name":"a","metadata":{"project_name":"b"}}"#,
                r#"{"project_name":"a","metadata":{}}"#,
                "'project_name'",
            ),
            (
                r#"{"cve_allowlist":{"items":[{"cve_id":"a","x":1}]}}"#,
                r#"{"cve_allowlist":{"items":[{"cve_id":"a"}]}}"#,
                "'x'",
            ),
        ] {
            assert_eq!(
                parse(body),
                Some((parse(rest).unwrap().0, format!("unknown fields were ignored: {names}"))),
                "{body}"
            );
        }
    }

    #[test]
    fn other_faults_are_refused() {
        for body in [
            r#"{"x":1,}"#,
            r#"{"x":1,"project_name":2}"#,
            r#"{"x":1,"public":true,"public":false}"#,
            r#"{"Public":false}"#,
            r#"{"dry_run":true}"#,
            r#"{"dryRun":true}"#,
            r#""x""#,
            "",
        ] {
            assert_eq!(parse(body), None, "{body}");
        }
    }

    #[test]
    fn fields_and_warning_are_bounded() {
        let body = |count| format!("{{{}}}", vec![format!("\"{}\":0", "x".repeat(100)); count].join(","));
        let (_, warning) = parse(&body(MAX_IGNORED)).unwrap();
        assert!(warning.len() < 600 && warning.ends_with("and more"), "{warning}");
        assert_eq!(parse(&body(MAX_IGNORED + 1)), None);
    }
}
