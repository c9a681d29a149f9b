//! Exceptions from the gates of a project. Each has a target, a reason and an expiry.

use std::time::Duration;

use api_types::{Ignored, JsonSchema, Time};
use auth::policy::Resource;
use model::{ModelError, ModelSnapshot, TextRules};
use protocol::record::RecordKind;
use protocol::record::governed::{ExceptedRule, GateException};
use resources::FieldInput::{Date, Switch, Text, Word};
use resources::{
    FieldSpec, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec,
    SecretRules, assign, check_repositories, check_short_name, from_word, invalid, read_date, read_period, show_date,
    word_of,
};
use serde::{Deserialize, Serialize};

use crate::Gates;

/// The furthest in the future that an exception may expire.
const LONGEST: Duration = Duration::from_secs(400 * 86_400);

/// Exceptions.
#[derive(Debug)]
pub struct ExceptionKind;

/// Creates or changes an exception. An absent field stays.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ExceptionReq {
    name: Option<String>,
    /// `finding` (the default) needs `cve`; `unsigned` and `unscanned` need `digest`.
    rule: Option<String>,
    cve: Option<String>,
    /// Narrows a finding to one package.
    package: Option<String>,
    /// The pattern of repositories, without the project. Required.
    repository: Option<String>,
    /// The one image, or index, that it is for.
    digest: Option<String>,
    /// A day, a time of RFC 3339, or a period from now such as `30d`. Required.
    until: Option<String>,
    /// Required.
    reason: Option<String>,
    /// Whether it also applies to the gates of the whole mesh. For system administrators.
    floor: Option<bool>,
    id: Option<Ignored>,
    ended: Option<Ignored>,
    creation_time: Option<Ignored>,
    update_time: Option<Ignored>,
}

/// An exception. Its fields are described in `ExceptionReq`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ExceptionInfo {
    id: u32,
    name: String,
    rule: String,
    cve: String,
    package: String,
    repository: String,
    digest: String,
    until: String,
    /// Whether `until` has passed.
    ended: bool,
    reason: String,
    floor: bool,
    creation_time: Time,
    update_time: Time,
}

