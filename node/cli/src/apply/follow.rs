//! `apply --follow`: applies the files at the start, and again whenever they change.

use std::time::Duration;

use api_types::sites::{MeshOverview, SiteOverview};
use bytes::Bytes;

use super::file::{self, Source};
use super::plan::{Act, Step};
use super::{Apply, Prepared, diff};
use crate::connection::{Connection, SHORT};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::{Session, repeat};

/// The interval between looks at the files.
const INTERVAL: Duration = Duration::from_secs(5);

/// The wait before files that failed are tried again, and before a site steps in for an earlier one of its peer group.
const PATIENCE: Duration = Duration::from_secs(30);

/// The lines for the log.
type Outcome = Result<Vec<String>, Failure>;

struct Follower<'a> {
    apply: &'a Apply,
    /// The files of the last attempt, its monotonic time, and its outcome.
    last: Option<(Vec<Source>, Duration, Outcome)>,
    /// The monotonic time since which no earlier site of the peer group has been online.
    first_since: Option<Duration>,
}

/// Runs until a signal.
pub(super) fn run(apply: &Apply, session: &mut Session<'_>) -> Result<Exit, Failure> {
    if !session.global.yes || apply.file.iter().any(|file| file.as_os_str() == "-") {
        return Err(Failure::new(Code::Usage, "--follow needs --yes, and can't read stdin"));
    }
    let mut follower = Follower { apply, last: None, first_since: None };
    repeat::until_stopped(session, INTERVAL, |session| follower.round(session))?;
    Ok(Exit::Ok)
}

/// A site's peer group, as its uplink and the stem of its name, and its position there.
fn place(site: &SiteOverview) -> Option<((&str, &str), u8)> {
    let (stem, position) = site.site.rsplit_once('-')?;
    Some(((site.labels.get("uplink")?.as_str(), stem), position.parse().ok()?))
}

/// Whether a step makes something public. A mere restart must not reopen what an administrator has closed.
fn publishes(step: &Step) -> bool {
    let Act::Change(changes) = &step.act else { return false };
    changes.iter().any(|it| it.field == "public" && (it.to == "true" || it.to.as_bool() == Some(true)))
}

impl Follower<'_> {
    fn round(&mut self, session: &Session<'_>) -> Outcome {
        let (sources, now) = (file::load(&self.apply.file)?, session.host.clock.monotonic());
        if let Some((tried, at, outcome)) = &self.last
            && *tried == sources
            && (outcome.is_ok() || now < *at + PATIENCE)
        {
            return outcome.clone();
        }
        let mut node = session.connection()?;
        if node.ask(http::Method::GET, "/readyz", Bytes::new(), SHORT)?.status.is_server_error() {
            return Err(Failure::new(Code::Refused, "the node is not ready yet"));
        }
        let mesh = crate::mesh::overview(&node)?.typed;
        let has_login = session.global.user.is_some() || session.server().is_some();
        if let Some(reason) = self.reason_to_wait(&mesh, has_login, now) {
            return Ok(vec![format!("not applied here: {reason}")]);
        }
        let outcome = self.attempt(&mut node, &sources);
        session.warnings.take();
        self.last = Some((sources, now, outcome.clone()));
        outcome
    }

    /// Only one site of a peer group acts, because two would each create the same items.
    fn reason_to_wait(&mut self, mesh: &MeshOverview, has_login: bool, now: Duration) -> Option<&'static str> {
        let sites = || mesh.sites.iter().filter(|site| site.standing == "in");
        let here = sites().find(|site| site.site == mesh.site)?;
        if !here.authority && !has_login {
            return Some("this site is not an authority; add --user NAME, or apply the files at an authority");
        }
        let (group, position) = place(here).filter(|(_, position)| *position > 0)?;
        if sites().filter(|site| site.fresh).filter_map(place).any(|(other, at)| other == group && at < position) {
            self.first_since = None;
        }
        let waits = now < *self.first_since.get_or_insert(now) + PATIENCE;
        waits.then_some("that is left to the first online site of this peer group")
    }

    fn attempt(&self, node: &mut Connection, sources: &[Source]) -> Outcome {
        let (mut desired, mut secrets) = (self.apply.desired(sources)?, Vec::new());
        let Prepared { mut steps, mut skipped, warnings, is_checked } = self.apply.prepare(node, &mut desired)?;
        for step in steps.extract_if(.., |step| publishes(step)) {
            skipped.push(format!("{} is left as it is: --follow makes nothing public that is private", step.key));
        }
        self.apply.carry_out(node, &desired, &steps, is_checked, &mut secrets)?;
        let diff = diff::text(&diff::masked(&steps), &|_, text| text.to_owned()) + &diff::summary(&steps, true);
        let warnings = skipped.iter().chain(&warnings).map(|text| format!("warning: {text}"));
        let secrets = secrets.iter().map(|one| format!("{}: its secret is not logged; set a new one", one.key));
        Ok(warnings.chain(diff.lines().map(str::to_owned)).chain(secrets).collect())
    }
}
