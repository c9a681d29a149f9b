//! `portolan replication policy history|rollback`, the dry runs of `create`, `edit` and `run`, and `portolan why stored`.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::Received;
use api_types::jobs::JobState;
use api_types::placement::{
    HeldState, PlannedImage, PlannedSite, PolicyFieldChange, PolicyPlan, PolicyVersion, WhyHeld, WhyHeldAt,
};
use api_types::replication_status::ReplicationStatus;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use serde_json::{Value, json};

use crate::Session;
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::{bytes, count};
use crate::governed::{Collection, DRY_RUN, Preview};
use crate::job::{JOBS, until_ended};
use crate::plain::line;
use crate::read_ahead::{self, PROJECT_ID, Read};
use crate::terminal::Format;
use crate::transport::{API, segment};
use crate::typed::{Field, listing, when};

const NAME: &str = "name";
const OFFLINE: &str = "offline";
const VERSION: &str = "to-version";

/// The timeout for a plan: the wait in the queue plus the time limit of a list.
const PLAN: Duration = Duration::from_secs(60);

/// Images of a plan that are printed.
const SHOWN: usize = 20;

fn switch(flag: &'static str, help: &'static str) -> Arg {
    Arg::new(flag).long(flag).action(ArgAction::SetTrue).help(help)
}

/// The preview of `run`.
pub(crate) fn preview() -> Preview {
    Preview {
        verb: "run",
        help: "Show which images belong at which sites, and how many bytes still have to move",
        flags: vec![switch(OFFLINE, "Do not ask other sites what they store")],
    }
}

/// Adds the policy-specific arguments and subcommands to the governed kind's command.
pub(crate) fn extend(command: Command) -> Command {
    let name = || Arg::new(NAME).value_name("NAME").required(true).help("Name of the policy");
    let dry_run = |verb: Command| verb.arg(switch(DRY_RUN, "Show the images, sites and bytes, and save nothing"));
    let history = Command::new("history").about("List the versions of a policy, also of a deleted one").arg(name());
    let version = Arg::new(VERSION).value_name("VERSION").value_parser(value_parser!(u64));
    let rollback = Command::new("rollback")
        .about("Save an earlier version of a policy as its newest, or bring back a deleted policy")
        .args([name(), version.help("A number from `history`. Default: the version before the newest")]);
    command.mut_subcommand("create", dry_run).mut_subcommand("edit", dry_run).subcommands([history, dry_run(rollback)])
}

/// One command on the policies of a project or of the mesh.
pub(crate) struct PolicyCommand<'a> {
    pub(crate) node: &'a Connection,
    pub(crate) policies: &'a Collection<'a>,
    pub(crate) project: Option<&'a str>,
    pub(crate) arguments: &'a ArgMatches,
}

