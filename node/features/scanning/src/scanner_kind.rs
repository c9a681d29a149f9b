//! Scanners: the built-in Trivy, and services that implement Harbor's adapter API. A setting of the mesh selects the
//! default.
//!
//! Only callers with the system permission see a scanner's address and how the node logs in there. The secret is used
//! only with the URL and the certificate check that it was given for.

use std::collections::BTreeMap;

use api_types::scanners::{ScannerRegistration, ScannerRegistrationReq};
use auth::policy::Resource;
use model::{
    BUILT_IN_NAME, BUILT_IN_SCANNER, ModelError, ModelSnapshot, ModelTransaction, StoredItem, TextRules,
    built_in_scanner,
};
use protocol::record::RecordKind;
use protocol::record::governed::ScannerAdapter;
use resources::FieldInput::{Secret, Switch, Text};
use resources::{
    FieldDefault, FieldSpec, GovernedResource, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec,
    ListFilters, SECRET_MASK, SecretChange, SecretContext, SecretRules, assign, invalid, secret_of,
};

use crate::Scanning;
use crate::adapter_client::{AdapterAddress, AdapterAuth};

/// The setting of the mesh with the id of the default scanner.
const DEFAULT: &str = "default_scanner";
/// The most bytes of a secret.
const MAX_SECRET: usize = 4096;

/// Scanners.
#[derive(Debug)]
pub struct ScannerKind;

/// A requested change of a scanner.
#[derive(Debug)]
pub struct ScannerChange {
    request: ScannerRegistrationReq,
    /// Whether the scanner is new, at a site without a built-in one.
    is_first_engine: bool,
}

impl From<ScannerRegistrationReq> for ScannerChange {
    fn from(request: ScannerRegistrationReq) -> Self {
        Self { request, is_first_engine: false }
    }
}

impl ScannerChange {
    /// The secret in the request. Harbor's clients send an empty one to keep the stored one.
    pub(crate) fn secret(&self) -> Option<&str> {
        let sent = self.request.access_credential.as_ref().map(api_types::Hidden::reveal);
        sent.filter(|secret| !secret.is_empty() && *secret != SECRET_MASK)
    }
}

const FIELDS: &[FieldSpec] = &[
    FieldSpec::new("url", Text("URL"), "URL of the adapter, without /api/v1. Changing it removes the secret")
        .required(),
    FieldSpec::new("description", Text("TEXT"), "Description"),
    FieldSpec::new("auth", Text("TYPE"), "How the secret is sent: Basic, Bearer or APIKey; \"\" for no secret"),
    FieldSpec::new(
        "access_credential",
        Secret,
        "File with the secret (USER:PASSWORD for Basic), kept on this node only",
    )
    .flag("credential-file"),
    FieldSpec::new("is_default", Switch, "Use it for projects that choose no scanner")
        .by_default(FieldDefault::Computed)
        .flag("default"),
    FieldSpec::new("site", Text("SITE"), "The one site that uses it; \"\" for every authority").flag("used-by"),
    FieldSpec::new("skip_certVerify", Switch, "Do not verify the adapter's certificate").flag("insecure"),
    FieldSpec::new(
        "use_internal_addr",
        Switch,
        "Have it pull from the node's listener rather than from http.public_url",
    )
    .flag("internal-address"),
    FieldSpec::new("disabled", Switch, "Do not use it"),
];

