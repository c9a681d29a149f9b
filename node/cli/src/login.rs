//! `portolan login` and `logout`: the saved logins, in a file that only its owner can read.
//!
//! The file is `portolan/logins.json` in the user's configuration directory. It holds passwords, because basic
//! authentication needs them again, as with every other registry client.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use clap::Args;
use http::{Method, StatusCode};
use protocol::url::UrlParts;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Session;
use super::connection::{Connection, SHORT, greet, unreadable, url_of};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::{device_login, secret};

/// The default user name.
pub(super) const ADMIN: &str = "admin";
/// The maximum size of the logins file.
const MAX_FILE: u64 = 1 << 20;

/// A password or secret. Only [`Secret::reveal`] exposes it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Secret(String);

impl Secret {
    /// Returns the secret, for sending.
    pub(super) fn reveal(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[secret]")
    }
}

/// Credentials for one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Login {
    /// The user name.
    pub(super) user: String,
    /// The password.
    pub(super) password: Secret,
    /// The only CA certificates to trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ca: Option<PathBuf>,
    /// Whether the password may go in clear text.
    #[serde(default)]
    pub(super) allow_plain: bool,
    /// The id of the key that a log-in at a provider created. The log-out deletes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_id: Option<u32>,
}

/// The logins that are saved, by URL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Logins(BTreeMap<String, Login>);

impl Logins {
    /// Reads the current user's logins; empty if there is no file.
    ///
    /// # Errors
    /// [`Code::Unreadable`].
    pub(super) fn read() -> Result<Self, Failure> {
        place().map_or_else(|| Ok(Self::default()), |path| Self::read_from(&path))
    }

    fn read_from(path: &Path) -> Result<Self, Failure> {
        let file = match fs::File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            other => other.map_err(|error| unreadable(path, &error))?,
        };
        let mode = file.metadata().map_err(|error| unreadable(path, &error))?.permissions().mode();
        if mode & 0o077 != 0 {
            let cause = format!("{} holds passwords and others can read it", path.display());
            return Err(Failure::new(Code::Unreadable, cause).next(format!("chmod 600 {}", path.display())));
        }
        let text = base::config::text::read_from(file, MAX_FILE).map_err(|error| unreadable(path, &error))?;
        serde_json::from_str(&text).map_err(|error| {
            let cause = format!("{} is not a valid logins file: {error}", path.display());
            Failure::new(Code::Unreadable, cause).next("remove it, then portolan login URL")
        })
    }

    /// Replaces the file as a whole, so that a crash leaves the old or the new one.
    fn write_to(&self, path: &Path) -> io::Result<()> {
        let dir = path.parent().unwrap_or(Path::new("."));
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let draft = path.with_extension(format!("json.{}", std::process::id()));
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&draft)?;
        let written = file
            .write_all(serde_json::to_string_pretty(self)?.as_bytes())
            .and_then(|()| file.sync_all())
            .and_then(|()| fs::rename(&draft, path));
        if written.is_err() {
            let _ = fs::remove_file(&draft);
        }
        written
    }

    /// Returns the login for `url`. If `user` is given, it must match.
    pub(super) fn of(&self, url: &str, user: Option<&str>) -> Option<Login> {
        self.0.get(key(url)).filter(|login| user.is_none_or(|user| user == login.user)).cloned()
    }

    /// The URLs with a saved login.
    pub(super) fn urls(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).collect()
    }

    /// Returns the URL of a saved login for this node name. `HOST:PORT` matches both schemes.
    pub(super) fn url_of(&self, named: &str) -> Option<String> {
        let is_named = |url: &&String| url.as_str() == key(named) || UrlParts::of(url).rest == key(named);
        self.0.keys().rev().find(is_named).cloned()
    }
}

/// Normalizes a URL by removing trailing slashes.
fn key(url: &str) -> &str {
    url.trim_end_matches('/')
}

