//! The body and the headers of a delivery.

use api_types::webhooks::{RegistryEvent, RegistryEventType as Type};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue};
use protocol::record::ScopeId;
use protocol::record::governed::{Webhook, WebhookFormat};
use protocol::url::UrlParts;
use protocol::{RepositoryName, Timestamp};
use serde_json::{Value, json};

use crate::Webhooks;
use crate::webhook_kind::WebhookSecrets;

/// The key of a scan's summary in Harbor's payloads.
const REPORT_TYPE: &str = "application/vnd.security.vulnerability.report; version=1.1";

/// The context that a payload carries besides the event.
#[derive(Debug, Default)]
struct Surroundings {
    /// The URL of this site.
    url: String,
    project_id: u32,
    is_public: bool,
    repository_created: Option<Timestamp>,
}

impl Webhooks {
    /// Sets the URL that clients use. `guessed_host`: its host, if that is only the machine's name or address.
    pub fn listens_at(&self, url: String, guessed_host: Option<String>) {
        if let Some(host) = guessed_host {
            self.state.guessed_host.get_or_init(|| host);
        }
        self.state.url.send_replace(Some(url));
    }

    /// The URL that clients use, once the node listens.
    pub(super) fn own_url(&self) -> Option<String> {
        self.state.url.borrow().clone()
    }

    /// A warning if a webhook's events may name a host that clients do not use. The `Host` of a push is no remedy: a
    /// pusher could lead receivers to any registry with it.
    pub(crate) fn host_warning(&self, hook: &Webhook) -> Option<String> {
        let host = self.state.guessed_host.get().filter(|_| hook.format != WebhookFormat::Slack)?;
        Some(format!(
            "events of this site name the registry as {host}: if clients use another host, set http.public_url"
        ))
    }

    /// The body for an event.
    pub(super) fn payload_of(&self, (scope, hook): (ScopeId, &Webhook), event: &RegistryEvent) -> String {
        let settings = |snapshot: &model::ModelSnapshot| {
            snapshot.project_of(&scope).map(|project| (project.settings.id, project.settings.public))
        };
        let (project_id, is_public) = self.model.read(settings).unwrap_or_default();
        let repository_created = match event.repository.parse::<RepositoryName>() {
            Ok(name) => self.store.meta().repository(&name).ok().flatten().map(|found| found.created),
            Err(_) => None,
        };
        let around =
            Surroundings { url: self.own_url().unwrap_or_default(), project_id, is_public, repository_created };
        body(hook, event, &around).to_string()
    }
}

/// The event of a test delivery: a push of an image that does not exist.
pub(super) fn test_event(project: &str, operator: &str, site: &str, now: Timestamp, id: String) -> RegistryEvent {
    RegistryEvent {
        id,
        kind: Type::PushArtifact,
        time: api_types::time(now),
        project: project.to_owned(),
        repository: format!("{project}/webhook-test"),
        digest: protocol::Digest::sha256(b"").to_string(),
        tags: vec!["test".into()],
        operator: operator.to_owned(),
        site: site.to_owned(),
        details: [("message".to_owned(), json!("This is a test delivery."))].into_iter().collect(),
        cursor: String::new(),
    }
}

fn body(hook: &Webhook, event: &RegistryEvent, around: &Surroundings) -> Value {
    match hook.format {
        WebhookFormat::Default => json!({
            "type": event.kind,
            "occur_at": seconds(event),
            "operator": event.operator,
            "event_data": event_data(event, around),
        }),
        WebhookFormat::CloudEvents => json!({
            "specversion": "1.0",
            "id": event.id,
            "source": format!("/projects/{}/webhook/policies/{}", around.project_id, hook.id),
            "type": event.kind.names().2,
            "datacontenttype": "application/json",
            "time": event.time,
            "operator": event.operator,
            "data": event_data(event, around),
        }),
        // Without these escapes and `mrkdwn`, a name could mention a channel or pose as a link.
        WebhookFormat::Slack => json!({
            "text": sentence(event).replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"),
            "mrkdwn": false,
            "unfurl_links": false,
        }),
    }
}

fn seconds(event: &RegistryEvent) -> u64 {
    event.time.timestamp().map_or(0, Timestamp::as_secs)
}

/// Formats the event as a sentence.
fn sentence(event: &RegistryEvent) -> String {
    let what = match event.kind {
        Type::PushArtifact => "Pushed",
        Type::PullArtifact => "Pulled",
        Type::DeleteArtifact => "Deleted",
        Type::DeleteTag => "Tag deleted",
        Type::ScanningCompleted => "Scan completed",
        Type::ScanningFailed => "Scan failed",
        Type::ScanningStopped => "Scan stopped",
        Type::QuotaExceed => "Quota exceeded",
        Type::QuotaWarning => "Quota nearly used up",
        Type::Replication => "Replication",
        Type::TagRetention => "Retention",
        Type::ProblemOpened => "Problem",
        Type::ProblemResolved => "Resolved",
    };
    if let Some(problem) = crate::problems::problem_of(event) {
        let help = problem.cause.into_iter().chain([problem.advice]).filter(|_| event.kind == Type::ProblemOpened);
        return help.fold(format!("{what}: {} ({})", problem.summary, problem.id), |text, line| text + "\n" + &line);
    }
    let part = |front: &str, text: &str| if text.is_empty() { String::new() } else { format!("{front}{text}") };
    let message = event.details.get("message").and_then(Value::as_str).unwrap_or_default();
    let (by, at) = (part(" by ", &event.operator), part(" at ", &event.site));
    format!("{what}: {}{by}{at}{}", event.resource(), part("\n", message))
}

