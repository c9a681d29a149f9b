//! `portolan upstream`: registries that content is taken from.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::Session;
use super::connection::{Connection, unreadable};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::login::Secret;
use super::secret;
use super::transport::{API, Column, number, one, raw};
use services::directory::{PRESETS, Preset};

/// More than any certificates.
const MAX_TEXT: u64 = 1 << 20;

const COLUMNS: [Column; 6] = [
    ("NAME", "/name"),
    ("TYPE", "/type"),
    ("URL", "/url"),
    ("LOG IN AS", "/credential/access_key"),
    ("PUBLIC", "/public"),
    ("DESCRIPTION", "/description"),
];

#[derive(Debug, Subcommand)]
pub(super) enum Upstream {
    /// The registries that content is taken from.
    List,
    /// One of them.
    Show {
        /// Its name.
        name: String,
    },
    /// Public registries that need not be described: portolan upstream create --preset NAME.
    Presets,
    /// Describe a registry.
    Create {
        /// What it is called here; without it, as its preset.
        #[arg(required_unless_present = "preset")]
        name: Option<String>,
        /// A public registry: dockerhub, ghcr, quay, … (portolan upstream presets).
        #[arg(long, value_name = "NAME", conflicts_with_all = ["url", "kind"])]
        preset: Option<String>,
        /// Where it is: HOST, HOST:PORT or a URL; with http:// for one without TLS.
        #[arg(long, value_name = "URL", required_unless_present = "preset")]
        url: Option<String>,
        /// What kind of registry it is: docker-registry, harbor, aws-ecr, gitlab, …
        #[arg(long = "type", value_name = "TYPE", default_value = "docker-registry")]
        kind: String,
        #[command(flatten)]
        about: About,
    },
    /// Change a registry. What is not named stays as it is.
    Edit {
        /// Its name.
        name: String,
        /// Its new name.
        #[arg(long, value_name = "NAME")]
        rename: Option<String>,
        /// Where it is from now on; a login for the old place ends.
        #[arg(long, value_name = "URL")]
        url: Option<String>,
        #[command(flatten)]
        about: About,
    },
    /// Whether a registry answers the node, and takes what it logs in with.
    Ping {
        /// Its name.
        name: String,
    },
    /// Delete a registry that no project takes from.
    Delete {
        /// Its name.
        name: String,
    },
}

#[derive(Debug, Default, Args)]
pub(super) struct About {
    /// Free text.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Log in by this name. This node alone learns it; "" ends it.
    #[arg(long, value_name = "NAME")]
    login: Option<String>,
    /// File with the password for --login, or - for stdin; without it you are asked.
    #[arg(long, value_name = "FILE", requires = "login")]
    secret_file: Option<PathBuf>,
    /// A host beside its own that gives out tokens for it.
    #[arg(long, value_name = "HOST")]
    realm: Vec<String>,
    /// File with certificates to believe there beside those of the system, PEM.
    #[arg(long, value_name = "FILE")]
    certificates: Option<PathBuf>,
    /// Speak with it though nobody vouches for its certificate.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    insecure: Option<bool>,
    /// It may stand at an address of a private network.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    private_address: Option<bool>,
    /// Anyone may pull what it has through this node, without an account.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    public: Option<bool>,
    /// Most connections at once; 0 for no bound.
    #[arg(long, value_name = "NUMBER")]
    max_connections: Option<u32>,
    /// Most requests a minute; 0 for no bound.
    #[arg(long, value_name = "NUMBER")]
    requests_per_minute: Option<u32>,
    /// Most bytes a second, such as 10M; 0 for no bound.
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    bytes_per_second: Option<u64>,
}

impl About {
    /// What was said, under the names of the interface.
    fn document(&self) -> Result<Value, Failure> {
        let mut document = json!({});
        let mut set = |name: &str, value: Option<Value>| {
            if let Some(value) = value {
                document[name] = value;
            }
        };
        set("description", self.description.as_ref().map(|text| json!(text)));
        set("realms", (!self.realm.is_empty()).then(|| json!(self.realm)));
        set("ca_certificate", self.certificates.as_deref().map(text).transpose()?.map(|pem| json!(pem)));
        set("insecure", self.insecure.map(|switch| json!(switch)));
        set("private_address", self.private_address.map(|switch| json!(switch)));
        set("public", self.public.map(|switch| json!(switch)));
        set("max_connections", self.max_connections.map(|most| json!(most)));
        set("requests_per_minute", self.requests_per_minute.map(|most| json!(most)));
        set("bytes_per_second", self.bytes_per_second.map(|most| json!(most)));
        Ok(document)
    }

