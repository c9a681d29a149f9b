//! The findings that an OpenVEX document dismisses for one image. In doubt, nothing is dismissed.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::encoding::from_rfc3339;

/// A document with more statements dismisses nothing: any of them may take back an earlier one.
const MAX_STATEMENTS: usize = 10_000;
/// A document that gives one vulnerability more names dismisses nothing.
const MAX_NAMES: usize = 32;
/// Packages past this number are not dismissed.
const MAX_PACKAGES: usize = 256;
/// Longer names and versions are not dismissed.
const MAX_NAME: usize = 256;
/// Dismissals past this many bytes are left out. Each alias repeats the packages, so they can far exceed the document.
const MAX_DISMISSED: usize = 256 << 10;

/// A vulnerability that does not affect an image, or is fixed in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VexDismissal {
    /// Its id or one of its aliases.
    pub vulnerability: String,
    /// The packages for which this holds. Empty: the whole image.
    pub packages: Vec<VexPackage>,
}

/// A package that a statement names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VexPackage {
    /// Its name, as scanners write it.
    pub name: String,
    /// Its version without an epoch. Empty: all versions.
    pub version: String,
}

impl VexDismissal {
    /// Returns true if it holds for an installed package.
    #[must_use]
    pub fn covers(&self, name: &str, version: &str) -> bool {
        // Package URLs have lower case, and for PyPI `-` in place of `_`. Findings keep the package's own spelling.
        let fold = |byte: u8| if byte == b'_' { b'-' } else { byte.to_ascii_lowercase() };
        let is_it = |it: &VexPackage| {
            it.name.bytes().map(fold).eq(name.bytes().map(fold))
                && (it.version.is_empty() || it.version == without_epoch(version))
        };
        self.packages.is_empty() || self.packages.iter().any(is_it)
    }
}

/// Removes the epoch of a Debian or RPM version. Scanners print it in front, and package URLs mostly have it as a qualifier.
fn without_epoch(version: &str) -> &str {
    let parts = version.split_once(':');
    parts.filter(|(epoch, rest)| epoch.parse::<u32>().is_ok() && !rest.is_empty()).map_or(version, |(_, rest)| rest)
}

/// The part of the image that a statement applies to.
enum Scope {
    Image,
    Package { name: String, version: String },
}

/// The latest status of one vulnerability: whether it is dismissed for the image, and for versions of packages.
#[derive(Default)]
struct Standing {
    image: bool,
    packages: BTreeMap<String, BTreeMap<String, bool>>,
}

impl Standing {
    fn record(&mut self, scope: Scope, dismissed: bool) {
        match scope {
            Scope::Image => *self = Self { image: dismissed, packages: BTreeMap::new() },
            Scope::Package { name, version } => {
                let versions = self.packages.entry(name).or_default();
                if version.is_empty() {
                    versions.clear();
                }
                versions.insert(version, dismissed);
            }
        }
    }

    /// The packages of a dismissal. "All but one" cannot be expressed, and falls back to those that are named.
    fn dismissed(&self) -> Option<Vec<VexPackage>> {
        let clear = |versions: &BTreeMap<String, bool>| versions.values().all(|dismissed| *dismissed);
        if self.image && self.packages.values().all(clear) {
            return Some(Vec::new());
        }
        let named = self.packages.iter().filter(|(name, _)| is_name(name)).flat_map(|(name, versions)| {
            let is_clear = clear(versions);
            let holds = move |(version, dismissed): &(&String, &bool)| {
                if version.is_empty() { is_clear } else { **dismissed && is_name(version) }
            };
            let package = move |(version, _): (&String, _)| VexPackage { name: name.clone(), version: version.clone() };
            versions.iter().filter(holds).map(package)
        });
        Some(named.take(MAX_PACKAGES).collect()).filter(|packages: &Vec<_>| !packages.is_empty())
    }
}

