//! Workload trusts: which tokens of CI systems and clusters log in as which robots. Only administrators see or change them.

use api_types::workloads::{WorkloadTrustInfo, WorkloadTrustReq};
use auth::jwt::KeySet;
use auth::policy::Resource;
use auth::workload;
use model::{ModelError, ModelSnapshot, ModelTransaction, TextRules};
use protocol::record::RecordKind;
use protocol::record::governed::WorkloadTrust;
use resources::FieldInput::{Set, Switch, Text, TextFile};
use resources::{
    FieldSpec, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec,
    SecretRules, assign, check_short_name, invalid,
};

use crate::Accounts;
use crate::oidc::issuer::{check_certificates, check_issuer_url};

/// The most claims of one trust.
const MAX_CLAIMS: usize = 16;
/// The most bytes of a key set, so that it fits into its record.
pub(crate) const MAX_KEY_SET: usize = 32 * 1024;
/// Claims that every token of an issuer can have, and that so identify nobody.
const COMMON_CLAIMS: [&str; 5] = ["iss", "aud", "exp", "nbf", "iat"];

/// Workload trusts.
#[derive(Debug)]
pub struct WorkloadTrustKind;

const FIELDS: &[FieldSpec] = &[
    FieldSpec::new("issuer", Text("URL"), "Issuer of the tokens, exactly as in their claim iss").required(),
    FieldSpec::new("audience", Text("TEXT"), "Audience that tokens must have, such as this registry's host").required(),
    FieldSpec::new("claims", Set("NAME=VALUE"), "Claim that must match exactly; repeat it for more")
        .flag("claim")
        .required(),
    FieldSpec::new("robot", Text("ROBOT"), "Robot that a token logs in as: NAME or PROJECT+NAME").required(),
    FieldSpec::new("keys", TextFile, "File with the issuer's key set (JWKS). Default: authorities fetch it")
        .flag("keys-file"),
    FieldSpec::new("certificates", TextFile, "PEM file with further certificates to trust for that fetch"),
    FieldSpec::new("description", Text("TEXT"), "Description"),
    FieldSpec::new("disabled", Switch, "Refuse its tokens"),
];

