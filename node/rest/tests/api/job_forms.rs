//! The fields that each kind of job describes, against the parameters that it really takes.

use std::collections::BTreeSet;

use api_types::jobs::{JobField, JobInput, JobParameters, JobSchedule};
use serde_json::{Value, json};

use super::Edge;

/// The parameters that only the node or a Harbor client sets, by kind.
const INTERNAL: [(&str, &str); 7] = [
    ("gc", "workers"),
    ("plan", "policy"),
    ("plan", "scope"),
    ("replicate", "id"),
    ("replication", "trigger"),
    ("retention", "fingerprint"),
    ("retention", "scope"),
];

fn example(field: &JobField) -> Value {
    match field.input {
        JobInput::Switch | JobInput::DryRun => json!(true),
        JobInput::Number | JobInput::OutsideRule => json!(1),
        JobInput::Period => json!("30d"),
        JobInput::Project | JobInput::Text => json!("open"),
        JobInput::Choices => json!(field.choices.join(",")),
    }
}

impl Edge {
    /// The reason why the parameters can't be read; empty if they can. The schedule is off, so no job starts.
    async fn parse_error(&self, kind: &str, parameters: JobParameters) -> String {
        let schedule = json!({ "when": "off", "parameters": parameters });
        let answer = self.order("PUT", &format!("/mesh/job-schedules/{kind}"), schedule).await.json();
        let message = answer["errors"][0]["message"].as_str().unwrap_or_default();
        message.strip_prefix(&format!("parameters of {kind}: ")).unwrap_or_default().to_owned()
    }
}

#[tokio::test]
async fn every_parameter_of_every_kind_of_job_has_a_field() {
    let edge = Edge::start().await;
    let schedules: Vec<JobSchedule> = serde_json::from_value(edge.shown_at("/mesh/job-schedules").await).unwrap();
    assert!(schedules.len() >= 20, "{schedules:?}");
    for JobSchedule { kind, fields, .. } in schedules {
        let fields = fields.unwrap();
        // Serde's error quotes the unknown name, and then all that it knows.
        let error = edge.parse_error(&kind, JobParameters::from_iter([("?".into(), json!(1))])).await;
        assert!(error.starts_with("unknown field `?`"), "{kind}: {error}");
        let taken = BTreeSet::from_iter(error.split('`').skip(3).step_by(2));
        let internal = INTERNAL.iter().filter(|(of, _)| *of == kind).map(|(_, name)| *name);
        let described = BTreeSet::from_iter(fields.iter().map(|field| field.name.as_str()).chain(internal));
        assert_eq!(described, taken, "{kind}");

        let all = JobParameters::from_iter(fields.iter().map(|field| (field.name.clone(), example(field))));
        assert_eq!(edge.parse_error(&kind, all.clone()).await, "", "{kind}");
        for field in &fields {
            let mut others = all.clone();
            others.remove(&field.name);
            let error = edge.parse_error(&kind, others).await;
            assert_eq!(error.starts_with("missing field"), field.required, "{kind}, {}: {error}", field.name);
            assert!(!field.label.is_empty() && field.hint.ends_with('.'), "{kind}: {field:?}");
        }
    }
}