impl GovernedResource for ScannerKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::SCANNER,
        noun: "scanner",
        access: KindAccess::System(Resource::Scanner),
        limit: 100,
        routes: KindRoutes {
            path: "/scanners/{registration_id}",
            tag: "scanner",
            filters: &[],
            list: ("listScanners", "List scanners."),
            create: Some(("createScanner", "Add a scanner that speaks Harbor's adapter API.")),
            get: ("getScanner", "Show a scanner."),
            update: ("updateScanner", "Change a scanner. Settings that are not given stay unchanged."),
            delete: Some(("deleteScanner", "Delete a scanner. Its projects then use the default one.")),
        },
        commands: Some(KindCommands {
            word: "scanner",
            section: "scanners",
            about: "Manage scanners: the built-in Trivy, and services that speak Harbor's adapter API",
            columns: &[
                ("NAME", "/name"),
                ("URL", "/url"),
                ("DEFAULT", "/is_default"),
                ("DISABLED", "/disabled"),
                ("USED BY", "/site"),
                ("HEALTH", "/health"),
                ("DESCRIPTION", "/description"),
            ],
            fields: FIELDS,
            sends_whole: false,
            presets: None,
            ping: Some("Check that the node reaches a scanner and can use it"),
        }),
        example: r#"{"name": "example-scanner", "url": "https://scanner.example", "disabled": true,
            "auth": "Bearer", "access_credential": "example-secret"}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = Some(SecretRules {
        purpose: "scanner-credential",
        created: |scanner| scanner.created,
        bound_to: destination,
        change: change_secret,
    });
    const WRITES_UNCHANGED: bool = false;
    const ANSWERS_DELETE: bool = true;

    type Service = Scanning;
    type Item = ScannerAdapter;
    type Create = ScannerRegistrationReq;
    type Update = ScannerRegistrationReq;
    type Change = ScannerChange;
    type Answer = ScannerRegistration;

    fn apply(change: &ScannerChange, scanner: &mut ScannerAdapter) -> Result<(), ModelError> {
        merge(change, scanner)?;
        TextRules::name("a scanner's name", 128).check(&scanner.name)?;
        TextRules::text("a scanner's description", 1024).check(&scanner.description)?;
        TextRules::text("a scanner's site", 128).check(&scanner.site)?;
        if Self::same_name(&scanner.name, BUILT_IN_NAME) {
            return Err(invalid(format!("{BUILT_IN_NAME} is the name of the built-in scanner")));
        }
        Ok(())
    }

    fn in_use(_: &ModelSnapshot, _: &ScannerAdapter) -> Option<String> {
        None
    }

    async fn show(scanning: &Scanning, scanner: &ScannerAdapter, _: Option<u32>) -> Result<Self::Answer, ModelError> {
        let has_secret = scanning.scanner_secret(scanner)?.is_some();
        Ok(ScannerRegistration {
            url: scanner.url.clone(),
            auth: scanner.auth.clone(),
            access_credential: if has_secret { SECRET_MASK.into() } else { String::new() },
            skip_cert_verify: scanner.skip_certificate_check,
            use_internal_addr: scanner.use_internal_address,
            site: scanner.site.clone(),
            ..scanning.scanner_for_members(scanner).await.ok_or(ModelError::Absent("scanner"))?
        })
    }

    fn property<'a>(scanner: &'a ScannerAdapter, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "id" | "uuid" => ItemProperty::Number(scanner.id.into()),
            "description" => ItemProperty::Text(&scanner.description),
            "url" => ItemProperty::Text(&scanner.url),
            "disabled" => ItemProperty::Flag(scanner.disabled),
            "create_time" => ItemProperty::Time(scanner.created),
            "update_time" => ItemProperty::Time(scanner.updated),
            _ => return None,
        })
    }

    fn same_name(one: &str, other: &str) -> bool {
        one.eq_ignore_ascii_case(other)
    }

    fn built_in(id: u32) -> Option<&'static str> {
        (id == BUILT_IN_SCANNER).then_some(BUILT_IN_NAME)
    }

    async fn select(
        scanning: &Scanning,
        scanners: &mut Vec<ScannerAdapter>,
        _: &ListFilters<'_>,
    ) -> Result<(), ModelError> {
        let is_installed = scanning.built_in_scanner().await.is_some();
        scanners.retain(|scanner| is_installed || scanner.id != BUILT_IN_SCANNER);
        Ok(())
    }

    async fn before_save(scanning: &Scanning, old: Option<&ScannerAdapter>, change: &mut ScannerChange) {
        change.is_first_engine = old.is_none() && scanning.built_in_scanner().await.is_none();
    }

    fn with_save(
        draft: &mut ModelTransaction<'_>,
        change: &ScannerChange,
        scanner: &ScannerAdapter,
    ) -> Result<bool, ModelError> {
        let snapshot = draft.snapshot;
        // As in Harbor, the first scanner becomes the default, unless a site scans with its own already.
        let some_site_scans =
            || snapshot.projects().any(|one| snapshot.security().scan_epochs(&one.scope).next().is_some());
        let is_only =
            change.is_first_engine && !scanner.disabled && chosen_default(snapshot).is_none() && !some_site_scans();
        match change.request.is_default.or(is_only.then_some(true)) {
            Some(is_default) => Self::set_default(draft, scanner.id, is_default),
            None => Ok(false),
        }
    }

    fn after_change(scanning: &Scanning, id: u32) {
        scanning.forget_contact(id);
    }
}