impl PolicyCommand<'_> {
    /// Runs the verb; `None` if it is one that all governed kinds have. `body` reads the flags of the fields.
    pub(crate) fn run(
        &self,
        session: &mut Session<'_>,
        verb: &str,
        body: impl FnOnce() -> Result<Value, Failure>,
    ) -> Result<Option<Exit>, Failure> {
        let name = self.arguments.try_get_one::<String>(NAME).ok().flatten().map(String::as_str);
        match (verb, name) {
            (DRY_RUN, _) => {
                let id = name.map(|name| self.policies.id(name)).transpose()?;
                self.plan(session, &json!({ "id": id, "offline": self.has(OFFLINE) }))
            }
            ("create", Some(name)) if self.has(DRY_RUN) => {
                self.plan(session, &json!({ "policy": self.policies.new_item(name, body()?) }))
            }
            ("edit", Some(name)) if self.has(DRY_RUN) => {
                self.plan(session, &json!({ "id": self.policies.id(name)?, "policy": body()? }))
            }
            ("list", _) if self.project.is_none() => self.list_all(session),
            ("history", Some(name)) => session.print_list(&VERSIONS, &self.versions(name)?),
            ("rollback", Some(name)) => self.roll_back(session, name),
            _ => return Ok(None),
        }
        .map(Some)
    }

    /// Lists the policies of the mesh and of all projects. JSON has those of the mesh, whose names the other verbs take.
    fn list_all(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let own = self.policies.list()?;
        let mut all = own.clone();
        let status = (session.global.output == Format::Table)
            .then(|| self.node.get::<ReplicationStatus>(&format!("{API}/mesh/replication-status")).ok());
        let Some(status) = status.flatten() else {
            session.terminal.progress("Policies of the whole mesh only. For a project's, add --project PROJECT.");
            return session.show_list(self.policies.columns(), &own);
        };
        let projects: BTreeSet<_> = status.policies.into_iter().filter_map(|it| it.project).collect();
        let paths = Collection::reads(self.policies.spec(), Some((read_ahead::NAME, PROJECT_ID)));
        let read = (!projects.is_empty()).then(|| Read::projects().for_each(paths).only(&projects));
        let node = self.node.read_ahead(read.as_slice())?;
        for project in projects {
            for mut policy in Collection::open(&node, self.policies.spec(), Some(&project))?.list()? {
                policy["project"] = json!(project);
                all.push(policy);
            }
        }
        session.show_list(&[self.policies.columns(), &[("PROJECT", "/project")]].concat(), &all)
    }

    fn has(&self, flag: &str) -> bool {
        self.arguments.try_get_one::<bool>(flag).ok().flatten() == Some(&true)
    }

    fn plan(&self, session: &mut Session<'_>, request: &Value) -> Result<Exit, Failure> {
        let path = format!("{API}/mesh/placement/plan");
        let mut plan: Received<PolicyPlan> = self.node.send_for(&format!("{path}?background=true"), request, PLAN)?;
        if let Some(id) = &plan.job {
            let job = until_ended(session, self.node, self.node.get(&format!("{JOBS}/{}", segment(id)))?)?;
            if job.state != JobState::Succeeded {
                let cause = job.error.unwrap_or_else(|| "it was stopped".into());
                return Err(Failure::new(Code::Unexpected, format!("the job {id} did not finish: {cause}")));
            }
            plan = self.node.send_for(&path, &json!({ "job": id }), PLAN)?;
        }
        let last = if self.has(DRY_RUN) { "dry run: nothing was saved\n" } else { "" };
        session.print(&format!("{}{last}", plan_text(&plan)), &plan)
    }

    fn versions(&self, name: &str) -> Result<Vec<Received<PolicyVersion>>, Failure> {
        let (name, project) = (segment(name), segment(self.project.unwrap_or_default()));
        let versions =
            self.node.read_all(&format!("{API}/mesh/placement/history?policy_name={name}&project={project}"));
        versions.map_err(|failure| {
            if failure.code == Code::NotFound { failure.next(self.policies.command("list")) } else { failure }
        })
    }

    fn roll_back(&self, session: &mut Session<'_>, name: &str) -> Result<Exit, Failure> {
        let (versions, asked) = (self.versions(name)?, self.arguments.get_one::<u64>(VERSION));
        let refuse =
            |code, cause: String| Failure::new(code, cause).next(self.policies.command(&format!("history {name}")));
        let chosen = match asked {
            Some(number) => versions
                .iter()
                .find(|one| one.version == *number)
                .ok_or_else(|| refuse(Code::NotFound, format!("{name} has no version {number}")))?,
            None => versions
                .iter()
                .skip(1)
                .find(|one| one.policy.is_some())
                .ok_or_else(|| refuse(Code::NotFound, format!("{name} has no earlier version")))?,
        };
        let number = chosen.version;
        let Some(policy) = &chosen.policy else {
            return Err(refuse(Code::Usage, format!("version {number} is a deletion: choose another")));
        };
        let mut body = json!(policy);
        body["name"] = json!(name);
        let live = versions.iter().find(|one| one.current && one.policy.is_some()).map(|one| one.id);
        match live {
            _ if self.has(DRY_RUN) => return self.plan(session, &json!({ "id": live, "policy": body })),
            Some(_) => self.policies.update(name, &body)?,
            None => self.policies.create(name, body)?,
        }
        session.done(&format!("{} is as in version {number}", line(name)), &json!({ "name": name, "version": number }))
    }
}

const VERSIONS: [Field<PolicyVersion>; 5] = [
    ("VERSION", |one| format!("{}{}", one.version, if one.current { " (current)" } else { "" })),
    ("TIME", |one| when(one.time)),
    ("USER", |one| one.actor.clone()),
    ("SITE", |one| one.site.clone()),
    ("CHANGE", |one| {
        let change = |PolicyFieldChange { field, before, after }: &PolicyFieldChange| match (&**before, &**after) {
            ("", _) => format!("{field} {after}"),
            (_, "") => format!("{field} unset (was {before})"),
            _ => format!("{field} {after} (was {before})"),
        };
        let action = (one.action != "changed" || one.changes.is_empty()).then(|| one.action.clone());
        action.into_iter().chain(one.changes.iter().map(change)).collect::<Vec<_>>().join("; ")
    }),
];