/// Returns the path of the logins file, if there is a configuration directory.
fn place() -> Option<PathBuf> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let dir = absolute("XDG_CONFIG_HOME").or_else(|| absolute("HOME").map(|home| home.join(".config")))?;
    Some(dir.join("portolan").join("logins.json"))
}

fn place_or_why() -> Result<PathBuf, Failure> {
    let none = || Failure::new(Code::Usage, "there is no directory for the login").next("set HOME or XDG_CONFIG_HOME");
    place().ok_or_else(none)
}

fn save(logins: &Logins, path: &Path) -> Result<(), Failure> {
    logins.write_to(path).map_err(|error| Failure::new(Code::Output, format!("{}: {error}", path.display())))
}

/// Log in to a node. The password is saved for later commands, in a file that only you can read.
#[derive(Debug, Args)]
pub(super) struct In {
    /// The node: HOST, HOST:PORT or a URL. Without a scheme, HTTPS is tried first; plain HTTP is used only on this
    /// machine or with --allow-plain.
    #[arg(value_name = "HOST:PORT")]
    url: String,
    /// Read the password from the first line of stdin. Default: --password-file, PORTOLAN_PASSWORD, or a prompt.
    #[arg(long)]
    password_stdin: bool,
    /// Log in at this OpenID Connect provider, by a code that you confirm in a browser. Default, if neither a user nor a
    /// password is given: the node's only provider.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["password_stdin", "username"])]
    provider: Option<String>,
    /// Docker's name for --user.
    #[arg(long, hide = true)]
    username: Option<String>,
    /// Docker's flag, known only to refuse it with advice.
    #[arg(long, short, hide = true)]
    password: Option<String>,
}

impl In {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        if self.password.is_some() {
            let cause = "a password is not taken from the command line, where other users can see it";
            return Err(Failure::new(Code::Usage, cause).next("--password-stdin, or --password-file FILE"));
        }
        let global = session.global;
        let url = url_of(&self.url, global)?;
        // Check before prompting for a password that could not be sent.
        greet(&url, global)?;
        let path = place_or_why()?;
        let ca = global.ca.as_ref().map(|ca| std::path::absolute(ca).unwrap_or_else(|_| ca.clone()));
        let node = Connection::anonymous(&url, global.ca.as_deref())?;
        let (user, password, key_id) = match self.chosen_provider(session, &node)? {
            Some(provider) => {
                let key = device_login::run(session, &node, &provider)?;
                (key.username, Secret::from(key.secret), Some(key.id))
            }
            None => {
                let user = self.username.as_ref().or(global.user.as_ref()).cloned().unwrap_or_else(|| ADMIN.into());
                let password = secret::for_login(global, self.password_stdin, &format!("Password of {user}: "))?;
                (user, password, None)
            }
        };
        let login = Login { user, password, ca, allow_plain: global.allow_plain, key_id };
        check(&Connection::logged_in(&url, global, &login)?)?;
        let mut logins = Logins::read_from(&path)?;
        let user = login.user.clone();
        logins.0.insert(key(&url).into(), login);
        save(&logins, &path)?;
        let data = json!({ "url": key(&url), "user": user });
        session.done(&format!("{user} is logged in at {}", key(&url)), &data)
    }

    /// The provider to log in at; `None`: a password is used.
    fn chosen_provider(&self, session: &Session<'_>, node: &Connection) -> Result<Option<String>, Failure> {
        let global = session.global;
        let has_password =
            self.password_stdin || global.password_file.is_some() || std::env::var_os("PORTOLAN_PASSWORD").is_some();
        if self.provider.is_some() || has_password || self.username.is_some() || global.user.is_some() {
            return Ok(self.provider.clone());
        }
        let mut all = device_login::providers(node);
        if all.len() > 1 {
            let next = format!("--provider with one of {}, or --user NAME", all.join(", "));
            return Err(Failure::new(Code::Usage, format!("{} has several providers", node.name())).next(next));
        }
        Ok(all.pop())
    }
}