/// Returns the dismissals of the OpenVEX document `predicate`, attested for `subject`: one entry for each name of a
/// vulnerability whose latest status is `not_affected` or `fixed`.
#[must_use]
pub fn vex_dismissals(predicate: &Value, subject: &Digest) -> Vec<VexDismissal> {
    let mut statements: Vec<_> = list(&predicate["statements"]).iter().collect();
    if statements.len() > MAX_STATEMENTS {
        return Vec::new();
    }
    let time = |of: &Value, field| of[field].as_str().and_then(from_rfc3339);
    statements.sort_by_cached_key(|statement| {
        time(statement, "last_updated")
            .or_else(|| time(statement, "timestamp"))
            .or_else(|| time(predicate, "timestamp"))
    });
    let Some(first_names) = first_names(&statements) else { return Vec::new() };
    let products = statements.iter().flat_map(|statement| list(&statement["products"]));
    let one_image = names_one_image(products);

    let mut standings: BTreeMap<&str, Standing> = BTreeMap::new();
    for statement in statements {
        let Some(name) = names(statement).next().and_then(|name| first_names.get(name)) else { continue };
        let dismissed = matches!(statement["status"].as_str(), Some("not_affected" | "fixed"));
        let standing = standings.entry(name).or_default();
        for scope in scopes(statement, subject, one_image, dismissed) {
            standing.record(scope, dismissed);
        }
    }
    let dismissal = |(name, first): (&&str, &&str)| {
        let packages = standings.get(first)?.dismissed().filter(|_| is_name(name))?;
        Some(VexDismissal { vulnerability: (*name).to_owned(), packages })
    };
    let mut bytes = 0;
    let fits = |one: &VexDismissal| {
        bytes +=
            one.vulnerability.len() + one.packages.iter().map(|it| it.name.len() + it.version.len() + 8).sum::<usize>();
        bytes <= MAX_DISMISSED
    };
    first_names.iter().filter_map(dismissal).take_while(fits).collect()
}

fn is_name(name: &str) -> bool {
    (1..=MAX_NAME).contains(&name.len())
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Whether a field that narrows a statement is absent. A value that is not a list counts as present.
fn is_absent(value: &Value) -> bool {
    value.is_null() || value.as_array().is_some_and(Vec::is_empty)
}

/// The names of a statement's vulnerability. Before version 0.2 it is a string.
fn names(statement: &Value) -> impl Iterator<Item = &str> {
    let vulnerability = &statement["vulnerability"];
    [vulnerability, &vulnerability["name"]].into_iter().chain(list(&vulnerability["aliases"])).filter_map(Value::as_str)
}

/// For each name of a vulnerability, the first in the alphabet among all names that the document gives it.
fn first_names<'d>(statements: &[&'d Value]) -> Option<BTreeMap<&'d str, &'d str>> {
    let mut first_names: BTreeMap<&str, &str> = BTreeMap::new();
    let mut groups: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for statement in statements {
        let mut group: BTreeSet<_> = names(statement).collect();
        for name in names(statement) {
            group.extend(first_names.get(name).and_then(|first| groups.remove(first)).unwrap_or_default());
        }
        if group.len() > MAX_NAMES {
            return None;
        }
        let Some(&first) = group.first() else { continue };
        first_names.extend(group.iter().map(|name| (*name, first)));
        groups.insert(first, group);
    }
    Some(first_names)
}

/// The identifiers of a product or a subcomponent. Before version 0.2 it is a string.
fn identifiers(component: &Value) -> impl Iterator<Item = &str> {
    [&component["identifiers"]["purl"], &component["@id"], component].into_iter().filter_map(Value::as_str)
}

fn purl_of(component: &Value) -> Option<Purl> {
    identifiers(component).find_map(Purl::parse)
}

/// The digests by which a product names an image.
fn digests(product: &Value) -> Vec<String> {
    let in_identifiers = identifiers(product).filter_map(|id| {
        let version =
            Purl::parse(id).map_or_else(|| id.rsplit('@').next().map(str::to_owned), |purl| Some(purl.version));
        version.filter(|version| version.starts_with("sha256:") || version.starts_with("sha512:"))
    });
    let hashes = [("sha-256", "sha256"), ("sha-512", "sha512")]
        .into_iter()
        .filter_map(|(field, algorithm)| Some(format!("{algorithm}:{}", product["hashes"][field].as_str()?)));
    in_identifiers.chain(hashes).collect()
}

