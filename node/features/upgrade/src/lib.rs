//! Upgrades of the node's own program. The mesh chooses the version and the time, and a key on the machine decides what
//! may run.
//!
//! The worker in this file follows the program's tag. `image` verifies and unpacks a release into `programs`, whose `state`
//! has the rules. The [`launcher`] starts it, and takes it back unless it passes its `trial`. A version that reaches no
//! other site stays in `doubt` until it has given `proof`.
//!
//! Until it is confirmed, a program must write nothing that its predecessor can't read: going back restores no data.

mod doubt;
#[cfg(test)]
mod fleet_tests;
mod image;
pub mod launcher;
mod programs;
mod proof;
mod state;
mod trial;

use std::fmt::Display;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api_types::release::{UpgradeState, UpgradeStatus};
use base::backoff::Backoff;
use base::config::Config;
use base::cost::Mutex;
use base::os::outbound::Destination;
use base::workers::TaskScope;
use content::Content;
use gates::{EvidenceSource, Gates};
use model::Model;
use placement::Placement;
use protocol::io::Clock;
use protocol::record::FormatLevel;
use protocol::{Digest, Reference, RepositoryName};
use registry::{Core, Registry};
use site::Site;
use storage::Store;
use storage::meta::MetaStore;
use tokio::sync::Notify;
use wiring::{Handles, Registrations};

use image::Release;
pub use image::release_keys;
pub use programs::Programs;
use state::{Failure, Order, Program, State, Trial, Verdict};
pub use trial::check_data;

/// The interval between looks at the tag and the window.
const POLL: Duration = Duration::from_secs(1);

const RETRY: Backoff = Backoff::seconds(2, 60);
const MAX_REST: Duration = Duration::from_secs(600);

/// The variable that the project's container image sets.
const IN_IMAGE: &str = "PORTOLAN_IN_CONTAINER";

/// The reason why a node does not run the image of the tag.
#[derive(Clone, Debug)]
struct Obstacle {
    state: UpgradeState,
    reason: String,
    last_lines: Vec<String>,
}

impl Obstacle {
    fn new(state: UpgradeState, reason: impl Display) -> Self {
        Self { state, reason: reason.to_string(), last_lines: Vec::new() }
    }

    fn waiting(reason: impl Display) -> Self {
        Self::new(UpgradeState::Waiting, reason)
    }

    fn failed(reason: impl Display) -> Self {
        Self::new(UpgradeState::Failed, reason)
    }
}

/// The image that the tag names for this site.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Wanted {
    name: RepositoryName,
    image: Digest,
    /// See [`Order::id`].
    order: String,
}

/// The step that a node takes for an order.
enum Step {
    /// It runs that version.
    None,
    /// See [`Verdict::Start`].
    Start(Option<Program>),
    Try {
        needs_peer: bool,
    },
}

