//! This node's login at one upstream: configured directly, read from a file, or from a helper. The last login is cached
//! in memory only briefly, so a rotated secret is picked up without a restart.
//!
//! Only this module decides where a login may be sent. Callers name the destination, and get the login only for its own
//! registry (scheme, host, port) and that registry's token services, whatever file or store it came from.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use protocol::io::{Access, Clock, FileSystem};
use protocol::url::UrlParts;
use serde::Deserialize;
use tokio::sync::Mutex;

use crate::config::{Login, UpstreamConfig, UpstreamCredentials, UpstreamSecret};
use crate::ecr::{AwsSigner, Ecr};
use crate::error::UpstreamError;
use crate::guard::{Guard, Guards};
use crate::preset::RegistryVendor;
use crate::target::RemoteOrigin;
use crate::{UpstreamIo, helper};

/// Largest file of credentials.
const MAX_FILE: u64 = 256 * 1024;
/// The time for which a file's login is cached.
const FILE_TIME: Duration = Duration::from_secs(10);
/// The same for a helper, which may call a remote service.
const HELPER_TIME: Duration = Duration::from_secs(300);
/// After a rejection a file is reread each time, and a helper is run at most once in this time.
const REFUSED_TIME: Duration = Duration::from_secs(5);
/// The name that helpers give an identity token.
const TOKEN: &str = "<token>";

/// The source of one upstream's login.
pub(super) struct Keyring {
    source: UpstreamCredentials,
    origin: RemoteOrigin,
    given_for: Option<RemoteOrigin>,
    /// Hosts beside its own that give out tokens for it, in lower case.
    realms: Vec<String>,
    guards: Guards,
    fs: Arc<dyn FileSystem>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    last: Mutex<Option<(Duration, Option<Account>)>>,
    ecr: Option<Ecr>,
}

/// The configured identity at an upstream.
#[derive(Clone)]
enum Account {
    /// A login that the registry takes as it is.
    Plain(Login),
    /// An identity that ECR's API exchanges for a login.
    Aws(AwsSigner),
}

/// A login that was found, and how its source names this registry.
type Found = Option<(Login, Named)>;

/// The way in which a file or a helper names the registry that a login is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Named {
    /// With scheme, host and port.
    Whole,
    /// By host and port alone, which does not allow sending the secret in the clear.
    Host,
    /// Not at all.
    No,
}

impl Keyring {
    pub(super) fn new(terms: &UpstreamConfig, guards: Guards, io: &UpstreamIo) -> Self {
        let UpstreamConfig { credentials, origin, given_for, realms, .. } = terms.clone();
        let UpstreamIo { fs, clock, scope, .. } = io.clone();
        let realms = realms.iter().map(|realm| realm.to_ascii_lowercase()).collect();
        let ecr = Ecr::of(terms, io);
        Self { source: credentials, origin, given_for, realms, guards, fs, clock, scope, last: Mutex::default(), ecr }
    }

    /// Whether an origin may receive the login: the registry, its host at another port, or an allowed token service. A
    /// login meant for TLS is never sent in the clear.
    pub(super) fn is_for(&self, place: &RemoteOrigin) -> bool {
        let with_port = place.with_port();
        // A realm without a port stands for every port of its host.
        let bracketed = with_port.rsplit_once(':').map_or("", |(host, _)| host);
        let names = [place.host(), bracketed, with_port.as_str()];
        let is_known =
            place.host() == self.origin.host() || self.realms.iter().any(|known| names.contains(&known.as_str()));
        (is_known || !self.guards.has(Guard::Realm)) && !self.is_downgrade(place)
    }

    /// Whether an origin is unencrypted although the registry uses TLS.
    pub(super) fn is_downgrade(&self, place: &RemoteOrigin) -> bool {
        self.guards.has(Guard::Downgrade) && self.origin.is_secure() && !place.is_secure()
    }