/// Images with their bytes, as far as the site has answered.
fn amount(images: Option<u64>, size: Option<u64>) -> String {
    match images.zip(size) {
        None => "unknown".to_owned(),
        Some((0, _)) => "nothing".to_owned(),
        Some((images, size)) => format!("{}, {}", count(images, "image", "images"), bytes(size)),
    }
}

const SITES: [Field<PlannedSite>; 5] = [
    ("SITE", |site| site.site.clone()),
    ("REGION", |site| site.region.clone()),
    ("WANTED", |site| {
        let condition = if site.depends_on_pulls { ", if pulled there" } else { "" };
        format!("{}{condition}", amount(Some(site.images), Some(site.bytes)))
    }),
    ("TO FETCH", |site| {
        let saved = site.saved_percent.map(|percent| format!("; deltas have saved {percent} %")).unwrap_or_default();
        amount(site.missing_images, site.missing_bytes) + &saved
    }),
    ("TO PRUNE", |site| amount(site.pruned_images, site.pruned_bytes)),
];

const IMAGES: [Field<PlannedImage>; 3] = [
    ("IMAGE", |image| image_name(&image.repository, &image.tags, &image.digest)),
    ("SIZE", |image| bytes(image.bytes)),
    ("SITES", |image| match image.copies.saturating_sub(image.sites.len() as u64) {
        0 => image.sites.join(", "),
        more => format!("{} and {more} more", image.sites.join(", ")),
    }),
];

fn image_name(repository: &str, tags: &[String], digest: &str) -> String {
    if tags.is_empty() { format!("{repository}@{digest}") } else { format!("{repository}:{}", tags.join(",")) }
}

fn plan_text(plan: &PolicyPlan) -> String {
    if plan.policies.is_empty() {
        return "there is no policy: see `portolan replication policy create --help`\n".to_owned();
    }
    let mut text = String::new();
    if !plan.sample.is_empty() {
        text += &listing(&IMAGES, plan.sample.iter().take(SHOWN));
        let more = plan.images.saturating_sub(plan.sample.len().min(SHOWN) as u64);
        text += &if more > 0 { format!("and {more} more\n\n") } else { "\n".to_owned() };
    }
    if !plan.sites.is_empty() {
        text += &format!("{}\n", listing(&SITES, &plan.sites));
    }
    let sites = count(plan.sites.iter().filter(|site| site.images > 0).count() as u64, "site", "sites");
    let least = if plan.sites.iter().any(|site| site.missing_bytes.is_none()) { "at least " } else { "" };
    let (images, size, missing) = (count(plan.images, "image", "images"), bytes(plan.bytes), bytes(plan.missing_bytes));
    text += &format!("{images} ({size}) at {sites}; {least}{missing} to move\n");
    text.extend(plan.warnings.iter().map(|warning| format!("warning: {}\n", line(warning))));
    text
}

const HOLDERS: [Field<WhyHeldAt>; 5] = [
    ("SITE", |site| site.site.clone()),
    ("REGION", |site| site.region.clone()),
    ("WANTED", |site| crate::typed::yes_no(site.wanted)),
    ("STORED", |site| {
        let held = match site.held {
            HeldState::Whole => "yes",
            HeldState::Partly => "partly",
            HeldState::Lacks => "no",
            HeldState::Away if site.last_known.is_some_and(|it| it.held) => "yes, by its last report",
            HeldState::Away => "unknown",
        };
        format!("{held}{}", if site.pushed_here { " (pushed there)" } else { "" })
    }),
    ("REASON", |site| {
        let reasons = site.reasons.iter().filter(|reason| reason.wanted == site.wanted);
        let reasons: Vec<_> = reasons.map(|one| format!("{}: {}", one.policy, one.reason)).collect();
        if reasons.is_empty() { "no policy covers the repository".to_owned() } else { reasons.join("; ") }
    }),
];

/// `portolan why stored`.
pub(crate) fn why_held(session: &mut Session<'_>, image: &str, at: Option<&str>) -> Result<Exit, Failure> {
    let path = format!("{API}/mesh/placement/why?image={}&site={}", segment(image), segment(at.unwrap_or_default()));
    let why = session.connection()?.read::<WhyHeld>(&path)?;
    let mut text = format!("{}\n", line(&image_name(&why.repository, &why.tags, &why.digest)));
    if let Some(regions) = &why.allowed_regions {
        let regions = if regions.is_empty() { "none".to_owned() } else { Vec::from_iter(regions.clone()).join(", ") };
        text += &format!("allowed regions: {}\n", line(&regions));
    }
    session.print(&format!("{text}\n{}", listing(&HOLDERS, &why.sites)), &why)
}