impl GovernedResource for ExceptionKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::GATE_EXCEPTION,
        noun: "exception",
        access: KindAccess::Project(Resource::Metadata),
        limit: 1000,
        routes: KindRoutes {
            path: "/mesh/projects/{project_name_or_id}/exceptions/{exception_id}",
            tag: "exception",
            filters: &["name"],
            list: ("listExceptions", "List the exceptions from a project's gates."),
            create: Some(("createException", "Except a vulnerability or an image from the gates, until a date.")),
            get: ("getException", "Show an exception."),
            update: ("updateException", "Change an exception."),
            delete: Some(("deleteException", "Delete an exception.")),
        },
        commands: Some(KindCommands {
            word: "exception",
            section: "exceptions",
            about: "Manage exceptions from gates",
            columns: &[
                ("NAME", "/name"),
                ("RULE", "/rule"),
                ("CVE", "/cve"),
                ("REPOSITORY", "/repository"),
                ("EXPIRES", "/until"),
                ("EXPIRED", "/ended"),
                ("REASON", "/reason"),
            ],
            fields: &[
                FieldSpec::new(
                    "repository",
                    Text("PATTERN"),
                    "Repositories it is for, without the project; '**' for all",
                )
                .required(),
                FieldSpec::new("until", Date, "Lifetime such as 30d, or its end: a day (at its start, UTC) or a time")
                    .flag("expires-in")
                    .required(),
                FieldSpec::new("reason", Text("TEXT"), "Reason for the exception").required(),
                FieldSpec::new(
                    "rule",
                    Word(&["finding", "unsigned", "unscanned"]),
                    "The rule it lifts. Default: finding",
                ),
                FieldSpec::new("cve", Text("ID"), "The vulnerability, for the rule finding"),
                FieldSpec::new("package", Text("NAME"), "Only in this package"),
                FieldSpec::new("digest", Text("DIGEST"), "Only this image. Required for unsigned and unscanned"),
                FieldSpec::new(
                    "floor",
                    Switch,
                    "Also apply it to the gates of the whole mesh. For system administrators",
                )
                .flag("mesh-wide"),
            ],
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-exception", "cve": "CVE-2026-1", "repository": "example/*", "until": "30d", "reason": "Not reachable"}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;

    type Service = Gates;
    type Item = GateException;
    type Create = ExceptionReq;
    type Update = ExceptionReq;
    type Change = ExceptionReq;
    type Answer = ExceptionInfo;

    async fn before_save(gates: &Gates, _: Option<&GateException>, change: &mut ExceptionReq) {
        if let Some(seconds @ 1..) = change.until.as_deref().and_then(|text| read_period("until", text).ok()) {
            change.until = Some(show_date(gates.clock.now().plus(Duration::from_secs(seconds))));
        }
    }

    fn apply(change: &ExceptionReq, exception: &mut GateException) -> Result<(), ModelError> {
        assign(&mut exception.name, &change.name);
        assign(&mut exception.cve, &change.cve.as_ref().map(|id| id.trim().to_owned()));
        assign(&mut exception.package, &change.package);
        assign(&mut exception.repository, &change.repository);
        assign(&mut exception.reason, &change.reason);
        assign(&mut exception.floor, &change.floor);
        assign(&mut exception.until, &change.until.as_deref().map(|text| read_date("until", text)).transpose()?);
        if let Some(rule) = &change.rule {
            exception.rule = from_word("rule", rule, "finding, unsigned or unscanned")?;
        }
        if let Some(text) = &change.digest {
            let digest = (!text.is_empty()).then(|| text.parse()).transpose();
            exception.digest = digest.map_err(|why| invalid(format!("digest: {why}")))?;
        }
        check_short_name("an exception's name", &exception.name)?;
        TextRules::name("the reason", 1024).check(exception.reason.trim())?;
        TextRules::text("the package", 256).check(&exception.package)?;
        if exception.repository.is_empty() {
            return Err(invalid("an exception needs a repository; ** stands for all of the project"));
        }
        let is_id = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
        match exception.rule {
            ExceptedRule::Finding => {
                TextRules { good: is_id, has: "letters, digits and - _ . :", ..TextRules::name("cve", 64) }
                    .check(&exception.cve)
            }
            _ if !exception.cve.is_empty() || !exception.package.is_empty() => {
                Err(invalid("cve and package are for the rule finding"))
            }
            _ if exception.digest.is_none() => Err(invalid("this rule is lifted for one image: give its digest")),
            ExceptedRule::Unsigned | ExceptedRule::Unscanned => Ok(()),
        }
    }

    fn check(context: &ItemContext<'_>, old: Option<&GateException>, new: &GateException) -> Result<(), ModelError> {
        check_repositories(context, &new.repository)?;
        let all = <GateException as model::StoredItem>::all(context.snapshot, context.scope);
        let others = all.iter().filter(|other| old.is_none_or(|old| old.id != other.id));
        resources::check_wildcards("exceptions", 4096, others.chain([new]).map(|exception| &exception.repository))?;
        if new.floor && !context.is_administrator && old != Some(new) {
            return Err(ModelError::Refused(
                "only a system administrator can make exceptions from the mesh's gates".into(),
            ));
        }
        let is_moved = old.is_none_or(|old| old.until != new.until);
        if is_moved && (new.until <= context.now || new.until > context.now.plus(LONGEST)) {
            return Err(invalid("an exception needs an end (until) within the next 400 days"));
        }
        Ok(())
    }

    fn in_use(_: &ModelSnapshot, _: &GateException) -> Option<String> {
        None
    }

    async fn show(gates: &Gates, exception: &GateException, _: Option<u32>) -> Result<ExceptionInfo, ModelError> {
        let GateException { id, name, rule, cve, package, repository, digest, until, reason, floor, created, updated } =
            exception.clone();
        Ok(ExceptionInfo {
            id,
            name,
            rule: word_of(&rule),
            cve,
            package,
            repository,
            digest: digest.map(|digest| digest.to_string()).unwrap_or_default(),
            until: show_date(until),
            ended: until <= gates.clock.now(),
            reason,
            floor,
            creation_time: api_types::time(created),
            update_time: api_types::time(updated),
        })
    }

    fn property<'a>(exception: &'a GateException, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "cve" => ItemProperty::Text(&exception.cve),
            "until" => ItemProperty::Time(exception.until),
            _ => return None,
        })
    }
}
