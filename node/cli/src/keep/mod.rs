//! `portolan keep`: reports a named set of images in use to a site, and shows or deletes sets.
//!
//! A report replaces its set, so none is sent unless every source was read to its end.

mod cluster;
mod engine;
mod file;
mod mentions;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api_types::in_use::{ImageInUse, ImageSet, ImageSetReq, ImageSets, InUseState, MAX_IMAGES, ReportedImage};
use api_types::{Received, request_body};
use base::config::Period;
use clap::{ArgGroup, Args};
use http::Method;
use model::ImageName;
use serde_json::{Value, json};

use crate::connection::{SHORT, decode, file_or_stdin};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::format::moment;
use crate::transport::{API, segment};
use crate::typed::{Field, listing, or_empty, yes_no};
use crate::{Session, repeat};

const MAX_FILE: u64 = 16 << 20;

/// The polling interval of `--wait`.
const AGAIN: Duration = Duration::from_secs(1);

const SETS: [Field<ImageSet>; 5] = [
    ("NAME", |set| set.name.clone()),
    ("PULLABLE", |set| format!("{} of {}", set.figures.pullable, set.figures.total)),
    ("REPORTED", |set| moment(set.reported)),
    ("BY", |set| set.reporter.clone()),
    ("STALE", |set| yes_no(set.figures.stale)),
];

const IMAGES: [Field<ImageInUse>; 3] = [
    ("IMAGE", |image| image.image.clone()),
    ("STATE", |image| match image.state {
        InUseState::Unavailable => "unavailable".into(),
        InUseState::Fetching => "fetching".into(),
        InUseState::Pullable => "pullable".into(),
    }),
    ("REASON", |image| or_empty(image.reason.as_ref().or(image.warning.as_ref()))),
];

const REPORTED: [Field<ReportedImage>; 2] =
    [("IMAGE", |image| image.image.clone()), ("DIGEST", |image| or_empty(image.digest.as_ref()))];

/// Keep the images that a cluster or a host uses at this site.
///
/// The images of --from, --image, --kubernetes, --docker and --podman replace the set NAME. Without these, the command shows
/// the set, and without NAME all sets.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("source").multiple(true).requires("name"))]
pub(super) struct Keep {
    /// Name of the set.
    name: Option<String>,
    /// A list of images, a Kubernetes file or a Compose file, or - for stdin. A # starts a comment.
    #[arg(long, value_name = "FILE", group = "source")]
    from: Option<PathBuf>,
    /// Ignore the matching images of --from, as the file writes them: 'quay.io/vendor/**'. Repeatable.
    #[arg(long, value_name = "PATTERN", requires = "from")]
    except_image: Vec<String>,
    /// An image, as pods name it. Repeatable.
    #[arg(long, value_name = "IMAGE", group = "source")]
    image: Vec<String>,
    /// The images of the pods and workloads of the cluster in which this command runs.
    #[arg(long, group = "source")]
    kubernetes: bool,
    /// The images of Docker's running containers.
    #[arg(long, group = "source")]
    docker: bool,
    /// The images of Podman's running containers.
    #[arg(long, group = "source")]
    podman: bool,
    /// A platform to keep, besides those of the machines. Repeatable. If none is known, all are kept.
    #[arg(long, value_name = "OS/ARCH", requires = "source")]
    platform: Vec<String>,
    /// A further host under which images name this node. Repeatable.
    #[arg(long, value_name = "HOST", requires = "source")]
    host: Vec<String>,
    /// A registry that the machines mirror from a private cache, as with `mirror setup --private`. Repeatable.
    #[arg(long, value_name = "REGISTRY", requires = "source")]
    private: Vec<String>,
    /// Keep running, and report again and again.
    #[arg(long, requires = "source", conflicts_with_all = ["dry_run", "wait"])]
    follow: bool,
    /// Time between two reports.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = repeat::interval, requires = "follow")]
    interval: Duration,
    /// Wait until all images can be pulled without the uplink: 10m, or this long. Exits with 7 on timeout.
    #[arg(long, value_name = "DURATION", num_args = 0..=1, default_missing_value = "10m", requires = "name")]
    wait: Option<Period>,
    /// Print the report, and do not send it.
    #[arg(long, requires = "source", conflicts_with = "wait")]
    dry_run: bool,
    /// Delete the set. Its images lose their protection at once.
    #[arg(long, requires = "name", conflicts_with_all = ["source", "wait", "dry_run", "follow"])]
    delete: bool,
}

