//! Gates on the pulls of a project, or of all projects. They are enforced in `registry::security`.

use std::collections::BTreeSet;

use api_types::{Ignored, JsonSchema, Time};
use auth::policy::Resource;
use model::{ModelError, ModelSnapshot, StoredItem, TextRules};
use protocol::record::RecordKind;
use protocol::record::governed::{PullGate, Severity, TrustEntry, TrustPurpose};
use resources::FieldInput::{Period, Set, Switch, Text, Word};
use resources::{
    FieldDefault, FieldSpec, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes,
    KindSpec, SecretRules, assign, check_repositories, check_short_name, expand_patterns, from_word, invalid,
    read_period, show_period, word_of,
};
use serde::{Deserialize, Serialize};

use crate::Gates;

/// The most patterns, signers or sites in one gate.
const MAX_LISTED: usize = 64;

/// Seconds for which a pull waits for a verdict: by default, and at most.
const WAIT: u64 = 10;
const LONGEST_WAIT: u64 = 60;

const SEVERITIES: &[&str] = &["off", "unknown", "negligible", "low", "medium", "high", "critical"];

/// Gates.
#[derive(Debug)]
pub struct GateKind;

/// Creates or changes a gate. An absent field stays.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct GateReq {
    name: Option<String>,
    description: Option<String>,
    /// `off`, `warn` (the default) or `enforce`.
    mode: Option<String>,
    /// Patterns of repositories, without the project. Empty: all.
    repositories: Option<Vec<String>>,
    /// Names of trust entries, one of which must have signed.
    signed: Option<Vec<String>>,
    /// Minimum severity that counts, or `off`.
    severity: Option<String>,
    /// Whether only findings with a fix count.
    fixable: Option<bool>,
    /// The grace period of a finding after it was first seen in an image, such as `14d`.
    grace: Option<String>,
    /// The outcome for an image without a current verdict: `deny` (the default) or `allow`.
    unknown: Option<String>,
    /// The time that the first pulls of an image wait for its scan result. Default `10s`.
    wait: Option<String>,
    /// Maximum age of the database behind a scan result. `0`: any age.
    max_age: Option<String>,
    /// The sites whose scan results count. Empty: all.
    scanned_at: Option<Vec<String>>,
    /// Whether a pushed tag waits until its image passes.
    hold: Option<bool>,
    /// Whether accounts that may push are refused the layers too. True for a new gate that omits it.
    bind_pushers: Option<bool>,
    /// `g` for the whole mesh, `p` for the project `project_id`.
    scope: Option<String>,
    project_id: Option<i64>,
    id: Option<Ignored>,
    summary: Option<Ignored>,
    creation_time: Option<Ignored>,
    update_time: Option<Ignored>,
}

/// A gate. Its fields are described in `GateReq`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct GateInfo {
    id: u32,
    name: String,
    description: String,
    /// Its rules in one line.
    summary: String,
    mode: String,
    repositories: BTreeSet<String>,
    signed: BTreeSet<String>,
    severity: &'static str,
    fixable: bool,
    grace: String,
    unknown: &'static str,
    wait: String,
    max_age: String,
    scanned_at: BTreeSet<String>,
    hold: bool,
    bind_pushers: bool,
    scope: &'static str,
    project_id: u32,
    creation_time: Time,
    update_time: Time,
}

/// Sets a list. An empty text is left out, so that a command can empty the list.
fn assign_set(field: &str, set: &mut BTreeSet<String>, requested: Option<&Vec<String>>) -> Result<(), ModelError> {
    if let Some(requested) = requested {
        *set = expand_patterns(field, requested)?.into_iter().filter(|text| !text.is_empty()).collect();
    }
    if set.len() > MAX_LISTED {
        return Err(invalid(format!("{field} may have at most {MAX_LISTED} items")));
    }
    Ok(())
}