impl ScannerKind {
    /// The scanner of projects that choose none.
    pub(crate) fn default_in(snapshot: &ModelSnapshot) -> ScannerAdapter {
        chosen_default(snapshot).unwrap_or_else(built_in_scanner)
    }

    /// Makes a scanner the default, or the built-in one in its place. Returns whether that is a change.
    pub(crate) fn set_default(draft: &mut ModelTransaction<'_>, id: u32, is_default: bool) -> Result<bool, ModelError> {
        if (Self::default_in(draft.snapshot).id == id) == is_default {
            return Ok(false);
        }
        let id = if is_default { id } else { BUILT_IN_SCANNER };
        draft.configure(&BTreeMap::from([(DEFAULT.to_owned(), id.to_string())]))?;
        Ok(true)
    }

    /// A scanner with the changes of a request, and the secret to try it with.
    pub(crate) fn trial(
        scanning: &Scanning,
        old: Option<&ScannerAdapter>,
        change: &ScannerChange,
    ) -> Result<(ScannerAdapter, Option<Vec<u8>>), ModelError> {
        let mut trial = old.cloned().unwrap_or_default();
        merge(change, &mut trial)?;
        let secret = match (change.secret(), old) {
            (Some(secret), _) => Some(checked(secret, &trial)?),
            (None, Some(old)) if destination(old) == destination(&trial) => scanning.scanner_secret(old)?,
            (None, _) => None,
        };
        Ok((trial, secret))
    }
}

impl Scanning {
    /// This node's secret for a scanner.
    pub(crate) fn scanner_secret(&self, scanner: &ScannerAdapter) -> Result<Option<Vec<u8>>, ModelError> {
        Ok(secret_of::<ScannerKind>(&self.store, scanner)?)
    }
}

fn chosen_default(snapshot: &ModelSnapshot) -> Option<ScannerAdapter> {
    ScannerAdapter::get(snapshot, None, u32::try_from(snapshot.configured_number(DEFAULT)?).ok()?)
}

/// Describes the recipient that can read the secret.
fn destination(scanner: &ScannerAdapter) -> String {
    format!("send to {}{}", scanner.url, if scanner.skip_certificate_check { " unverified" } else { "" })
}

fn merge(ScannerChange { request, .. }: &ScannerChange, scanner: &mut ScannerAdapter) -> Result<(), ModelError> {
    assign(&mut scanner.name, &request.name);
    assign(&mut scanner.description, &request.description);
    assign(&mut scanner.skip_certificate_check, &request.skip_cert_verify);
    assign(&mut scanner.use_internal_address, &request.use_internal_addr);
    assign(&mut scanner.disabled, &request.disabled);
    assign(&mut scanner.site, &request.site);
    assign(&mut scanner.auth, &request.auth);
    scanner.url = AdapterAddress::parse(request.url.as_ref().unwrap_or(&scanner.url)).map_err(invalid)?.to_string();
    AdapterAuth::parse(&scanner.auth).map(drop).map_err(invalid)
}

fn checked(secret: &str, scanner: &ScannerAdapter) -> Result<Vec<u8>, ModelError> {
    if scanner.auth.is_empty() {
        return Err(invalid("access_credential needs auth: Basic, Bearer or APIKey"));
    }
    TextRules::name("access_credential", MAX_SECRET).check(secret).map(|()| secret.into())
}

fn change_secret(context: SecretContext<'_, ScannerKind>) -> Result<SecretChange, ModelError> {
    match context.change.secret() {
        Some(secret) => checked(secret, context.new).map(SecretChange::Set),
        None if context.stored.is_some() && context.new.auth.is_empty() => Ok(SecretChange::Remove),
        None => Ok(SecretChange::Keep),
    }
}