/// The images and platforms that the sources have named so far.
#[derive(Default)]
struct Inventory {
    images: BTreeSet<ReportedImage>,
    platforms: BTreeSet<String>,
    left_out: LeftOut,
}

/// The words of a file that may be images, and are not kept.
type LeftOut = BTreeSet<String>;

/// The images of a file, and its other words that may be images.
pub(super) fn images_in(path: &Path, hosts: &[String]) -> Result<(BTreeSet<String>, LeftOut), Failure> {
    let refusal = |why: String| Failure::new(Code::Usage, format!("{} {why}", path.display()));
    let found = file::read(&file_or_stdin(path, MAX_FILE)?, hosts).map_err(refusal)?;
    if found.images.len().max(found.left_out.len()) >= MAX_IMAGES {
        return Err(refusal("names too many images".into()));
    }
    Ok((found.images.into_iter().map(|one| one.image).collect(), found.left_out))
}

fn left_out_line(name: &String) -> String {
    format!("left out: {name} may be an image. Keep it with --image, or ignore it with --except-image")
}

fn print(session: &mut Session<'_>, mut text: String, mut data: Value, left_out: &LeftOut) -> Result<Exit, Failure> {
    if let Some(fields) = data.as_object_mut().filter(|_| !left_out.is_empty()) {
        text.extend(left_out.iter().map(|name| left_out_line(name) + "\n"));
        fields.insert("left_out".into(), json!(left_out));
    }
    session.print(&text, &data)
}

impl Inventory {
    /// Adds an image with the runtime's `REPOSITORY@DIGEST` names for it. A digest of another repository may be unknown
    /// in this one, and is left out.
    fn add(&mut self, image: &str, by_digest: &[String]) {
        self.add_running(image, by_digest, None);
    }

    /// The same for a container, which runs `own` if none of those names fits.
    fn add_running(&mut self, image: &str, by_digest: &[String], own: Option<protocol::Digest>) {
        let name = ImageName::split(image);
        let digest = by_digest
            .iter()
            .map(|other| ImageName::split(other.trim_start_matches("docker-pullable://")))
            .filter(|other| other.registry == name.registry && other.repository == name.repository)
            .find_map(|other| other.reference.parse().ok())
            .or(own);
        if !image.trim().is_empty() && self.images.len() <= MAX_IMAGES {
            self.images.insert(ReportedImage { image: image.into(), digest });
        }
    }

    fn add_platform(&mut self, os: &str, architecture: &str) {
        if !os.is_empty() && !architecture.is_empty() {
            self.platforms.insert(format!("{os}/{architecture}"));
        }
    }

    fn add_file(&mut self, path: &Path, hosts: &[String], exclude: &[String]) -> Result<(), Failure> {
        let found = file::read(&file_or_stdin(path, MAX_FILE)?, hosts).map_err(|why| {
            let cause = format!("{} {why}, so the set stays as it is", path.display());
            Failure::new(Code::Usage, cause).next("another file, or --delete to delete the set")
        })?;
        let is_wanted = |name: &String| !exclude.iter().any(|pattern| auth::policy::rights::matches(pattern, name));
        self.images.extend(found.images.into_iter().filter(|one| is_wanted(&one.image)));
        self.left_out.extend(found.left_out.into_iter().filter(is_wanted));
        Ok(())
    }
}