    /// Returns the login to present at an origin; `None`: anonymous. `refused`: the previous one was rejected.
    pub(super) async fn login(&self, place: &RemoteOrigin, refused: bool) -> Result<Option<Login>, UpstreamError> {
        if !self.is_for(place) {
            return Ok(None);
        }
        match (self.account(refused).await?, &self.ecr) {
            (Some(Account::Plain(login)), _) => Ok(Some(login)),
            // ECR has no token service, so no realm gets its password.
            (Some(Account::Aws(signer)), Some(ecr)) if *place == self.origin => {
                ecr.login(signer, refused).await.map(Some)
            }
            (Some(Account::Aws(_)) | None, _) => Ok(None),
        }
    }

    /// ECR's API and the identity that may call it; `None` for other registries and logins.
    pub(super) async fn ecr(&self) -> Result<Option<(&Ecr, AwsSigner)>, UpstreamError> {
        let Some(ecr) = &self.ecr else { return Ok(None) };
        let Some(Account::Aws(signer)) = self.account(false).await? else { return Ok(None) };
        Ok(Some((ecr, signer)))
    }

    fn account_of(&self, login: Login) -> Account {
        AwsSigner::of(&login).filter(|_| self.ecr.is_some()).map_or(Account::Plain(login), Account::Aws)
    }

    async fn account(&self, refused: bool) -> Result<Option<Account>, UpstreamError> {
        let (usual, after_refusal) = match &self.source {
            UpstreamCredentials::Anonymous => return Ok(None),
            UpstreamCredentials::Fixed(login) => return Ok(Some(self.account_of(login.clone()))),
            UpstreamCredentials::File(_) | UpstreamCredentials::AwsRole(_) => (FILE_TIME, Duration::ZERO),
            UpstreamCredentials::Helper(_) => (HELPER_TIME, REFUSED_TIME),
        };
        let time = if refused { after_refusal } else { usual };
        // Held during the read, so that concurrent callers share its result.
        let mut last = self.last.lock().await;
        let now = self.clock.monotonic();
        if let Some((at, account)) = &*last
            && now.saturating_sub(*at) < time
        {
            return Ok(account.clone());
        }
        let meant = |found: Found| found.map(|found| self.meant(found).map(|it| self.account_of(it))).transpose();
        let read = match &self.source {
            UpstreamCredentials::File(path) => self.file(path, |text| parse(text, &self.origin)).await.and_then(meant),
            UpstreamCredentials::Helper(program) => self.helper(program).await.and_then(meant),
            UpstreamCredentials::AwsRole(path) => self.file(path, |text| self.role(text)).await.map(Some),
            UpstreamCredentials::Anonymous | UpstreamCredentials::Fixed(_) => Ok(None),
        };
        let account = read.map_err(|cause| UpstreamError::Credentials { host: self.origin.host().into(), cause })?;
        *last = Some((now, account.clone()));
        Ok(account)
    }

