//! Trusted signers, of a project or of the whole mesh.

use api_types::{Ignored, JsonSchema, Time};
use auth::policy::Resource;
use model::{ModelError, ModelSnapshot, StoredItem, TextRules};
use protocol::record::governed::{PullGate, TrustEntry, TrustKind, TrustPurpose};
use protocol::record::{RecordKind, ScopeId};
use resources::FieldInput::{Set, Switch, Text, TextFile};
use resources::{
    FieldDefault, FieldSpec, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes,
    KindSpec, SecretRules, assign, check_short_name, from_word, invalid, word_of,
};
use serde::{Deserialize, Serialize};
use signatures::Signer;

use crate::Gates;
use crate::rules::{CONTENT_TRUST, format_of_kind};

/// The most bytes of keys, certificates or a sigstore root.
const MAX_MATERIAL: usize = 56 << 10;

/// Trust entries.
#[derive(Debug)]
pub struct TrustEntryKind;

/// Creates or changes a trust entry. An absent field stays.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TrustEntryReq {
    name: Option<String>,
    description: Option<String>,
    /// Public keys or X.509 roots as PEM, or a sigstore root as JSON. Empty, with an identity and an issuer: the public sigstore.
    material: Option<String>,
    /// The identity of a keyless signer, where `*` is any text, or the subject of a certificate.
    identity: Option<String>,
    /// The OIDC issuer of a keyless signer.
    issuer: Option<String>,
    /// `image` (the default), `verdict`, `vex`.
    purposes: Option<Vec<String>>,
    revoked: Option<bool>,
    /// `g` for the whole mesh, `p` for the project `project_id`.
    scope: Option<String>,
    project_id: Option<i64>,
    id: Option<Ignored>,
    kind: Option<Ignored>,
    summary: Option<Ignored>,
    creation_time: Option<Ignored>,
    update_time: Option<Ignored>,
}

/// A trusted signer.
#[derive(Debug, Serialize, JsonSchema)]
pub struct TrustEntryInfo {
    id: u32,
    name: String,
    description: String,
    /// `key`, `sigstore` or `x509`, by its material.
    kind: String,
    /// The signer in one line.
    summary: String,
    material: String,
    identity: String,
    issuer: String,
    purposes: Vec<String>,
    revoked: bool,
    scope: &'static str,
    project_id: u32,
    creation_time: Time,
    update_time: Time,
}

/// Returns a message if gates depend on an entry. It names none, since the caller may not know of other projects.
fn dependants(snapshot: &ModelSnapshot, scope: Option<ScopeId>, entry: &TrustEntry) -> Option<String> {
    let projects = snapshot.projects().filter(|project| scope.is_none_or(|scope| scope == project.scope));
    let mut scopes = projects.map(|project| Some(project.scope)).chain(scope.is_none().then_some(None));
    let is_named =
        scopes.any(|scope| PullGate::all(snapshot, scope).iter().any(|gate| gate.signed.contains(&entry.name)));
    is_named.then(|| format!("a gate names {}: change the gate first, or revoke the signer", entry.name))
}

/// Returns a message if an entry must stay as the last of its format: without any, Harbor's switch would accept every
/// signature.
fn last_of_its_format(snapshot: &ModelSnapshot, scope: Option<ScopeId>, entry: &TrustEntry) -> Option<String> {
    let format = format_of_kind(entry.kind);
    let (switch, _) = CONTENT_TRUST.into_iter().find(|(_, of)| *of == format)?;
    let has_other = |scope| {
        TrustEntry::all(snapshot, scope).iter().any(|it| it.id != entry.id && format_of_kind(it.kind) == format)
    };
    let mut projects = snapshot.projects().filter(|project| scope.is_none_or(|scope| scope == project.scope));
    let is_last = !has_other(None)
        && projects
            .any(|it| it.settings.metadata.get(switch).is_some_and(|on| on == "true") && !has_other(Some(it.scope)));
    is_last.then(|| format!("{switch} is on, and this is its last signer: add another first, or revoke it"))
}