    /// The name and the password to log in with; the name alone when it is to end.
    fn login(&self) -> Result<Option<(&str, Option<Secret>)>, Failure> {
        let Some(name) = self.login.as_deref() else { return Ok(None) };
        if name.is_empty() {
            return Ok(Some((name, None)));
        }
        Ok(Some((name, Some(secret::given(self.secret_file.as_deref(), name)?))))
    }
}

fn text(path: &Path) -> Result<String, Failure> {
    ground::config::text::read(path, MAX_TEXT).map_err(|error| unreadable(path, &error))
}

fn preset(name: &str) -> Result<&'static Preset, Failure> {
    PRESETS.iter().find(|preset| preset.name == name).ok_or_else(|| {
        Failure::new(Code::Usage, format!("there is no preset {name:?}")).next("portolan upstream presets")
    })
}

fn rate(text: &str) -> Result<u64, String> {
    super::quota::size(text).ok_or_else(|| "write a size such as 10M or 512KiB".to_owned())
}

/// The URL of a registry, from its address as other tools take it.
fn registry_url(typed: &str) -> String {
    let (scheme, rest) = typed.split_once("://").unwrap_or(("https", typed));
    format!("{scheme}://{}", rest.trim_end_matches('/').strip_suffix("/v2").unwrap_or(rest))
}

impl Upstream {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let has_user = session.global.user.is_some();
        self.act(session).map_err(|failure| if has_user { self.explain_user(failure) } else { failure })
    }

    /// A refused `--user` was probably meant for the other registry.
    fn explain_user(&self, failure: Failure) -> Failure {
        let (Self::Create { about, .. } | Self::Edit { about, .. }) = self else { return failure };
        if failure.code != Code::Denied || about.login.is_some() {
            return failure;
        }
        failure.next("--login NAME --secret-file FILE for the upstream's account; --user is for this node")
    }

    fn act(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        if let Self::Presets = self {
            let all = PRESETS.map(|preset| {
                json!({ "name": preset.name, "type": preset.kind, "url": preset.url, "description": preset.about })
            });
            return session.show_list(&[COLUMNS[0], COLUMNS[1], COLUMNS[2], COLUMNS[5]], &all);
        }
        let node = session.connection()?;
        match self {
            Self::Presets => Ok(Exit::Ok),
            Self::List => session.show_list(&COLUMNS, &list(&node)?),
            Self::Show { name } => session.show(&find(&node, name)?),
            Self::Create { name, preset: known, url, kind, about } => {
                let mut document = about.document()?;
                let known = known.as_deref().map(preset).transpose()?;
                if let Some(known) = known {
                    (document["type"], document["url"]) = (json!(known.kind), json!(known.url));
                    if about.realm.is_empty() {
                        document["realms"] = json!(known.realms);
                    }
                } else {
                    (document["type"], document["url"]) = (json!(kind), json!(url.as_deref().map(registry_url)));
                }
                let name = name.as_deref().or(known.map(|known| known.name)).unwrap_or_default();
                document["name"] = json!(name);
                if let Some((user, secret)) = about.login()? {
                    document["credential"] = json!({ "type": "basic", "access_key": user, "access_secret": secret });
                }
                create(&node, &document)?;
                session.done(name, &json!({ "name": name, "url": document["url"] }))
            }
            Self::Edit { name, rename, url, about } => {
                let mut document = about.document()?;
                let url = url.as_deref().map(registry_url);
                for (key, value) in [("name", rename), ("url", &url)] {
                    if let Some(value) = value {
                        document[key] = json!(value);
                    }
                }
                if let Some((user, secret)) = about.login()? {
                    document["access_key"] = json!(user);
                    if let Some(secret) = secret {
                        document["access_secret"] = json!(secret);
                    }
                }
                if document == json!({}) {
                    return Err(Failure::new(Code::Usage, "nothing to change").next("portolan upstream edit --help"));
                }
                node.put(&path(number(&find(&node, name)?, "/id")?), &document)?;
                let name = rename.as_ref().unwrap_or(name);
                session.done(name, &json!({ "name": name }))
            }
            Self::Ping { name } => {
                let id = number(&find(&node, name)?, "/id")?;
                node.send(&format!("{API}/registries/ping"), &json!({ "id": id }))?;
                session.done(&format!("{name} answers"), &json!({ "name": name, "answers": true }))
            }
            Self::Delete { name } => {
                let id = number(&find(&node, name)?, "/id")?;
                session.sure(&format!("Delete the registry {name}?"))?;
                node.delete(&path(id))?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
        }
    }
}

