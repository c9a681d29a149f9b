//! Import of a Harbor's webhooks. They are created after the images are copied, so that the import triggers none of
//! them.

use resources::GovernedResource;
use serde_json::{Value, json};
use webhooks::WebhookKind;

use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::governed::Collection;
use crate::plain::line;
use crate::transport::raw;

/// The webhooks that are missing here: project, name and request.
#[derive(Debug, Default)]
pub(super) struct MissingWebhooks(Vec<(String, String, Value)>);

impl MissingWebhooks {
    /// Compares both sides. Adds anything that cannot be imported to `left`.
    pub(super) fn find(
        (theirs, here): (&Connection, &Connection),
        projects: &[String],
        left: &mut Vec<String>,
    ) -> Result<Self, Failure> {
        let mut missing = Vec::new();
        for project in projects {
            let list = |node| match Collection::open(node, WebhookKind::SPEC, Some(project))?.list() {
                Err(failure) if failure.code == Code::NotFound => Ok(Vec::new()),
                listed => listed,
            };
            let policies = match list(theirs) {
                Err(failure) if failure.code == Code::Denied => {
                    left.push(format!("project {project}: its webhooks, which are not shown to this login"));
                    continue;
                }
                listed => listed?,
            };
            let known = if policies.is_empty() { Vec::new() } else { list(here)? };
            for policy in &policies {
                for (name, request, lacks_secret) in requests(policy) {
                    if known.iter().any(|webhook| webhook["name"] == name) {
                        continue;
                    } else if lacks_secret {
                        left.push(format!("project {project}: the secrets of the webhook {name}, which are not shown"));
                    }
                    missing.push((project.clone(), name, request));
                }
            }
        }
        Ok(Self(missing))
    }

    /// Creates them, and adds to `failed` those that are refused.
    pub(super) fn create(&self, here: &Connection, failed: &mut Vec<(String, Failure)>) {
        for (project, name, request) in &self.0 {
            let webhooks = Collection::open(here, WebhookKind::SPEC, Some(project));
            if let Err(failure) = webhooks.and_then(|webhooks| webhooks.create(name, request.clone())) {
                failed.push((format!("webhook {name} of {project}"), failure));
            }
        }
    }

    /// Formats the plan as text.
    pub(super) fn text(&self) -> String {
        self.0
            .iter()
            .map(|(project, name, _)| format!("create  webhook {} of {}\n", line(name), line(project)))
            .collect()
    }

    /// Formats the plan as JSON.
    pub(super) fn data(&self) -> Value {
        self.0.iter().map(|(project, name, _)| json!({ "project": project, "name": name })).collect()
    }
}

/// One webhook for each target of a policy: its name, its request, and whether a secret was hidden.
fn requests(policy: &Value) -> impl Iterator<Item = (String, Value, bool)> {
    let is_masked = |secret: &Value| secret.as_str().is_some_and(|text| text.starts_with("***"));
    policy["targets"].as_array().into_iter().flatten().enumerate().map(move |(at, target)| {
        let name = if at == 0 { raw(policy, "/name") } else { format!("{}-{}", raw(policy, "/name"), at + 1) };
        let header = Some(&target["auth_header"]).filter(|header| !is_masked(header));
        let request = json!({
            "description": policy["description"],
            "enabled": policy["enabled"] == true,
            "event_types": policy["event_types"],
            "targets": [{
                "type": target["type"],
                "address": target["address"],
                "auth_header": header,
                "skip_cert_verify": target["skip_cert_verify"],
                "payload_format": target["payload_format"],
            }],
        });
        (name, request, header.is_none() || is_masked(&policy["signing_secret"]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_becomes_a_webhook_with_the_header_that_harbor_shows() {
        let targets = json!([
            { "type": "http", "address": "https://a.example", "auth_header": "Bearer 1", "payload_format": "CloudEvents" },
            { "type": "slack", "address": "https://b.example", "auth_header": "*****" },
        ]);
        let policy =
            json!({ "id": 3, "name": "ci", "creator": "ann", "targets": targets, "event_types": ["REPLICATION"] });
        let all: Vec<_> = requests(&policy).collect();
        let header = |at: usize| (all[at].0.as_str(), all[at].1["targets"][0]["auth_header"].as_str(), all[at].2);
        assert_eq!([header(0), header(1)], [("ci", Some("Bearer 1"), false), ("ci-2", None, true)]);
        assert_eq!(all[0].1["enabled"], false);
    }
}
