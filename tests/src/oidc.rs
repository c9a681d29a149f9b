//! [`TestProvider`]: the certified `oidc-provider` on loopback, over HTTPS. [`Browser`]: a user who logs in there. The
//! first owns its process and a temporary directory, the second its cookies.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::codec::url_encoded;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::process::{Daemon, Signal};
use crate::tls::Authority;
use crate::web::{Answer, Web};
use crate::{port, tools};

/// The program, which `tests/setup` makes of `tests/programs/oidc`.
pub const PROGRAM: &str = "oidc-provider";
/// The secret of its client `portolan`. It has characters that a form has to escape.
pub const CLIENT_SECRET: &str = "the s3cret+/=";

/// A running provider.
#[derive(Debug)]
pub struct TestProvider {
    daemon: Daemon,
    authority: Authority,
    state: Value,
    folder: TempDir,
}

impl TestProvider {
    /// Starts a provider that sends browsers back to the nodes at these addresses.
    pub fn start(nodes: &[String]) -> Self {
        let (folder, authority, port) = (tempfile::tempdir().expect("a directory"), Authority::new(), port::free());
        let back: Vec<_> =
            nodes.iter().flat_map(|node| ["", "/partner"].map(|own| format!("{node}/c/oidc/callback{own}"))).collect();
        let state = json!({
            "issuer": format!("https://127.0.0.1:{port}"), "port": port, "redirect_uris": back, "people": {},
            "certificate": authority.certificate(), "key": authority.key(),
        });
        let (file, log) = (folder.path().join("state.json"), folder.path().join("log"));
        fs::write(&file, state.to_string()).expect("the state is written");
        let arguments = [file.display().to_string()];
        let daemon = Daemon::start(PROGRAM, &tools::require(PROGRAM), &arguments, &[], &log, Signal::Kill);
        let mut provider = Self { daemon, authority, state, folder };
        let web = provider.web();
        provider.daemon.await_ready(Duration::from_secs(120), || web.try_send("GET", "/jwks", &[], &[])).expect(200);
        provider
    }

    /// The URL of the issuer.
    pub fn issuer(&self) -> String {
        self.state["issuer"].as_str().expect("an issuer").to_owned()
    }

    /// The certificate of its CA.
    pub fn root(&self) -> PathBuf {
        self.authority.root()
    }

    /// A client of the provider.
    pub fn web(&self) -> Web {
        Web::new(&self.issuer(), Some(&self.root()))
    }

    /// Sets one of the keys that `tests/programs/oidc/provider.mjs` describes.
    pub fn set(&mut self, key: &str, value: Value) {
        self.state[key] = value;
        let draft = self.folder.path().join("draft.json");
        fs::write(&draft, self.state.to_string()).expect("the state is written");
        fs::rename(draft, self.folder.path().join("state.json")).expect("the state is replaced");
    }

    /// Adds or changes a user. The id is also their login at the provider.
    pub fn user(&mut self, id: &str, name: &str, groups: &[&str]) {
        let mut users = self.state["people"].clone();
        users[id] = json!({ "preferred_username": name, "email": format!("{id}@example.org"), "groups": groups });
        self.set("people", users);
    }

    /// Disables a user.
    pub fn disable(&mut self, id: &str) {
        let mut users = self.state["people"].clone();
        users[id] = Value::Null;
        self.set("people", users);
    }

    /// A token with these claims, as a CI system or a cluster issues it. It lasts an hour unless they say otherwise.
    pub fn mint(&self, claims: &Value) -> String {
        self.web().post_json("/mint", claims).expect(200).text()
    }

    /// Lets connections hang from now on.
    pub fn freeze(&mut self) {
        self.daemon.signal(Signal::Stop);
    }

    /// Resumes a frozen provider.
    pub fn thaw(&mut self) {
        self.daemon.signal(Signal::Continue);
    }
}

/// A browser without scripts: it keeps cookies, follows redirects, and fills in the forms of a provider.
#[derive(Debug)]
pub struct Browser {
    web: Web,
    /// By origin and name.
    cookies: BTreeMap<(String, String), String>,
    login: [String; 2],
}