/// Checks that the node accepts the credentials. A robot is accepted but has no user page, so it gets 412.
fn check(connection: &Connection) -> Result<(), Failure> {
    let answer = connection.ask(Method::GET, "/api/v2.0/users/current", bytes::Bytes::new(), SHORT)?;
    match answer.status {
        StatusCode::PRECONDITION_FAILED => Ok(()),
        StatusCode::NOT_FOUND => {
            let cause =
                format!("{} is not a Portolan node, or a proxy does not pass /api/ on to it", connection.name());
            Err(Failure::new(Code::NotFound, cause).next("portolan login HOST:PORT with the address of a node"))
        }
        status if status.is_success() => Ok(()),
        _ => Err(Failure { next: None, ..connection.refusal(&answer) }),
    }
}

/// Remove the saved login for a node.
#[derive(Debug, Args)]
pub(super) struct Out {
    /// The node, as given to `portolan login`.
    #[arg(value_name = "HOST:PORT")]
    url: String,
}

impl Out {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let path = place_or_why()?;
        let mut logins = Logins::read_from(&path)?;
        let Some(url) = logins.url_of(&self.url) else {
            return Err(Failure::new(Code::NotFound, format!("there is no saved login for {}", self.url)));
        };
        if let Some(login @ Login { key_id: Some(id), .. }) = &logins.0.remove(&url) {
            let delete = |node: Connection| node.delete(&format!("{}/{id}", super::key::keys_path(&node, None)?));
            if let Err(failure) = Connection::logged_in(&url, session.global, login).and_then(delete) {
                session
                    .terminal
                    .warn(&format!("the key of this log-in was not deleted at the node: {}", failure.cause));
            }
        }
        save(&logins, &path)?;
        session.terminal.answer(&format!("logged out of {url}\n"), &json!({ "url": url }))?;
        Ok(Exit::Ok)
    }
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;

    fn login(user: &str) -> Login {
        Login {
            user: user.into(),
            password: Secret::from("Harbor12345".to_owned()),
            ca: None,
            allow_plain: false,
            key_id: None,
        }
    }

    #[test]
    fn a_login_is_kept_where_only_its_owner_reads() {
        let dir = std::env::temp_dir().join(format!("portolan-logins-{}", std::process::id()));
        let path = dir.join("portolan/logins.json");
        assert_eq!(Logins::read_from(&path).unwrap(), Logins::default());
        let logins = Logins([("https://a.example".to_owned(), login("eve"))].into());
        logins.write_to(&path).unwrap();
        logins.write_to(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let read = Logins::read_from(&path).unwrap();
        assert_eq!(read.of("https://a.example/", None), Some(login("eve")));
        assert_eq!(read.of("https://a.example", Some("admin")), None, "another user's password is not used");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        let failure = Logins::read_from(&path).unwrap_err();
        assert!(failure.next.unwrap().starts_with("chmod 600"));
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn a_login_is_found_by_what_the_node_was_called() {
        let logins =
            Logins([("https://a:5000".to_owned(), login("eve")), ("http://b".to_owned(), login("bob"))].into());
        for (named, url) in [("a:5000", "https://a:5000"), ("https://a:5000/", "https://a:5000"), ("b", "http://b")] {
            assert_eq!(logins.url_of(named).as_deref(), Some(url), "{named}");
        }
        assert_eq!(logins.url_of("http://a:5000").or(logins.url_of("a")), None);
    }

    #[test]
    fn a_password_is_not_shown() {
        assert!(!format!("{:?}", login("eve")).contains("Harbor12345"));
    }

    #[test]
    fn a_wrong_password_is_not_kept_and_a_robot_is_let_in() {
        assert_eq!(check(&canned(&[(401, "{}")]).0).unwrap_err().code, Code::Denied);
        check(&canned(&[(412, "{}")]).0).unwrap();
        check(&canned(&[(200, "{}")]).0).unwrap();
    }

    #[test]
    fn another_server_is_not_called_a_node() {
        assert!(check(&canned(&[(404, "")]).0).unwrap_err().cause.contains("not a Portolan node"));
    }
}