impl Keep {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let sets = format!("{API}/mesh/node/image-sets");
        let Some(name) = &self.name else {
            let all = session.connection()?.read::<ImageSets>(&sets)?;
            let summary =
                if all.sets.is_empty() { "nothing reports its images".into() } else { all.figures.to_string() };
            return session.print(&format!("{}{summary}\n", listing(&SETS, &all.sets)), &all);
        };
        let path = format!("{sets}/{}", segment(name));
        if self.delete {
            session.sure(&format!("Delete the set {name}, and stop protecting its images?"))?;
            session.connection()?.delete(&path)?;
            return session.done(&format!("deleted the set {name}"), &json!({ "name": name }));
        }
        if self.dry_run {
            let (report, left_out) = self.report()?;
            return print(session, listing(&REPORTED, &report.images), json!(report), &left_out);
        }
        if self.follow {
            if self.from.as_deref() == Some(Path::new("-")) {
                return Err(Failure::new(Code::Usage, "--follow can't read stdin again").next("--from FILE"));
            }
            let round = |session: &Session<'_>| {
                let (set, left_out) = self.send(&path, session)?;
                Ok(std::iter::once(set.figures.to_string()).chain(left_out.iter().map(left_out_line)).collect())
            };
            return repeat::until_stopped(session, self.interval, round).map(|()| Exit::Ok);
        }
        let reports = self.from.is_some() || !self.image.is_empty() || self.kubernetes || self.docker || self.podman;
        let node = session.connection()?;
        let (mut set, left_out) =
            if reports { self.send(&path, session)? } else { (node.read(&path)?, LeftOut::new()) };
        let is_whole = |set: &ImageSet| set.figures.pullable == set.figures.total && !set.figures.stale;
        let clock = &*session.host.clock;
        let until = self.wait.map(|wait| clock.monotonic().saturating_add(wait.0));
        while !is_whole(&set.typed) && until.is_some_and(|until| clock.monotonic() < until) {
            node.pause(clock, AGAIN);
            set = node.read(&path)?;
        }
        print(session, format!("{}{}\n", listing(&IMAGES, &set.images), set.figures), json!(set), &left_out)?;
        Ok(if until.is_none() || is_whole(&set.typed) { Exit::Ok } else { Exit::Degraded })
    }

    fn report(&self) -> Result<(ImageSetReq, LeftOut), Failure> {
        let mut found = Inventory::default();
        found.platforms.extend(self.platform.iter().cloned());
        self.image.iter().for_each(|image| found.add(image, &[]));
        if let Some(path) = &self.from {
            found.add_file(path, &self.host, &self.except_image)?;
        }
        if self.kubernetes {
            cluster::list(&mut found)?;
        }
        if self.docker {
            engine::list("docker", &mut found)?;
        }
        if self.podman {
            engine::list("podman", &mut found)?;
        }
        if found.images.len() > MAX_IMAGES {
            return Err(Failure::new(Code::Usage, format!("a set has at most {MAX_IMAGES} images")));
        }
        for one in &found.images {
            found.left_out.remove(&one.image);
        }
        let report = ImageSetReq {
            images: found.images.into_iter().collect(),
            platforms: found.platforms.into_iter().collect(),
            hosts: self.host.clone(),
            private_registries: self.private.clone(),
            interval_seconds: u32::try_from(self.interval.as_secs()).ok().filter(|_| self.follow),
        };
        Ok((report, found.left_out))
    }

    fn send(&self, path: &str, session: &Session<'_>) -> Result<(Received<ImageSet>, LeftOut), Failure> {
        let node = session.connection()?;
        // A cluster is not listed for a node that is offline.
        node.ask(Method::GET, &format!("{API}/ping"), bytes::Bytes::new(), SHORT)?;
        let (report, left_out) = self.report()?;
        let answer = node.ask(Method::PUT, path, request_body(&report).to_string().into(), SHORT)?;
        if answer.status.is_success() { Ok((decode(&answer.body)?, left_out)) } else { Err(node.refusal(&answer)) }
    }
}