/// Checks that a node with this configuration can upgrade itself, if it is to.
///
/// # Errors
/// A message for the user.
pub fn check_config(config: &Config) -> Result<(), String> {
    match &config.upgrade.keys {
        Some(_) if std::env::var_os(IN_IMAGE).is_some() || std::process::id() == 1 => {
            Err("upgrade.keys: a container does not upgrade itself. Unset the key, and replace its image".into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Keeps a program on trial from stating or writing a level that its predecessor does not read.
pub fn limit_level(programs: &Programs, meta: &MetaStore) {
    if let (Some(image), mut state) = (launcher::this_process().1, programs.state())
        && let Some(trial) = state.trial_of(image)
    {
        meta.limit_level(FormatLevel(trial.level));
    }
}

/// Upgrades this node.
#[derive(Debug)]
pub struct Upgrade {
    config: Arc<Config>,
    store: Arc<Store>,
    model: Arc<Model>,
    site: Arc<Site>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    content: Arc<Content>,
    gates: Arc<Gates>,
    registry: Arc<Registry>,
    placement: Arc<Placement>,
    programs: Programs,
    /// A copy of the stored state.
    state: Mutex<State>,
    /// The version of the launcher.
    installed: String,
    /// The main listener, and the operator's socket.
    addresses: OnceLock<[Destination; 2]>,
    restart: Arc<Notify>,
    /// Whether the stored state is that for the next program. This one must not change it again while it stops.
    is_restarting: Arc<Mutex<bool>>,
}

impl Upgrade {
    /// Creates the service.
    #[must_use]
    pub fn new(node: &Handles, core: &Core, placement: &Arc<Placement>, programs: Programs) -> Arc<Self> {
        let ((installed, running), mut state) = (launcher::this_process(), programs.state());
        state.adopt(running);
        let trial = state.trial.as_ref().map(|it| it.program.image);
        let this = wiring::service! {
            ..node { config, store, model, site, clock, scope },
            ..core { content, gates, registry },
            placement: Arc::clone(placement),
            programs,
            state: Mutex::new(state),
            installed,
            addresses: OnceLock::new(),
            restart: Arc::default(),
            is_restarting: Arc::default(),
        };
        // The site's first status must not have the version that is on trial.
        this.report(trial, Err(Obstacle::waiting("the node has just started")));
        Arc::new(this)
    }

    /// Adds the worker, unless the node has never had to do with upgrades.
    pub fn register(self: &Arc<Self>, node: &mut Registrations) {
        if self.config.upgrade.keys.is_some() || self.programs.state() != State::default() {
            node.worker("upgrades", self, async |this| this.follow().await);
        }
    }

    /// Sets the addresses at which a version on trial checks that it serves.
    pub fn listens_on(&self, listener: Destination, socket: Destination) {
        drop(self.addresses.set([listener, socket]));
    }

    /// Returns when the node has to stop, so that the launcher starts another program.
    pub async fn until_restart(&self) {
        self.restart.notified().await;
    }

    fn report(&self, wanted: Option<Digest>, outcome: Result<(), Obstacle>) {
        let (version, image) = {
            let state = self.state.lock();
            (state.version(&self.installed).to_owned(), state.current.as_ref().map(|it| it.image))
        };
        let status = UpgradeStatus { version, image, wanted, ..UpgradeStatus::default() };
        let status = match outcome {
            Ok(()) => {
                let reason = self.state.lock().is_unproven().then(|| format!("it {} yet", doubt::NO_SITE));
                UpgradeStatus { image: wanted, state: UpgradeState::Current, reason, ..status }
            }
            Err(Obstacle { state, reason, last_lines }) => {
                UpgradeStatus { state, reason: Some(reason), last_lines, ..status }
            }
        };
        let is_blocked = status.image.is_some_and(|image| self.gates.is_denied(&image));
        if self.config.upgrade.keys.is_some() {
            self.placement.report_upgrade(UpgradeStatus { is_blocked, ..status });
        }
    }

    async fn with_programs<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Programs) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let programs = self.programs.clone();
        self.scope.run_blocking("programs", move || work(&programs)).await.map_err(io::Error::other)?
    }

    /// Changes the state, and then has the node stop if `restarts`. Never returns once the node is stopping.
    async fn store_state(&self, change: impl FnOnce(&mut State) + Send + 'static, restarts: bool) -> io::Result<()> {
        let restart = Arc::clone(&self.restart);
        let is_restarting = Arc::clone(&self.is_restarting);
        let stored = self.with_programs(move |programs| {
            let mut is_restarting = is_restarting.lock();
            if *is_restarting {
                return Ok(None);
            }
            let state = programs.change(|state| {
                change(state);
                state.clone()
            })?;
            if restarts {
                *is_restarting = true;
                restart.notify_one();
            }
            Ok(Some(state).filter(|_| !restarts))
        });
        let Some(state) = stored.await? else { return std::future::pending().await };
        *self.state.lock() = state;
        Ok(())
    }

    async fn change(&self, change: impl FnOnce(&mut State) + Send + 'static) -> io::Result<()> {
        self.store_state(change, false).await
    }

    /// Changes the state, and has the node stop. Returns only on failure.
    async fn restart_after(&self, change: impl FnOnce(&mut State) + Send + 'static) -> io::Result<()> {
        self.store_state(change, true).await
    }

    fn wanted(&self) -> Option<Wanted> {
        let (name, tag) = self.placement.program_tag()?;
        let image = self.placement.expected_version(&name, &tag).ok()??;
        let order = self.placement.order_of(&name, &tag).ok()?;
        Some(Wanted { name, image, order })
    }

    async fn follow(&self) {
        let trial = self.state.lock().trial.clone();
        match &trial {
            Some(trial) => self.confirm(trial).await,
            None => {
                // A failure belongs to the order that is known now, not to one that a new link brings.
                drop(self.settle(self.wanted().as_ref()).await);
                self.compare().await;
            }
        }
        tokio::select! {
            () = self.follow_tag() => {}
            () = Box::pin(self.watch_unproven()) => {}
        }
    }

    async fn follow_tag(&self) {
        loop {
            let wanted = self.wanted();
            let reason = "the tag's image is being fetched and verified";
            self.report(wanted.as_ref().map(|it| it.image), Err(Obstacle::waiting(reason)));
            let tag_moves = async {
                while self.wanted() == wanted {
                    self.clock.sleep(POLL).await;
                }
            };
            tokio::select! {
                () = tag_moves => {}
                () = Box::pin(self.pursue(wanted.as_ref())) => {}
            }
        }
    }

    /// Stores which program runs, and dates the failures that the launcher has recorded.
    async fn settle(&self, wanted: Option<&Wanted>) -> io::Result<()> {
        let running = launcher::this_process().1;
        let order = wanted.map(|it| it.order.clone());
        let now = self.clock.now();
        self.change(move |state| {
            state.adopt(running);
            if let Some(order) = order {
                state.date_failures(&order, now);
            }
        })
        .await
    }

    /// Makes attempts to run an image, for as long as it is polled.
    async fn pursue(&self, wanted: Option<&Wanted>) {
        let (mut unpacked, mut pause) = (None, Duration::ZERO);
        loop {
            let began = self.clock.monotonic();
            let outcome = match (self.settle(wanted).await, wanted.zip(self.config.upgrade.keys.as_ref())) {
                (Err(error), _) => Err(Obstacle::failed(format!("the state of upgrades can't be stored: {error}"))),
                (Ok(()), None) => {
                    Err(Obstacle::waiting("this site has no tag system/portolan:stable, or does not carry its project"))
                }
                (Ok(()), Some((wanted, keys))) => self.attempt(wanted, keys, &mut unpacked).await,
            };
            // A hopeless image must not keep a small machine busy.
            let is_failed = outcome.as_ref().is_err_and(|it| it.state == UpgradeState::Failed);
            let rest = if is_failed { self.clock.monotonic().saturating_sub(began) * 10 } else { Duration::ZERO };
            self.report(wanted.map(|it| it.image), outcome);
            pause = RETRY.after(pause);
            self.clock.sleep(pause.max(rest.min(MAX_REST))).await;
        }
    }

    /// Refuses a tag that an ordinary account controls because it took the project's name before that was reserved.
    fn check_owner(&self, name: &RepositoryName) -> Result<(), Obstacle> {
        let owner = self.model.read(|snapshot| snapshot.foreign_owner(snapshot.project_of_repository(name)?).cloned());
        let Some(owner) = owner else { return Ok(()) };
        Err(Obstacle::failed(format!(
            "the project {} was created by {}, who is no administrator: remove its members and robots, or delete it and \
             create it again",
            name.project_str(),
            owner.name
        )))
    }

    /// Returns `Ok` if the node runs the image's version, and not at all once it restarts for it.
    async fn attempt(&self, wanted: &Wanted, keys: &str, unpacked: &mut Option<Program>) -> Result<(), Obstacle> {
        let name = &wanted.name;
        let image = wanted.image;
        if self.state.lock().current.as_ref().is_some_and(|it| it.image == image) {
            return Ok(());
        }
        loop {
            self.check_owner(name)?;
            // A program that has run here was verified then, so it needs nothing from the line or the store.
            let spare = self.state.lock().spare_programs().find(|it| it.image == image).cloned();
            if let Some(spare) = spare
                && let Step::Start(program) = self.next_step(wanted, &spare.version).await?
            {
                return self.start(wanted, program).await;
            }
            let release = self.verify(name, image, keys).await?;
            let needs_peer = match self.next_step(wanted, &release.version).await? {
                Step::None => return Ok(()),
                Step::Start(program) => return self.start(wanted, program).await,
                Step::Try { needs_peer } => needs_peer,
            };
            self.fetch(name, &release).await?;
            let program = match unpacked.take().filter(|it| self.programs.has(it)) {
                Some(program) => program,
                None => self.unpack(name, &release).await?,
            };
            self.check(Some(unpacked.insert(program.clone()))).await?;
            if self.is_in_window() {
                return self.begin_trial(program, needs_peer).await;
            }
            while !self.is_in_window() {
                let waits = format!("{} waits for the upgrade-window", release.version);
                self.report(Some(image), Err(Obstacle::waiting(waits)));
                self.clock.sleep(POLL).await;
                // A block or a scan's verdict can arrive hours before the window.
                self.fetch(name, &release).await?;
            }
        }
    }

    /// The step towards a signed version, or the reason why there is none.
    async fn next_step(&self, wanted: &Wanted, version: &str) -> Result<Step, Obstacle> {
        let order = Order { image: wanted.image, version, id: &wanted.order };
        let contact = self.contact().await;
        let verdict = self.state.lock().judge(order, &self.installed, contact, self.clock.now());
        match verdict {
            Verdict::Runs => Ok(Step::None),
            _ if self.store.is_recovering() => Err(Obstacle::waiting("the site has not caught up with its mesh")),
            Verdict::Start(Some(program)) if !self.programs.has(&program) => Ok(Step::Try { needs_peer: false }),
            Verdict::Start(program) => Ok(Step::Start(program)),
            Verdict::Try { needs_peer } => Ok(Step::Try { needs_peer }),
            Verdict::Rebuilt => Err(Obstacle::new(
                UpgradeState::Refused,
                format!("it runs another image of {version}: raise the version"),
            )),
            Verdict::TooOften => Err(Obstacle::waiting("the site has had four trials within an hour")),
            Verdict::TooOld => {
                let reason =
                    format!("{version} is older than the installed version, or than the one before the last upgrade");
                Err(Obstacle::new(UpgradeState::Refused, reason))
            }
            Verdict::Failed(Failure { cause, last_lines, .. }, retries) => {
                let next = if retries { "it is tried again after a day" } else { "it has failed three times" };
                Err(Obstacle { last_lines, ..Obstacle::failed(format!("{cause}; {next}")) })
            }
        }
    }

    /// Restarts for a program that has run here, without download, window or trial. Returns only on failure.
    async fn start(&self, wanted: &Wanted, program: Option<Program>) -> Result<(), Obstacle> {
        let version = program.as_ref().map_or(&self.installed, |it| &it.version);
        let reference = Reference::Digest(wanted.image);
        let pull = self.registry.availability(&wanted.name, &reference, &image::platforms()).await;
        if let Some(refusal) = pull.map_err(Obstacle::waiting)?.refusal().filter(|it| !it.awaits_uplink()) {
            return Err(Obstacle::failed(format!("{version} can't be pulled: {refusal}")));
        }
        self.check(program.as_ref()).await?;
        tracing::info!(version, "restarting for a version that has run here");
        let installed = self.installed.clone();
        let now = self.clock.now();
        let contact = self.contact().await;
        let stored = self.restart_after(move |state| state.start(program, &installed, contact, now)).await;
        stored.map_err(|error| Obstacle::failed(format!("the change of version can't be stored: {error}")))
    }

    /// Fetches a release as an image in use. Gates and blocks can refuse it, but never permit it.
    async fn fetch(&self, name: &RepositoryName, Release { image, version, .. }: &Release) -> Result<(), Obstacle> {
        let (reference, platforms) = (Reference::Digest(*image), image::platforms());
        let obstacle = async || {
            let pull = self.registry.availability_with(name, &reference, &platforms, EvidenceSource::Remote).await;
            Ok::<_, Obstacle>(pull.map_err(Obstacle::waiting)?.offline.err())
        };
        if obstacle().await?.is_some_and(|it| it.awaits_uplink()) {
            self.report(Some(*image), Err(Obstacle::waiting(format!("{version} is being downloaded"))));
            let fetched = self.placement.fetch_pulled_image(name, *image, &platforms, true).await;
            fetched.map_err(|cause| Obstacle::waiting(format!("{version} is not downloaded yet: {cause}")))?;
        }
        obstacle().await?.map_or(Ok(()), |it| {
            let state = if it.awaits_uplink() { UpgradeState::Waiting } else { UpgradeState::Failed };
            Err(Obstacle::new(state, format!("{version} can't be pulled: {it}")))
        })
    }

    /// Each node begins up to four minutes into its window, so that two hubs do not restart together.
    fn is_in_window(&self) -> bool {
        let (limits, now) = (self.site.limits(), self.clock.now());
        let offset = Duration::from_secs(self.store.meta().author().0[0].into());
        [now, site::before(now, offset)].into_iter().all(|at| limits.upgrades.is_open_at(at))
    }

    async fn begin_trial(&self, program: Program, needs_peer: bool) -> Result<(), Obstacle> {
        let (time, now, level) = (self.config.upgrade.trial.0, self.clock.now(), FormatLevel::CURRENT.0);
        let seconds = time.as_secs().saturating_add((time.as_secs() / 2).max(60));
        tracing::info!(version = program.version, "restarting for an upgrade");
        let trial = Trial { program, seconds, starts: 0, level, needs_peer, obstacle: None };
        let stored = self.restart_after(move |state| state.begin(trial, now)).await;
        stored.map_err(|error| Obstacle::failed(format!("the trial can't be stored: {error}")))
    }
}