/// Whether all images in a document have one name, and those without a digest one tag. Only then is an image that is
/// named without a digest known to be the one that the document was attested for.
fn names_one_image<'d>(products: impl Iterator<Item = &'d Value>) -> bool {
    let (mut names, mut spellings) = (BTreeSet::new(), BTreeSet::new());
    for product in products {
        let Some(purl) = purl_of(product).filter(Purl::is_image) else { continue };
        if digests(product).is_empty() {
            spellings.insert((purl.version, purl.qualifiers));
        }
        names.insert(purl.path);
    }
    names.len() <= 1 && spellings.len() <= 1
}

/// The parts of `subject` that a statement is about. A doubtful product is enough to take a dismissal back, but not to
/// make one.
fn scopes(statement: &Value, subject: &Digest, one_image: bool, dismissed: bool) -> Vec<Scope> {
    let by_name = one_image || !dismissed;
    let subject = subject.to_string();
    // Without products, a statement is about the subject of the attestation.
    let mut whole_image = is_absent(&statement["products"]);
    let mut scopes = Vec::new();
    for product in list(&statement["products"]) {
        let (digests, purl, parts) = (digests(product), purl_of(product), &product["subcomponents"]);
        if purl.as_ref().is_some_and(|purl| !purl.is_image()) {
            // A package's statement about its own dependencies does not hold for their other users in the image.
            if is_absent(parts) && is_absent(&statement["subcomponents"]) {
                scopes.push(package(product));
            } else if !dismissed {
                scopes.extend(list(parts).iter().chain([product]).map(package));
            }
            continue;
        }
        let is_subject = if digests.is_empty() {
            purl.is_some() && by_name
        } else {
            digests.iter().all(|digest| *digest == subject)
        };
        if is_subject {
            whole_image |= is_absent(parts);
            scopes.extend(list(parts).iter().map(package));
        }
    }
    // Before version 0.2, subcomponents stand beside the products.
    match &statement["subcomponents"] {
        parts if whole_image && is_absent(parts) => scopes.insert(0, Scope::Image),
        parts if whole_image => scopes.extend(list(parts).iter().map(package)),
        _ => {}
    }
    scopes
}

/// A component without a purl gets no name: it dismisses nothing, but can still take a dismissal back.
fn package(component: &Value) -> Scope {
    let (name, version) = purl_of(component).map(|purl| (purl.package_name(), purl.version)).unwrap_or_default();
    Scope::Package { name, version: without_epoch(&version).to_owned() }
}

/// A package URL: `pkg:kind/path@version?qualifiers#subpath`.
struct Purl {
    kind: String,
    path: String,
    version: String,
    qualifiers: String,
}

impl Purl {
    fn parse(text: &str) -> Option<Self> {
        let text = text.strip_prefix("pkg:")?.split('#').next()?;
        let (text, qualifiers) = text.split_once('?').unwrap_or((text, ""));
        let (kind, text) = text.split_once('/')?;
        // An @ at the start is that of an npm scope.
        let (path, version) = text.rsplit_once('@').filter(|(path, _)| !path.is_empty()).unwrap_or((text, ""));
        let (path, version, qualifiers) = (decoded(path)?, decoded(version)?, qualifiers.to_owned());
        Some(Self { kind: kind.to_ascii_lowercase(), path, version, qualifiers })
    }

    fn is_image(&self) -> bool {
        matches!(self.kind.as_str(), "oci" | "docker")
    }

    fn package_name(&self) -> String {
        match (self.kind.as_str(), self.path.rsplit_once('/')) {
            // The namespace is the distribution.
            ("deb" | "rpm" | "apk" | "alpm", Some((_, name))) => name.to_owned(),
            ("maven", Some((group, artifact))) => format!("{group}:{artifact}"),
            _ => self.path.clone(),
        }
    }
}

/// Resolves percent escapes.
fn decoded(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (hex, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(hex, 16).ok()?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}