/// The path of a registry.
pub(super) fn path(id: i64) -> String {
    format!("{API}/registries/{id}")
}

/// The registries.
///
/// # Errors
/// [`Failure`].
pub(super) fn list(node: &Connection) -> Result<Vec<Value>, Failure> {
    node.list(&format!("{API}/registries"))
}

/// A registry by its name.
///
/// # Errors
/// [`Code::NotFound`].
pub(super) fn find(node: &Connection, name: &str) -> Result<Value, Failure> {
    one(node, &format!("{API}/registries"), "/name", name, "upstream")
}

/// Describes a registry.
///
/// # Errors
/// [`Failure`].
pub(super) fn create(node: &Connection, document: &Value) -> Result<(), Failure> {
    node.send(&format!("{API}/registries"), document)
}

/// What is said of a registry, as a file says it: what is not set is as it is by default.
pub(super) fn said(registry: &Value) -> Vec<(&'static str, Value)> {
    let text = |field: &str| json!(raw(registry, &format!("/{field}")));
    let switch = |field: &str| json!(registry[field] == true);
    let number = |field: &str| json!(registry[field].as_u64().unwrap_or_default());
    vec![
        ("type", text("type")),
        ("url", text("url")),
        ("description", text("description")),
        ("ca_certificate", text("ca_certificate")),
        ("insecure", switch("insecure")),
        ("private_address", switch("private_address")),
        ("public", switch("public")),
        ("realms", registry.get("realms").cloned().unwrap_or_else(|| json!([]))),
        ("max_connections", number("max_connections")),
        ("requests_per_minute", number("requests_per_minute")),
        ("bytes_per_second", number("bytes_per_second")),
    ]
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;

    #[test]
    fn what_is_not_said_is_not_sent() {
        let about = About { public: Some(true), realm: vec!["auth.example".into()], ..About::default() };
        assert_eq!(about.document().unwrap(), json!({ "public": true, "realms": ["auth.example"] }));
        assert_eq!(About::default().document().unwrap(), json!({}));
        assert!(About { login: Some(String::new()), ..About::default() }.login().unwrap().unwrap().1.is_none());
    }

    #[test]
    fn a_registry_is_found_by_name_and_an_unknown_preset_is_told() {
        let (node, client) = canned(&[(200, r#"[{"id":1,"name":"a"},{"id":2,"name":"hub"}]"#)]);
        assert_eq!(number(&find(&node, "hub").unwrap(), "/id").unwrap(), 2);
        assert_eq!(client.asked.lock().unwrap()[0], "GET /api/v2.0/registries?page=1&page_size=100");
        assert_eq!(preset("dockerhub").unwrap().realms, ["auth.docker.io"]);
        assert_eq!(preset("hub").unwrap_err().code, Code::Usage);
    }

    #[test]
    fn addresses_and_rates_are_taken_as_typed_elsewhere() {
        for (typed, url) in [("a:5000", "https://a:5000"), ("http://a/v2/", "http://a"), ("https://v2", "https://v2")] {
            assert_eq!(registry_url(typed), url);
        }
        assert_eq!((rate("10M"), rate("0")), (Ok(10_000_000), Ok(0)));
    }

    #[test]
    fn a_refused_user_is_pointed_to_login() {
        let edit = Upstream::Edit { name: "a".into(), rename: None, url: None, about: About::default() };
        assert!(edit.explain_user(Failure::new(Code::Denied, "no")).next.unwrap().starts_with("--login"));
        assert_eq!(Upstream::List.explain_user(Failure::new(Code::Denied, "no")).next, None);
    }
}
