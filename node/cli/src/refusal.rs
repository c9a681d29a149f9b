//! The failure for a node's error response. The status decides the exit code, and the cause decides the hint.

use api_types::errors::ErrorBody;
use api_types::fingerprint::{PREVIEW_CHANGED, PreviewChanged};
use serde_json::Value;

use crate::connection::Answer;
use crate::failure::{Code, Failure};
use crate::plain::line;

pub(crate) fn failure(answer: &Answer, has_login: bool, site: Option<&str>) -> Failure {
    let code = match answer.status.as_u16() {
        401 | 403 => Code::Denied,
        404 => Code::NotFound,
        409 => Code::Conflict,
        _ => Code::Refused,
    };
    let errors = serde_json::from_slice::<ErrorBody>(&answer.body).unwrap_or_default().errors;
    let Some(first) = errors.first() else {
        return Failure::new(code, format!("the node answered {}", answer.status))
            .next("check the address, and any proxy in front of the node");
    };
    if first.code == PREVIEW_CHANGED {
        return Failure::new(Code::PreviewChanged, PreviewChanged.to_string());
    }
    // A second line could pass for this program's own advice.
    let body = serde_json::from_slice::<Value>(&answer.body).unwrap_or_default();
    if let Some(hint) = body["errors"][0]["detail"]["hint"].as_str().filter(|hint| is_harmless(hint)) {
        let message = first.message.rsplit_once(" (request ").map_or(&*first.message, |(message, _)| message);
        return Failure::new(code, line(message)).next(hint);
    }
    let said = Vec::from_iter(errors.iter().map(|one| format!("{} ({})", one.message, one.code)));
    let there = |command: &str| {
        Some(format!("portolan {command}{}", site.map(|it| format!(" --site {it}")).unwrap_or_default()))
    };
    let is_of_storage =
        ["read-only", "disk", "database", "bucket", "leader"].iter().any(|it| first.message.contains(it));
    let next = match &*first.code {
        "UNAUTHORIZED" if has_login => {
            Some("check the name and the password; portolan login URL replaces saved ones".into())
        }
        "UNAUTHORIZED" => Some("--user NAME with its password, by --password-file or PORTOLAN_PASSWORD".into()),
        "UNSUPPORTED" if code == Code::NotFound => {
            there("status").map(|it| it + ": the node may be older than this program")
        }
        _ if is_of_storage && answer.status.is_server_error() => there("status"),
        "UNKNOWN" => there("logs"),
        // The message says what to do.
        _ => None,
    };
    Failure { next, ..Failure::new(code, line(&said.join("; "))) }
}

/// A stolen site may have written the hint, and people paste it into a shell.
fn is_harmless(hint: &str) -> bool {
    let is_image =
        |text: &str| !text.starts_with('-') && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._/:".contains(c));
    hint == "portolan mesh sites" || hint.strip_prefix("portolan prefetch ").is_some_and(is_image)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_follow_the_cause() {
        for (status, code, message, sent, hint) in [
            (401, "UNAUTHORIZED", "wrong password", "", "check the name"),
            (403, "FORBIDDEN", "only an authority changes accounts", "", ""),
            (404, "NOT_FOUND", "project not found", "", ""),
            (404, "UNSUPPORTED", "there is nothing at this path", "", "may be older"),
            (413, "SIZE_INVALID", "too large", "", ""),
            (429, "TOOMANYREQUESTS", "try again", "", ""),
            (500, "UNKNOWN", "internal error", "", "portolan logs --site shop"),
            (503, "UNAVAILABLE", "the store is read-only", "", "portolan status --site shop"),
            (503, "UNAVAILABLE", "the upstream fails", "", ""),
            (503, "UNAVAILABLE", "shop is offline", "portolan mesh sites", "portolan mesh sites"),
            (503, "UNAVAILABLE", "shop is offline", "portolan prefetch a; b", ""),
        ] {
            let body =
                serde_json::json!({ "errors": [{ "code": code, "message": message, "detail": { "hint": sent } }] });
            let answer = Answer { status: http::StatusCode::from_u16(status).unwrap(), body: body.to_string().into() };
            let Failure { cause, next, .. } = failure(&answer, true, Some("shop"));
            assert!(cause.starts_with(message) && next.is_none() == hint.is_empty(), "{cause}: {next:?}");
            assert!(next.unwrap_or_default().contains(hint), "{message}");
        }
    }
}
