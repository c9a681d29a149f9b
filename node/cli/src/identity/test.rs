//! `portolan identity test`.

use std::time::Duration;

use api_types::identity::{IdentityTest, IdentityTestGroup, IdentityTestReq, IdentityTestStep};
use api_types::request_body;
use clap::Args;

use super::{means_source, sources};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::API;
use crate::typed::{Field, listing, yes_no};
use crate::{Session, secret};

const STEPS: [Field<IdentityTestStep>; 3] = [
    ("STEP", |step| step.step.clone()),
    ("RESULT", |step| if step.passed { "ok" } else { "FAILED" }.into()),
    ("OUTCOME", |step| step.outcome.clone()),
];

const GROUPS: [Field<IdentityTestGroup>; 4] = [
    ("EXTERNAL GROUP", |group| group.source_group.clone()),
    ("NESTED", |group| yes_no(group.nested)),
    ("MAPPED TO", |group| group.group.clone()),
    ("ROLES", |group| group.gives.join(", ")),
];

#[derive(Debug, Args)]
pub(crate) struct IdentityTestArgs {
    /// A source such as ldap/corp, or the name with which a user logs in.
    name: String,
    /// A user to look up in that source.
    #[arg(value_name = "USER")]
    person: Option<String>,
    /// Ask for the user's password, and check it too.
    #[arg(long, conflicts_with = "password_stdin")]
    ask_password: bool,
    /// Read the user's password from stdin, and check it too.
    #[arg(long)]
    password_stdin: bool,
}

impl IdentityTestArgs {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let is_source = self.person.is_some()
            || self.name.contains('/')
            || sources(&node)?.iter().any(|source| means_source(&self.name, &source.source));
        let name = Some(self.name.clone());
        let (source, username) = if is_source { (name, self.person.clone()) } else { (None, name) };
        let password = match (&username, self.password_stdin, self.ask_password) {
            (Some(_), true, _) => Some(secret::from_stdin()?),
            (Some(name), false, true) => Some(secret::ask(&format!("Password of {}: ", line(name)))?),
            (_, false, false) => None,
            (None, ..) => {
                let failure = Failure::new(
                    Code::Usage,
                    format!("{} is a source, and only a user has a password", line(&self.name)),
                );
                return Err(failure.next(format!("portolan identity test {} USER --ask-password", line(&self.name))));
            }
        };
        let request = IdentityTestReq { source, username, password: password.map(|password| password.reveal().into()) };
        let path = format!("{API}/identity/test");
        let test: IdentityTest = node.send_for(&path, &request_body(&request), Duration::from_secs(300))?;
        let groups =
            if test.groups.is_empty() { String::new() } else { format!("\n{}", listing(&GROUPS, &test.groups)) };
        let verdict = if test.passed { "passed" } else { "failed" };
        session
            .print(&format!("{}: {verdict}\n\n{}{groups}", line(&test.source), listing(&STEPS, &test.steps)), &test)?;
        Ok(if test.passed { Exit::Ok } else { Exit::Degraded })
    }
}