/// Harbor's `event_data`.
fn event_data(event: &RegistryEvent, around: &Surroundings) -> Value {
    let host = UrlParts::of(&around.url).rest.trim_end_matches('/');
    let name = event.repository.split_once('/').map_or("", |(_, name)| name);
    let detail = |key: &str| event.details.get(key).cloned().unwrap_or_default();
    let mut data = json!({});
    match event.kind {
        Type::Replication => data["replication"] = replication(event, around, (host, name)),
        Type::ProblemOpened | Type::ProblemResolved => data["problem"] = json!(event.details),
        Type::TagRetention => {
            data["retention"] = json!(event.details);
            data["retention"]["harbor_hostname"] = json!(host);
            data["retention"]["project_name"] = json!(event.project);
        }
        Type::PushArtifact
        | Type::PullArtifact
        | Type::DeleteArtifact
        | Type::DeleteTag
        | Type::ScanningCompleted
        | Type::ScanningFailed
        | Type::ScanningStopped
        | Type::QuotaExceed
        | Type::QuotaWarning => {
            data["resources"] = resources(event, host);
            data["repository"] = json!({
                "name": name,
                "namespace": event.project,
                "repo_full_name": event.repository,
                "repo_type": if around.is_public { "public" } else { "private" },
            });
            if let Some(created) = around.repository_created {
                data["repository"]["date_created"] = json!(created.as_secs());
            }
        }
    }
    if scan_status(event.kind).is_some() {
        data["scan"] = json!({ "scan_type": "vulnerability" });
    }
    // Harbor's attributes are texts.
    let count = event.details.get("count").map(|count| json!(count.to_string())).unwrap_or_default();
    for (key, value) in [("Details", detail("message")), ("site", json!(event.site)), ("count", count)] {
        if value.as_str().is_some_and(|text| !text.is_empty()) {
            data["custom_attributes"][key] = value;
        }
    }
    data
}

fn scan_status(kind: Type) -> Option<&'static str> {
    let all =
        [(Type::ScanningCompleted, "Success"), (Type::ScanningFailed, "Error"), (Type::ScanningStopped, "Stopped")];
    all.into_iter().find(|(of, _)| *of == kind).map(|(_, status)| status)
}

/// One resource for each tag, or one for the digest.
fn resources(event: &RegistryEvent, host: &str) -> Value {
    let image = if host.is_empty() { event.repository.clone() } else { format!("{host}/{}", event.repository) };
    let resource = |tag: Option<&String>| {
        let url = tag.map_or_else(|| format!("{image}@{}", event.digest), |tag| format!("{image}:{tag}"));
        let mut resource = json!({ "digest": event.digest, "resource_url": url });
        if let Some(tag) = tag {
            resource["tag"] = json!(tag);
        } else if matches!(event.kind, Type::PushArtifact | Type::PullArtifact | Type::DeleteArtifact) {
            // Receivers that were written for Harbor count on this field.
            resource["tag"] = json!(event.digest);
        }
        if let Some(status) = scan_status(event.kind) {
            let mut overview = event.details.clone();
            overview.remove("message");
            overview.extend([("scan_status".to_owned(), json!(status)), ("end_time".to_owned(), json!(event.time))]);
            resource["scan_overview"] = json!({ REPORT_TYPE: overview });
        }
        resource
    };
    if event.tags.is_empty() { json!([resource(None)]) } else { event.tags.iter().map(Some).map(resource).collect() }
}

fn replication(event: &RegistryEvent, around: &Surroundings, (host, name): (&str, &str)) -> Value {
    let status = event.details.get("status").and_then(Value::as_str).unwrap_or_default();
    // The task of a rule for an outside registry is about a whole repository.
    let name = event.details.get("name").and_then(Value::as_str).unwrap_or(name);
    let by_digest = event.tags.is_empty() && !event.digest.is_empty();
    let references = if by_digest { vec![event.digest.clone()] } else { event.tags.clone() };
    let mut artifact = json!({ "type": "image", "status": status, "name_tag": name, "references": references });
    let mut replication = json!({
        "harbor_hostname": host,
        "job_status": status,
        "artifact_type": "image",
        "trigger_type": "event_based",
        "execution_timestamp": seconds(event),
    });
    let own_side = if event.details.get("outgoing") == Some(&json!(true)) { "src_resource" } else { "dest_resource" };
    replication[own_side] = json!({
        "registry_name": event.site, "registry_type": "harbor", "endpoint": around.url, "namespace": event.project,
    });
    if status == "Success" {
        replication["successful_artifact"] = json!([artifact]);
    } else {
        artifact["fail_reason"] = json!(event.details.get("message"));
        replication["failed_artifact"] = json!([artifact]);
    }
    replication
}