impl GovernedResource for WorkloadTrustKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::WORKLOAD_TRUST,
        noun: "workload trust",
        access: KindAccess::System(Resource::Configuration),
        limit: 5000,
        routes: KindRoutes {
            path: "/identity/workloads/{trust_id}",
            tag: "identity",
            filters: &[],
            list: ("listWorkloadTrusts", "List workload trusts."),
            create: Some(("createWorkloadTrust", "Let tokens of a CI system or cluster log in as a robot.")),
            get: ("getWorkloadTrust", "Show a workload trust."),
            update: ("updateWorkloadTrust", "Change a workload trust. Settings that are not given stay unchanged."),
            delete: Some(("deleteWorkloadTrust", "Delete a workload trust. Its robot stays.")),
        },
        commands: Some(KindCommands {
            word: "workload",
            section: "workloads",
            about: "Let CI jobs and pods log in as robots with the tokens they have",
            columns: &[("NAME", "/name"), ("ISSUER", "/issuer"), ("ROBOT", "/robot"), ("STATUS", "/status")],
            fields: FIELDS,
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-workload", "issuer": "https://ci.example", "audience": "registry.example",
            "claims": ["repository_id=7"], "robot": "ci", "disabled": true}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;
    const WRITES_UNCHANGED: bool = false;

    type Service = Accounts;
    type Item = WorkloadTrust;
    type Create = WorkloadTrustReq;
    type Update = WorkloadTrustReq;
    type Change = WorkloadTrustReq;
    type Answer = WorkloadTrustInfo;

    fn apply(change: &WorkloadTrustReq, trust: &mut WorkloadTrust) -> Result<(), ModelError> {
        let trimmed = |text: &Option<String>| text.as_deref().map(|text| text.trim().to_owned());
        assign(&mut trust.name, &change.name);
        assign(&mut trust.description, &change.description);
        assign(&mut trust.issuer, &change.issuer);
        assign(&mut trust.audience, &change.audience);
        assign(&mut trust.claims, &change.claims);
        assign(&mut trust.robot, &change.robot);
        assign(&mut trust.keys, &trimmed(&change.keys));
        assign(&mut trust.certificates, &trimmed(&change.certificates));
        assign(&mut trust.disabled, &change.disabled);
        check_short_name("a workload trust's name", &trust.name)?;
        TextRules::text("description", 1024).check(&trust.description)?;
        TextRules::name("issuer", 512).check(&trust.issuer)?;
        TextRules::name("audience", 512).check(&trust.audience)?;
        TextRules::name("robot", 512).check(&trust.robot)?;
        TextRules::text("keys", MAX_KEY_SET).check(&trust.keys)?;
        check_certificates(&trust.certificates)?;
        check_claims(trust)?;
        if trust.keys.is_empty() {
            return check_issuer_url(&trust.issuer, false).map_err(|why| invalid(format!("{why}; or give its keys")));
        }
        KeySet::parse(&trust.keys).map(drop).map_err(|why| invalid(format!("keys can't be used: {why}")))
    }

    fn check(context: &ItemContext<'_>, old: Option<&WorkloadTrust>, new: &WorkloadTrust) -> Result<(), ModelError> {
        let (snapshot, robot) = (context.snapshot, &new.robot);
        let is_new_robot = old.is_none_or(|old| old.robot != *robot || old.disabled);
        if snapshot.scope_of_trust(new).is_none()
            || (is_new_robot && !new.disabled && snapshot.robot_of(robot).is_none())
        {
            return Err(invalid(match robot.strip_prefix(&snapshot.robot_prefix()) {
                Some(short) => format!("name the robot without its prefix: {short}"),
                None => format!("there is no robot {robot:?}: create it first, and name it as NAME or PROJECT+NAME"),
            }));
        }
        if old.is_some_and(|old| snapshot.scope_of_trust(old) != snapshot.scope_of_trust(new)) {
            return Err(invalid("a workload trust can't move to the robot of another project: create a new trust"));
        }
        Ok(())
    }

    fn in_use(_: &ModelSnapshot, _: &WorkloadTrust) -> Option<String> {
        None
    }

    async fn show(accounts: &Accounts, trust: &WorkloadTrust, _: Option<u32>) -> Result<Self::Answer, ModelError> {
        let (key_ids, ready) = accounts.model.read(|snapshot| {
            let keys = snapshot.keys_of_trust(trust).and_then(|keys| KeySet::parse(keys).ok());
            (keys.unwrap_or_default().ids(), workload::readiness(snapshot, trust, accounts.clock.now()).map(drop))
        });
        let status = ready.map_or_else(|refusal| refusal.to_string(), |()| "ready".to_owned());
        let failure = accounts.key_fetch_failure(trust).map(|why| format!("; the last fetch of keys failed: {why}"));
        let WorkloadTrust {
            id, name, description, disabled, issuer, audience, claims, robot, keys, certificates, ..
        } = trust.clone();
        Ok(WorkloadTrustInfo {
            id,
            name,
            description,
            issuer,
            audience,
            claims,
            robot,
            keys,
            certificates,
            disabled,
            key_ids,
            status: status + &failure.unwrap_or_default(),
            creation_time: api_types::time(trust.created),
            update_time: api_types::time(trust.updated),
        })
    }

    fn property<'a>(trust: &'a WorkloadTrust, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "issuer" => ItemProperty::Text(&trust.issuer),
            "robot" => ItemProperty::Text(&trust.robot),
            "disabled" => ItemProperty::Flag(trust.disabled),
            "creation_time" => ItemProperty::Time(trust.created),
            "update_time" => ItemProperty::Time(trust.updated),
            _ => return None,
        })
    }

    fn with_delete(draft: &mut ModelTransaction<'_>, trust: &WorkloadTrust) {
        draft.forget_fetched_keys(trust);
    }
}

fn check_claims(trust: &WorkloadTrust) -> Result<(), ModelError> {
    if !(1..=MAX_CLAIMS).contains(&trust.claims.len()) {
        return Err(invalid(format!(
            "a workload trust needs 1 to {MAX_CLAIMS} claims, such as repository_id=123: without one, every token of \
             the issuer would log in"
        )));
    }
    for claim in &trust.claims {
        TextRules::name("a claim", 512).check(claim)?;
        let parts = claim.split_once('=').filter(|(name, value)| !name.is_empty() && !value.is_empty());
        let (name, value) = parts.ok_or_else(|| invalid(format!("write a claim as NAME=VALUE, not {claim:?}")))?;
        if COMMON_CLAIMS.contains(&name) {
            return Err(invalid(format!(
                "the claim {name} identifies no workload: name one such as sub or repository_id"
            )));
        }
        if value.contains('*') {
            return Err(invalid(format!(
                "claims match exactly, so the * in {claim:?} is no wildcard: name narrower claims"
            )));
        }
    }
    Ok(())
}