    /// The machine's role, if the operator's file has the address of this very registry.
    fn role(&self, text: &str) -> Result<Account, &'static str> {
        if self.ecr.is_none() {
            return Err("the machine's role is only for registries of Amazon ECR");
        }
        let is_named = text.trim().parse::<RemoteOrigin>().is_ok_and(|named| named == self.origin);
        if is_named { Ok(Account::Aws(AwsSigner::Role)) } else { Err("it must hold the URL of this registry") }
    }

    /// A login that was found, unless it is another registry's.
    fn meant(&self, (login, named): (Login, Named)) -> Result<Login, String> {
        let is_named = named == Named::Whole || (named == Named::Host && self.origin.is_secure());
        if is_named || self.given_for.as_ref() == Some(&self.origin) {
            return Ok(login);
        }
        let given_for = self.given_for.as_ref().map_or_else(|| "another registry".to_owned(), ToString::to_string);
        Err(format!(
            "the stored credentials are for {given_for}: to use them for this upstream, add {} as the first line \
             of their file",
            self.origin
        ))
    }

    async fn file<T>(&self, path: &Path, parse: impl FnOnce(&str) -> Result<T, &'static str>) -> Result<T, String> {
        let (fs, shown, path) = (Arc::clone(&self.fs), path.display().to_string(), path.to_owned());
        let text = self.scope.run_blocking("credentials of an upstream", move || read_credentials(&*fs, &path)).await;
        let text = text.map_err(|lost| lost.to_string())?.map_err(|error| format!("{shown}: {error}"))?;
        parse(&text).map_err(|cause| format!("{shown}: {cause}"))
    }

    async fn helper(&self, program: &Path) -> Result<Found, String> {
        let asked = if RegistryVendor::of_namespace(self.origin.host()) == Some(RegistryVendor::DockerHub) {
            "https://index.docker.io/v1/".to_owned()
        } else {
            self.origin.authority()
        };
        let said = helper::get(program, &asked, &*self.clock, &self.scope).await?;
        let said: Said = serde_json::from_slice(&said).map_err(|_| {
            // Helpers print errors to the same output. It may hold a secret, so it is not echoed.
            format!("{} has no login for {asked}", program.display())
        })?;
        let is_named = said.server.is_some_and(|server| is_for(&server, &self.origin));
        Ok(Some((login(said.username, said.secret), if is_named { Named::Host } else { Named::No })))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Said {
    username: String,
    secret: String,
    /// The registry that it is for, if the helper states one.
    #[serde(rename = "ServerURL")]
    server: Option<String>,
}

fn login(name: String, secret: String) -> Login {
    if name == TOKEN {
        Login::Identity(UpstreamSecret::new(secret))
    } else {
        Login::Password { name, secret: UpstreamSecret::new(secret) }
    }
}

/// The text of a file in the directory of credentials. Blocks on the disk.
pub fn read_credentials(fs: &dyn FileSystem, path: &Path) -> std::io::Result<String> {
    let file = fs.open(path, Access::Read)?;
    let len = file.len()?;
    if len > MAX_FILE {
        return Err(std::io::Error::new(std::io::ErrorKind::InvalidData, "too large for a file of credentials"));
    }
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
    let read = file.read_full_at(&mut bytes, 0)?;
    bytes.truncate(read);
    base::config::text::decode(&bytes)
}

/// Docker's `config.json`, as far as it holds logins.
#[derive(Deserialize)]
struct DockerConfig {
    #[serde(default)]
    auths: std::collections::BTreeMap<String, Entry>,
    /// Present if the file is the key of a Google service account instead.
    private_key: Option<UpstreamSecret>,
}

#[derive(Deserialize)]
struct Entry {
    auth: Option<UpstreamSecret>,
    username: Option<String>,
    password: Option<UpstreamSecret>,
    identitytoken: Option<UpstreamSecret>,
}

impl<'de> Deserialize<'de> for UpstreamSecret {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::new)
    }
}

