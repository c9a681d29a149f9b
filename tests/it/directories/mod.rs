//! Logins against real directories: `OpenLDAP`, and in the long suite Samba as Active Directory.

mod accounts;
pub(crate) mod harbor;
mod log_in;
mod outages;
mod samba;

use serde_json::Value;
use tests::mesh::{SOON, said};
use tests::node::{Setup, TestNode};
use tests::slapd::{self, Slapd, group, user};
use tests::wait;
use tests::web::Web;

const ADA: &str = "ada-password";

/// Every log-in is checked anew.
const NO_CACHE: &str = "[auth]\ncredential_cache = \"0s\"\n";

fn node() -> TestNode {
    TestNode::with(Setup { config: NO_CACHE.into(), ..Setup::default() })
}

/// A directory in which ada is in `devs`, and `devs` is in `staff`.
pub(crate) fn directory() -> Slapd {
    let ldap = Slapd::start();
    ldap.add_user("ada", ADA);
    ldap.add_group("devs", &[user("ada")]);
    ldap.add_group("staff", &[group("devs")]);
    ldap
}

/// Runs a command whose words have no spaces.
#[track_caller]
fn run(node: &TestNode, command: &str) -> Value {
    said(node, &command.split_whitespace().collect::<Vec<_>>())
}

/// The exit code and the output of a command that is to fail.
#[track_caller]
fn refused(node: &TestNode, command: &str) -> (i32, String) {
    let finished = node.cli(&command.split_whitespace().collect::<Vec<_>>());
    (finished.code().unwrap(), finished.expect_failure())
}

/// Connects the directory under a name. Without `--url` among the flags, it is reached by LDAPS.
#[track_caller]
fn connect(node: &TestNode, name: &str, ldap: &Slapd, flags: &str) {
    let url = if flags.contains("--url") { String::new() } else { format!("--url {}", ldap.secure_url()) };
    let (root, password) = (ldap.authority.root().display().to_string(), ldap.password_file());
    let search = format!("--base-dn {} --bind-dn {} --bind-password-file {password}", slapd::PEOPLE, slapd::READER);
    run(node, &format!("identity directory create {name} {url} --certificates {root} {search} {flags}"));
}

/// Creates a project in which a group of `corp` has a role.
fn map(node: &TestNode, group: &str, project: &str, role: &str) {
    run(node, &format!("project create {project}"));
    run(node, &format!("group create {group} --source ldap/corp"));
    run(node, &format!("member add {group} --project {project} --group --role {role}"));
}

/// The account that a name and a password log in to.
fn account(node: &TestNode, name: &str, password: &str) -> Option<String> {
    let answer = node.web().signed_in(name, password).get("/api/v2.0/users/current");
    assert!([200, 401, 429].contains(&answer.status), "{}", answer.text());
    (answer.status == 200).then(|| answer.json()["username"].as_str().unwrap().to_owned())
}

/// Waits for a log-in. On a loaded machine a directory can miss its 2 s, and a refusal is remembered for a moment.
#[track_caller]
fn logs_in(node: &TestNode, name: &str, password: &str) -> String {
    let found = wait::within(SOON, || account(node, name, password));
    found.unwrap_or_else(|| panic!("{name} does not log in:\n{}", node.log()))
}

/// A registry client that has logged in.
struct Client(Web, String);

impl Client {
    #[track_caller]
    fn new(node: &TestNode, name: &str, password: &str) -> Self {
        let target = "/service/token?service=portolan&scope=repository:team/app:pull,push";
        let granted = || Some(node.web().signed_in(name, password).get(target)).filter(|answer| answer.status == 200);
        let answer = wait::until(&format!("a token for {name}"), SOON, granted);
        Self(node.web(), format!("Bearer {}", answer.json()["token"].as_str().unwrap()))
    }

    fn is_logged_in(&self) -> bool {
        self.0.send("GET", "/v2/", &[("Authorization", &self.1)], &[]).status == 200
    }

    fn may_push(&self) -> bool {
        self.0.send("POST", "/v2/team/app/blobs/uploads/", &[("Authorization", &self.1)], &[]).status == 202
    }
}

#[track_caller]
fn until(what: &str, mut condition: impl FnMut() -> bool) {
    wait::until(what, SOON, || condition().then_some(()));
}

/// Counts the bind attempts with a user's name.
fn binds(ldap: &Slapd, name: &str) -> usize {
    ldap.log().matches(&format!("BIND dn=\"{}\" method=", user(name))).count()
}