impl GovernedResource for TrustEntryKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::TRUST_ENTRY,
        noun: "signer",
        access: KindAccess::SystemOrProject(Resource::Metadata),
        limit: 64,
        routes: KindRoutes {
            path: "/mesh/trust-entries/{trust_entry_id}",
            tag: "trust",
            filters: &["name"],
            list: ("listTrustEntries", "List trusted signers."),
            create: Some(("createTrustEntry", "Trust a public key, a keyless identity or an X.509 root.")),
            get: ("getTrustEntry", "Show a trusted signer."),
            update: ("updateTrustEntry", "Change or revoke a trusted signer."),
            delete: Some(("deleteTrustEntry", "Delete a trusted signer.")),
        },
        commands: Some(KindCommands {
            word: "trust",
            section: "trust",
            about: "Manage trusted signers",
            columns: &[("NAME", "/name"), ("IDENTITY", "/summary"), ("PURPOSES", "/purposes"), ("REVOKED", "/revoked")],
            fields: &[
                FieldSpec::new("material", TextFile, "Public keys of cosign or root certificates of notation (PEM), or a sigstore trusted root (JSON). Without it: the public sigstore").flag("file"),
                FieldSpec::new("identity", Text("TEXT"), "Identity of a keyless signer, where * is any text; or the subject of a notation certificate"),
                FieldSpec::new("issuer", Text("URL"), "OIDC issuer of a keyless signer"),
                FieldSpec::new("purposes", Set("PURPOSE"), "What its signatures count for: image, `verdict` (scan results) or vex").by_default(FieldDefault::Word("image")).flag("for"),
                FieldSpec::new("revoked", Switch, "Its signatures no longer count"),
                FieldSpec::new("description", Text("TEXT"), "Description"),
            ],
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-signer", "description": "Signs releases", "material": "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----"}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;

    type Service = Gates;
    type Item = TrustEntry;
    type Create = TrustEntryReq;
    type Update = TrustEntryReq;
    type Change = TrustEntryReq;
    type Answer = TrustEntryInfo;

    fn apply(change: &TrustEntryReq, entry: &mut TrustEntry) -> Result<(), ModelError> {
        let before = entry.clone();
        assign(&mut entry.name, &change.name);
        assign(&mut entry.description, &change.description);
        assign(&mut entry.material, &change.material.as_ref().map(|text| text.trim().to_owned()));
        assign(&mut entry.identity, &change.identity);
        assign(&mut entry.issuer, &change.issuer);
        assign(&mut entry.revoked, &change.revoked);
        if let Some(purposes) = &change.purposes {
            let purposes = purposes.iter().map(|word| from_word("a purpose", word, "image, verdict or vex"));
            entry.purposes = purposes.collect::<Result<_, _>>()?;
        }
        if entry.purposes.is_empty() {
            entry.purposes.insert(TrustPurpose::Image);
        }
        check_short_name("a signer's name", &entry.name)?;
        TextRules::text("a description", 1024).check(&entry.description)?;
        TextRules::text("the material", MAX_MATERIAL).check(&entry.material)?;
        TextRules::text("the identity", 1024).check(&entry.identity)?;
        TextRules::text("the issuer", 1024).check(&entry.issuer)?;
        // An entry can be revoked even if this version can't read it.
        if entry.id != 0
            && (&before.material, &before.identity, &before.issuer) == (&entry.material, &entry.identity, &entry.issuer)
        {
            return Ok(());
        }
        if entry.material.is_empty() && entry.identity.is_empty() && entry.issuer.is_empty() {
            return Err(invalid(
                "give a public key or root certificates, or the identity and the issuer of a keyless signer",
            ));
        }
        let unknown = if entry.material.is_empty() { TrustKind::Sigstore } else { TrustKind::Key };
        entry.kind = signatures::kind_of_material(&entry.material).unwrap_or(unknown);
        Signer::parse(entry).map(drop).map_err(|why| invalid(why.to_string()))
    }

    fn check(context: &ItemContext<'_>, old: Option<&TrustEntry>, new: &TrustEntry) -> Result<(), ModelError> {
        let Some(old) = old else { return Ok(()) };
        let named = (old.name != new.name).then(|| dependants(context.snapshot, context.scope, old)).flatten();
        let is_other_format = format_of_kind(old.kind) != format_of_kind(new.kind);
        let last = || is_other_format.then(|| last_of_its_format(context.snapshot, context.scope, old)).flatten();
        named.or_else(last).map_or(Ok(()), |why| Err(ModelError::InUse(why)))
    }

    fn in_use(snapshot: &ModelSnapshot, entry: &TrustEntry) -> Option<String> {
        let scope = snapshot.items().scopes_of(RecordKind::TRUST_ENTRY, entry.id).next()?;
        dependants(snapshot, scope, entry).or_else(|| last_of_its_format(snapshot, scope, entry))
    }

    async fn show(_: &Gates, entry: &TrustEntry, project: Option<u32>) -> Result<TrustEntryInfo, ModelError> {
        let TrustEntry { id, name, description, kind, material, identity, issuer, revoked, .. } = entry.clone();
        Ok(TrustEntryInfo {
            id,
            name,
            description,
            kind: word_of(&kind),
            summary: Signer::parse(entry).map_or_else(|why| format!("can't be used: {why}"), |signer| signer.summary()),
            material,
            identity,
            issuer,
            purposes: entry.purposes.iter().map(word_of).collect(),
            revoked,
            scope: if project.is_some() { "p" } else { "g" },
            project_id: project.unwrap_or(0),
            creation_time: api_types::time(entry.created),
            update_time: api_types::time(entry.updated),
        })
    }

    fn property<'a>(entry: &'a TrustEntry, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "revoked" => ItemProperty::Flag(entry.revoked),
            "creation_time" => ItemProperty::Time(entry.created),
            _ => return None,
        })
    }

    fn requested_scope(change: &TrustEntryReq) -> (Option<&str>, Option<i64>) {
        (change.scope.as_deref(), change.project_id)
    }
}