/// The login for `origin` in a file of any form; `None` when it has none for it.
fn parse(text: &str, origin: &RemoteOrigin) -> Result<Found, &'static str> {
    let text = text.trim();
    if !text.starts_with('{') {
        let (url, pair) = match text.split_once('\n') {
            Some((url, pair)) if url.contains("://") => (Some(url.trim()), pair.trim()),
            Some(_) | None => (None, text),
        };
        let (name, secret) = pair.split_once(':').ok_or("it holds neither NAME:PASSWORD nor a Docker config.json")?;
        let named = match url.map(str::parse::<RemoteOrigin>) {
            None => Named::No,
            Some(Ok(named)) if named.is_secure() == origin.is_secure() && is_for(&named.authority(), origin) => {
                Named::Whole
            }
            Some(Ok(_)) => return Err("its first line names another registry"),
            Some(Err(_)) => return Err("its first line is not a registry URL: https://HOST[:PORT]"),
        };
        return Ok(Some((login(name.to_owned(), secret.to_owned()), named)));
    }
    let config: DockerConfig = serde_json::from_str(text).map_err(|_| "it is not a Docker config.json")?;
    if config.private_key.is_some() {
        return Ok(Some((login("_json_key".into(), text.to_owned()), Named::No)));
    }
    let Some((key, entry)) = config.auths.into_iter().find(|(key, _)| is_for(key, origin)) else { return Ok(None) };
    let named = if key.starts_with("http://") { Named::Whole } else { Named::Host };
    if let Some(token) = entry.identitytoken.filter(|token| !token.reveal().is_empty()) {
        return Ok(Some((Login::Identity(token), named)));
    }
    if let (Some(name), Some(secret)) = (entry.username, entry.password) {
        return Ok(Some((Login::Password { name, secret }, named)));
    }
    // Docker leaves an empty entry where a credential store has the secret, so this file has no login.
    let Some(auth) = entry.auth else { return Ok(None) };
    let pair = BASE64_STANDARD.decode(auth.reveal()).ok().and_then(|pair| String::from_utf8(pair).ok());
    let pair = pair.ok_or("its auth for this registry can't be read")?;
    let (name, secret) = pair.split_once(':').ok_or("its auth for this registry can't be read")?;
    Ok(Some((login(name.to_owned(), secret.to_owned()), named)))
}

/// Whether a key of `auths` means this registry: some are URLs, and Docker Hub goes by several names.
fn is_for(key: &str, origin: &RemoteOrigin) -> bool {
    let host = UrlParts::of(key).authority;
    let hub = |host: &str| RegistryVendor::of_namespace(host) == Some(RegistryVendor::DockerHub);
    host.eq_ignore_ascii_case(&origin.authority()) || (hub(host) && hub(origin.host()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn password(name: &str, secret: &str, named: Named) -> Found {
        Some((Login::Password { name: name.into(), secret: UpstreamSecret::new(secret) }, named))
    }

    #[test]
    fn logins_are_read_from_files_of_both_forms() {
        let at = |host: &str, text: &str| parse(text, &host.parse().unwrap());
        assert_eq!(at("a.test", "ann:pass:word\n"), Ok(password("ann", "pass:word", Named::No)));
        assert_eq!(at("a.test", "https://a.test\nann:pw\n"), Ok(password("ann", "pw", Named::Whole)));
        for elsewhere in ["http://a.test\nann:pw", "https://a.test:5000\nann:pw", "https://a b\nann:pw"] {
            assert!(at("a.test", elsewhere).is_err(), "{elsewhere}");
        }
        assert_eq!(at("a.test", "<token>:t"), Ok(Some((Login::Identity(UpstreamSecret::new("t")), Named::No))));
        let config = r#"{"auths": {
            "https://index.docker.io/v1/": {"auth": "YW5uOnB3"},
            "a.test:5000": {"username": "bob", "password": "x", "auth": ""},
            "b.test": {"auth": "YW5uOnB3", "identitytoken": "t"},
            "c.test": {}
        }, "credsStore": "desktop"}"#;
        assert_eq!(at("registry-1.docker.io", config), Ok(password("ann", "pw", Named::Host)));
        assert_eq!(at("a.test:5000", config), Ok(password("bob", "x", Named::Host)));
        assert_eq!(at("a.test", config), Ok(None), "another port is another registry");
        assert_eq!(at("b.test", config), Ok(Some((Login::Identity(UpstreamSecret::new("t")), Named::Host))));
        assert_eq!(at("c.test", config), Ok(None), "a credential store has it");
        let google = "{\n  \"private_key\": \"k\",\n  \"token_uri\": \"https://a.test\"\n}";
        for file in [format!("{google}\n"), format!("_json_key:{google}\n")] {
            assert_eq!(at("a.test", &file), Ok(password("_json_key", google, Named::No)));
        }
        assert!(at("c.test", "{").is_err() && at("c.test", "").is_err());
        let shown = format!("{:?}", password("ann", "hidden", Named::No));
        assert_eq!(shown, r#"Some((Password { name: "ann", secret: [secret] }, No))"#);
    }
}