fn origin(url: &str) -> String {
    url.splitn(4, '/').take(3).collect::<Vec<_>>().join("/")
}

fn attribute(tag: &str, name: &str) -> Option<String> {
    Some(tag.split_once(&format!(" {name}=\""))?.1.split('"').next()?.replace("&amp;", "&"))
}

impl Browser {
    /// Creates the browser of a user with this login, at a provider with a certificate by `root`.
    pub fn new(root: &Path, login: &str, password: &str) -> Self {
        Self { web: Web::new("", Some(root)), cookies: BTreeMap::new(), login: [login, password].map(str::to_owned) }
    }

    /// One request, with the cookies of its origin.
    pub fn send(&mut self, method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let own = self.cookies.iter().filter(|((at, _), _)| *at == origin(url));
        let cookies = own.map(|((_, name), value)| format!("{name}={value}")).collect::<Vec<_>>().join("; ");
        let answer = self.web.send(method, url, &[headers, &[("Cookie", &cookies)]].concat(), body.as_bytes());
        for set in answer.headers.get_all("set-cookie") {
            match set.to_str().ok().and_then(|set| set.split(';').next()?.split_once('=')).expect("a cookie") {
                (name, "") => self.cookies.remove(&(origin(url), name.to_owned())),
                (name, value) => self.cookies.insert((origin(url), name.to_owned()), value.to_owned()),
            };
        }
        answer
    }

    /// A GET.
    pub fn get(&mut self, url: &str) -> Answer {
        self.send("GET", url, &[], "")
    }

    /// A POST as the console makes it.
    pub fn post_json(&mut self, url: &str, body: &Value) -> Answer {
        let current = self.get(&format!("{}/api/v2.0/users/current", origin(url))).expect(200);
        let headers =
            [("Content-Type", "application/json"), ("X-Harbor-CSRF-Token", current.header("x-harbor-csrf-token"))];
        self.send("POST", url, &headers, &body.to_string())
    }

    /// Opens a URL and goes on until a page has no form, or a redirect leads to a URL that contains `stop`.
    pub fn visit(&mut self, url: &str, stop: &str) -> Answer {
        let (mut url, mut answer) = (url.to_owned(), self.get(url));
        for _ in 0..20 {
            let whole = |next: &str| if next.contains("://") { next.to_owned() } else { origin(&url) + next };
            let location = answer.header("location");
            if location.is_empty() {
                let Some((action, form)) = self.filled_form(&answer.text()) else { return answer };
                url = action.map_or_else(|| url.clone(), |action| whole(&action));
                answer = self.send("POST", &url, &[("Content-Type", "application/x-www-form-urlencoded")], &form);
            } else if location.contains(stop) {
                return answer;
            } else {
                url = whole(location);
                answer = self.get(&url);
            }
        }
        panic!("the pages do not end: {url}\n{}", answer.text());
    }

    /// Logs in at a node by a provider, and returns the node's last response.
    pub fn log_in(&mut self, node: &str, provider: &str) -> Answer {
        self.visit(&format!("{node}/c/oidc/login?provider={provider}&redirect_url=/ui/keys"), "/ui/")
    }

    /// The target and the body of the first form of a page.
    fn filled_form(&self, page: &str) -> Option<(Option<String>, String)> {
        let form = page.split_once("<form")?.1.split("</form>").next()?;
        let field = |input: &str| {
            let tag = input.split('>').next()?;
            let name = attribute(tag, "name")?;
            let value = match name.as_str() {
                "login" => self.login[0].clone(),
                "password" => self.login[1].clone(),
                _ => attribute(tag, "value")?,
            };
            Some(format!("{name}={}", url_encoded(&value)))
        };
        let fields: Vec<_> = form.split("<input").skip(1).filter_map(field).collect();
        Some((attribute(form.split('>').next()?, "action"), fields.join("&")))
    }
}