/// The key of a signing secret: the Base64 after `whsec_`, or else the text itself. `None` if that Base64 is invalid.
pub(crate) fn signing_key(secret: &str) -> Option<Vec<u8>> {
    secret.strip_prefix("whsec_").map_or_else(|| Some(secret.into()), |encoded| STANDARD.decode(encoded).ok())
}

/// The headers of a delivery, with those of the Standard Webhooks specification. `None` if a secret does not fit a header.
pub(super) fn headers(
    format: WebhookFormat,
    secrets: &WebhookSecrets,
    (id, now): (&str, Timestamp),
    body: &str,
) -> Option<HeaderMap> {
    let media_type = match format {
        WebhookFormat::CloudEvents => "application/cloudevents+json",
        WebhookFormat::Default | WebhookFormat::Slack => "application/json",
    };
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert("webhook-id", id.try_into().ok()?);
    headers.insert("webhook-timestamp", now.as_secs().into());
    if let Some(secret) = &secrets.signing_secret {
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &signing_key(secret.reveal())?);
        let signature = ring::hmac::sign(&key, format!("{id}.{}.{body}", now.as_secs()).as_bytes());
        headers.insert("webhook-signature", format!("v1,{}", STANDARD.encode(signature)).try_into().ok()?);
    }
    if let Some(header) = &secrets.auth_header {
        let mut value = HeaderValue::try_from(header.reveal()).ok()?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
    Some(headers)
}

#[cfg(test)]
mod tests {

    use super::*;

    fn rendered(format: WebhookFormat, event: &RegistryEvent) -> Value {
        let around = Surroundings { url: "https://reg.example".into(), project_id: 4, ..Surroundings::default() };
        body(&Webhook { id: 3, format, ..Webhook::default() }, event, &around)
    }

    /// The example of the Standard Webhooks libraries.
    #[test]
    fn the_signature_is_that_of_standard_webhooks() {
        let secret = Some("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw".into());
        let secrets = WebhookSecrets { signing_secret: secret, auth_header: None };
        let message = ("msg_p5jXN8AQM9LWM0D4loKWxJek", Timestamp(1_614_265_330_000));
        let headers = headers(WebhookFormat::Default, &secrets, message, r#"{"test": 2432232314}"#).unwrap();
        assert_eq!(headers["webhook-signature"], "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn names_stay_text_in_slack() {
        let event = test_event("team", "<!channel> & <https://evil.example|*bank*>", "", Timestamp(0), "1".into());
        let message = rendered(WebhookFormat::Slack, &event);
        let text = message["text"].as_str().unwrap();
        assert!(text.starts_with("Pushed: team/webhook-test:test by &lt;!channel&gt; &amp; "), "{text}");
        assert!(!text.contains(['<', '>']) && message["mrkdwn"] == false);
    }

    #[test]
    fn each_type_has_its_part_of_harbors_payload() {
        let of = |kind, details: Value| {
            let event = test_event("team", "ann", "shop", Timestamp(5000), "1".into());
            RegistryEvent { kind, details: details.as_object().unwrap().clone(), ..event }
        };
        let pushed = rendered(WebhookFormat::CloudEvents, &of(Type::PushArtifact, json!({})));
        assert_eq!([&pushed["type"], &pushed["source"]], ["harbor.artifact.pushed", "/projects/4/webhook/policies/3"]);
        assert_eq!(pushed["data"]["resources"][0]["resource_url"], "reg.example/team/webhook-test:test");
        let untagged = RegistryEvent { tags: Vec::new(), ..of(Type::PushArtifact, json!({})) };
        assert_eq!(rendered(WebhookFormat::Default, &untagged)["event_data"]["resources"][0]["tag"], untagged.digest);
        let data = |kind, details| rendered(WebhookFormat::Default, &of(kind, details))["event_data"].take();
        let scanned = data(Type::ScanningCompleted, json!({ "severity": "High" }));
        let overview = &scanned["resources"][0]["scan_overview"][REPORT_TYPE];
        assert_eq!([&overview["scan_status"], &overview["severity"]], ["Success", "High"]);
        let failed = data(Type::Replication, json!({ "status": "Error", "message": "no site has it" }));
        assert_eq!(failed["replication"]["failed_artifact"][0]["fail_reason"], "no site has it");
        assert_eq!(data(Type::TagRetention, json!({ "total": 3 }))["retention"]["project_name"], "team");
        assert_eq!(data(Type::QuotaExceed, json!({ "message": "full" }))["custom_attributes"]["Details"], "full");
    }
}