fn summary(gate: &PullGate) -> String {
    let list = |set: &BTreeSet<String>, joint| set.iter().map(String::as_str).collect::<Vec<_>>().join(joint);
    let signed = (!gate.signed.is_empty()).then(|| format!("signed by {}", list(&gate.signed, " or ")));
    let clean = gate.severity.map(|severity| {
        let worse = if severity == Severity::Critical { "" } else { " or worse" };
        let fixable = if gate.fixable { " and fixable" } else { "" };
        let older = if gate.grace > 0 { format!(" older than {}", show_period(gate.grace)) } else { String::new() };
        format!("nothing {}{worse}{fixable}{older}", severity.as_str())
    });
    let within = (!gate.repositories.is_empty()).then(|| format!("in {}", list(&gate.repositories, ", ")));
    let sites = (!gate.scanned_at.is_empty()).then(|| format!("scanned at {}", list(&gate.scanned_at, " or ")));
    let parts = [signed, clean, sites, gate.hold.then(|| "holds tags".to_owned()), within];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

impl GovernedResource for GateKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::GATE,
        noun: "gate",
        access: KindAccess::SystemOrProject(Resource::Metadata),
        limit: 16,
        routes: KindRoutes {
            path: "/mesh/gates/{gate_id}",
            tag: "gate",
            filters: &["name"],
            list: ("listGates", "List gates."),
            create: Some(("createGate", "Create a gate: rules that an image must meet to be pulled.")),
            get: ("getGate", "Show a gate."),
            update: ("updateGate", "Change a gate."),
            delete: Some(("deleteGate", "Delete a gate.")),
        },
        commands: Some(KindCommands {
            word: "gate",
            section: "gates",
            about: "Manage gates: rules that an image must meet to be pulled",
            columns: &[("NAME", "/name"), ("MODE", "/mode"), ("RULES", "/summary")],
            fields: &[
                FieldSpec::new(
                    "mode",
                    Word(&["off", "warn", "enforce"]),
                    "What happens to an image that breaks a rule",
                )
                .by_default(FieldDefault::Word("warn")),
                FieldSpec::new(
                    "signed",
                    Set("SIGNER"),
                    "A trusted signer, of which one must have signed. Repeat for more; '' for none",
                ),
                FieldSpec::new("severity", Word(SEVERITIES), "Minimum severity of a finding that counts"),
                FieldSpec::new("fixable", Switch, "Count only findings that have a fix"),
                FieldSpec::new(
                    "grace",
                    Period,
                    "How long a finding does not count after it was first seen in an image, such as 14d",
                ),
                FieldSpec::new(
                    "unknown",
                    Word(&["deny", "allow"]),
                    "Treatment of an image without a current scan result. Default: deny",
                ),
                FieldSpec::new("wait", Period, "How long the first pulls of an image wait for its scan result")
                    .by_default(FieldDefault::Period(std::time::Duration::from_secs(WAIT))),
                FieldSpec::new("max_age", Period, "Maximum age of the database behind a scan result. Default: any")
                    .flag("max-age"),
                FieldSpec::new("scanned_at", Set("SITE"), "A site whose scan results count. Default: all")
                    .flag("scanned-at"),
                FieldSpec::new(
                    "repositories",
                    Set("PATTERN"),
                    "Repositories it applies to, without the project, such as 'web/**'. Default: all",
                )
                .flag("repository"),
                FieldSpec::new("hold", Switch, "When enforced, a pushed tag moves only once its image passes")
                    .flag("pending-tags"),
                FieldSpec::new("bind_pushers", Switch, "Refuse the layers also to accounts that may push")
                    .by_default(FieldDefault::On)
                    .flag("bind-pushers"),
                FieldSpec::new("description", Text("TEXT"), "Description"),
            ],
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-gate", "description": "For releases", "mode": "off", "severity": "critical", "grace": "14d"}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;

    type Service = Gates;
    type Item = PullGate;
    type Create = GateReq;
    type Update = GateReq;
    type Change = GateReq;
    type Answer = GateInfo;

    fn apply(change: &GateReq, gate: &mut PullGate) -> Result<(), ModelError> {
        if gate.id == 0 {
            gate.wait = WAIT;
            // The record's own default stays false, so that a stored gate means the same at every site.
            gate.bind_pushers = true;
        }
        assign(&mut gate.name, &change.name);
        assign(&mut gate.description, &change.description);
        assign(&mut gate.fixable, &change.fixable);
        assign(&mut gate.hold, &change.hold);
        assign(&mut gate.bind_pushers, &change.bind_pushers);
        assign_set("repositories", &mut gate.repositories, change.repositories.as_ref())?;
        assign_set("signed", &mut gate.signed, change.signed.as_ref())?;
        assign_set("scanned_at", &mut gate.scanned_at, change.scanned_at.as_ref())?;
        if let Some(mode) = &change.mode {
            gate.mode = from_word("mode", mode, "off, warn or enforce")?;
        }
        if let Some(severity) = &change.severity {
            let is_off = severity.is_empty() || severity.eq_ignore_ascii_case("off");
            gate.severity = (!is_off).then(|| from_word("severity", severity, &SEVERITIES.join(", "))).transpose()?;
        }
        match change.unknown.as_deref().map(str::to_ascii_lowercase).as_deref() {
            None => {}
            Some(word @ ("allow" | "deny")) => gate.allow_unknown = word == "allow",
            Some(other) => return Err(invalid(format!("unknown must be allow or deny, not {other:?}"))),
        }
        let periods = [
            ("grace", &mut gate.grace, &change.grace),
            ("wait", &mut gate.wait, &change.wait),
            ("max_age", &mut gate.max_age, &change.max_age),
        ];
        for (field, seconds, text) in periods {
            assign(seconds, &text.as_deref().map(|text| read_period(field, text)).transpose()?);
        }
        check_short_name("a gate's name", &gate.name)?;
        TextRules::text("a description", 1024).check(&gate.description)?;
        gate.scanned_at.iter().try_for_each(|site| TextRules::name("a site's name", 128).check(site))?;
        if gate.wait > LONGEST_WAIT {
            return Err(invalid(format!("wait may be {LONGEST_WAIT}s at most: clients give up")));
        }
        if gate.signed.is_empty() && gate.severity.is_none() {
            return Err(invalid("a gate needs a rule: set signed, severity, or both"));
        }
        Ok(())
    }

    fn check(context: &ItemContext<'_>, old: Option<&PullGate>, new: &PullGate) -> Result<(), ModelError> {
        new.repositories.iter().try_for_each(|pattern| check_repositories(context, pattern))?;
        let all = PullGate::all(context.snapshot, context.scope);
        let others = all.iter().filter(|gate| old.is_none_or(|old| old.id != gate.id));
        resources::check_wildcards("gates", 1024, others.chain([new]).flat_map(|gate| &gate.repositories))?;
        let mesh = context.site;
        let mut added = new.scanned_at.iter().filter(|site| old.is_none_or(|old| !old.scanned_at.contains(*site)));
        if let Some(site) = added.find(|site| **site != mesh.name() && mesh.node_let_in(site).is_none()) {
            return Err(invalid(format!("scanned_at: no site is called {site:?}: see `portolan mesh sites`")));
        }
        let mut entries = TrustEntry::all(context.snapshot, None);
        entries.extend(context.scope.into_iter().flat_map(|scope| TrustEntry::all(context.snapshot, Some(scope))));
        for name in new.signed.iter().filter(|name| old.is_none_or(|old| !old.signed.contains(*name))) {
            if !entries.iter().any(|entry| entry.name == *name && entry.purposes.contains(&TrustPurpose::Image)) {
                return Err(invalid(format!("no signer of images is called {name:?}: see `portolan signer list`")));
            }
        }
        Ok(())
    }

    fn in_use(_: &ModelSnapshot, _: &PullGate) -> Option<String> {
        None
    }

    async fn show(_: &Gates, gate: &PullGate, project: Option<u32>) -> Result<GateInfo, ModelError> {
        let PullGate { id, name, description, repositories, signed, fixable, scanned_at, hold, bind_pushers, .. } =
            gate.clone();
        Ok(GateInfo {
            id,
            name,
            description,
            summary: summary(gate),
            mode: word_of(&gate.mode),
            repositories,
            signed,
            severity: gate.severity.map_or("off", Severity::as_str),
            fixable,
            grace: show_period(gate.grace),
            unknown: if gate.allow_unknown { "allow" } else { "deny" },
            wait: show_period(gate.wait),
            max_age: show_period(gate.max_age),
            scanned_at,
            hold,
            bind_pushers,
            scope: if project.is_some() { "p" } else { "g" },
            project_id: project.unwrap_or(0),
            creation_time: api_types::time(gate.created),
            update_time: api_types::time(gate.updated),
        })
    }

    fn property<'a>(gate: &'a PullGate, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "creation_time" => ItemProperty::Time(gate.created),
            _ => return None,
        })
    }

    fn requested_scope(change: &GateReq) -> (Option<&str>, Option<i64>) {
        (change.scope.as_deref(), change.project_id)
    }
}
