//! The standing of a site with a policy, and with all its policies.

use api_types::fleet::{SiteReplication, SiteReplicationState as Standing, StandingCounts};
use api_types::replication_status::{LaggingImage, PolicyAtSite, ReplicationState as State};
use protocol::Timestamp;

use super::TagFault;
use crate::{Known, MAX_LAGGING, Progress, Reason};

/// The images that a policy now wants at a site, compared with the site's last report.
#[derive(Debug, Default)]
pub struct Shortfall {
    /// All of them.
    pub wanted: u64,
    /// The missing images that another policy of the site counts already, and their bytes.
    pub shared: (u64, u64),
    /// Whether a stored one has got a tag since the report.
    pub has_new_tags: bool,
    missing: u64,
    bytes: u64,
    lag_seconds: u64,
    lagging: Vec<LaggingImage>,
}

impl Shortfall {
    /// Counts an image as missing.
    pub fn add_missing(&mut self, image: LaggingImage) {
        self.missing += 1;
        self.bytes = self.bytes.saturating_add(image.pending_bytes);
        self.lag_seconds = self.lag_seconds.max(image.lag_seconds);
        if self.lagging.len() < MAX_LAGGING {
            self.lagging.push(image);
        }
    }
}

/// The facts about one policy at one site.
#[derive(Clone, Copy, Debug)]
pub struct PolicyFacts<'a> {
    /// `None` if the site can't have any progress.
    pub known: Option<&'a Known<Progress>>,
    /// Whether the policy names the site and a project that the site does not carry.
    pub is_left_out: bool,
    /// Whether the policy is disabled.
    pub is_disabled: bool,
    /// Whether only the site itself can tell what is wanted.
    pub depends_on_pulls: bool,
    /// `None` if the comparison was not made.
    pub shortfall: Option<&'a Shortfall>,
    /// The site's faults with tags that the policy selects.
    pub faults: &'a [&'a TagFault],
    /// Whether `faults` could be read.
    pub are_tags_known: bool,
    /// The time.
    pub now: Timestamp,
}

/// The verdict on a site for one policy.
#[derive(Debug)]
pub struct PolicyStanding {
    /// Its row in the policy's status, without its name and region.
    pub row: PolicyAtSite,
    /// Its share in the site's sums.
    pub share: SiteReplication,
}

/// The figures of a site that would have reported any progress: only its lag has grown.
fn aged(progress: &Progress, now: Timestamp) -> PolicyAtSite {
    let report = &progress.report;
    let mut figures = PolicyAtSite { as_of: Some(report.at), current: progress.is_current, ..report.figures.clone() };
    let own = progress.is_behind().then_some(&mut figures.lag_seconds);
    for lag in figures.lagging.iter_mut().map(|it| &mut it.lag_seconds).chain(own) {
        *lag = lag.saturating_add(now.since(report.at).as_secs());
    }
    figures
}

/// The last report, plus the images that were pushed for the site since.
fn estimate(facts: &PolicyFacts<'_>, state: State) -> PolicyAtSite {
    let last = facts.known.and_then(Known::last);
    let PolicyAtSite { as_of, wanted, held, pending_bytes, lag_seconds, month_bytes, lagging, .. } =
        last.map(|it| aged(it, facts.now)).unwrap_or_default();
    let figures = PolicyAtSite {
        state,
        as_of,
        wanted,
        held,
        pending_bytes,
        lag_seconds,
        month_bytes,
        lagging,
        ..Default::default()
    };
    match facts.shortfall.filter(|_| !facts.depends_on_pulls && !last.is_some_and(Progress::is_current)) {
        None => figures,
        Some(shortfall) => PolicyAtSite {
            wanted: shortfall.wanted,
            held: held.min(shortfall.wanted - shortfall.missing),
            pending_bytes: shortfall.bytes,
            lag_seconds: shortfall.lag_seconds,
            lagging: shortfall.lagging.clone(),
            ..figures
        },
    }
}

fn figures(facts: &PolicyFacts<'_>, known: &Known<Progress>) -> PolicyAtSite {
    match (known, known.doubt()) {
        (Known::Live(progress), _) => {
            let figures = &progress.report.figures;
            let is_doubtful = !progress.is_current && matches!(figures.state, State::Complete | State::Refused);
            let state = if is_doubtful { State::CatchingUp } else { figures.state };
            PolicyAtSite { current: progress.is_current, state, as_of: None, ..figures.clone() }
        }
        (Known::Reported { value, .. }, None) => {
            let reported = aged(value, facts.now);
            let estimate = estimate(facts, State::CatchingUp);
            // Pushes that the policy does not select leave a metered site's report as it is.
            let is_unchanged = value.is_for_rule
                && (estimate.wanted, estimate.held) == (reported.wanted, reported.held)
                && !facts.shortfall.is_some_and(|it| it.has_new_tags);
            if value.is_current || is_unchanged { reported } else { estimate }
        }
        (_, Some(Reason::Offline)) => estimate(facts, State::Away),
        (_, Some(Reason::NoAnswer)) => estimate(facts, State::Silent),
        (_, Some(Reason::Metered | Reason::NotAsked | Reason::Withheld)) => estimate(facts, State::NotAsked),
        (_, Some(Reason::Unreported) | None) => estimate(facts, State::CatchingUp),
    }
}

/// The standing by the site's own progress, apart from its tags.
fn by_progress(facts: &PolicyFacts<'_>, known: &Known<Progress>, row: &PolicyAtSite) -> Standing {
    let Some(progress) = known.last().filter(|it| it.is_for_rule) else { return Standing::Unknown };
    let state = progress.report.figures.state;
    let is_outdated = !progress.is_current && known.as_of().is_some() && !facts.depends_on_pulls;
    if is_outdated && facts.shortfall.is_none() {
        Standing::Unknown
    } else if state.is_failure() || state == State::Refused {
        Standing::Failing
    } else if row.held < row.wanted || is_outdated && facts.shortfall.is_some_and(|it| it.has_new_tags) {
        Standing::Behind
    } else if state == State::CatchingUp || row.state == State::CatchingUp {
        Standing::Unknown
    } else if is_outdated && known.doubt().is_some() && !progress.names_all_stored() {
        // Only a site that reports would have told of an older image that it lacks.
        Standing::Unknown
    } else {
        Standing::Complete
    }
}

fn by_tags<'a>(faults: impl IntoIterator<Item = &'a TagFault>) -> Standing {
    let each = faults.into_iter().map(|fault| if fault.fails() { Standing::Failing } else { Standing::Behind });
    each.min().unwrap_or(Standing::None)
}

/// Decides on a site for one policy.
pub fn with_policy(facts: &PolicyFacts<'_>) -> PolicyStanding {
    let mut row = facts.known.map(|known| figures(facts, known)).unwrap_or_default();
    let own = facts.known.map_or(Standing::Unknown, |known| by_progress(facts, known, &row));
    let mut standing = own.min(by_tags(facts.faults.iter().copied()));
    row.withdrawn = facts.faults.iter().any(|it| it.standing.withdrawn.is_some());
    row.last_error = row.last_error.or_else(|| facts.faults.first().map(ToString::to_string));
    if !facts.are_tags_known {
        standing = standing.min(Standing::Unknown);
    }
    if facts.is_disabled {
        standing = Standing::None;
    } else if facts.is_left_out {
        standing = Standing::Failing;
        row.state = State::Failing;
        row.last_error = Some("it was not invited for the project".into());
    }
    row.standing = Some(standing);

    let shared = facts.shortfall.map_or((0, 0), |it| it.shared);
    let is_counted = own != Standing::Unknown;
    let last = facts.known.and_then(Known::last).filter(|it| it.is_for_rule);
    let share = SiteReplication {
        state: standing,
        wanted: last.map_or(0, |_| row.wanted),
        missing_images: is_counted.then(|| row.wanted.saturating_sub(row.held).saturating_sub(shared.0)),
        missing_bytes: is_counted.then(|| row.pending_bytes.saturating_sub(shared.1)),
        copying: last.is_some_and(|it| it.report.figures.state == State::Copying),
        withdrawn: row.withdrawn,
        as_of: last.map(|it| it.report.at),
    };
    PolicyStanding { row, share }
}

/// Sums up a site's enabled policies and all its faults with tags. Zero is a result only if every policy has a figure.
pub fn of_site(shares: &[SiteReplication], faults: &[TagFault]) -> SiteReplication {
    let total = |part: fn(&SiteReplication) -> Option<u64>| {
        let total = shares.iter().filter_map(part).fold(0, u64::saturating_add);
        (total > 0 || shares.iter().all(|it| part(it).is_some())).then_some(total)
    };
    SiteReplication {
        state: shares.iter().map(|it| it.state).fold(by_tags(faults), Ord::min),
        wanted: total(|it| Some(it.wanted)).unwrap_or(0),
        missing_images: total(|it| it.missing_images),
        missing_bytes: total(|it| it.missing_bytes),
        copying: shares.iter().any(|it| it.copying),
        withdrawn: faults.iter().any(|it| it.standing.withdrawn.is_some()),
        as_of: shares.iter().filter_map(|it| it.as_of).min(),
    }
}

/// Counts sites by their standing.
pub fn counts(standings: impl IntoIterator<Item = Standing>) -> StandingCounts {
    let mut counts = StandingCounts { state: Standing::None, ..StandingCounts::default() };
    for standing in standings {
        *match standing {
            Standing::Failing => &mut counts.failing,
            Standing::Behind => &mut counts.behind,
            Standing::Unknown => &mut counts.unknown,
            Standing::Complete => &mut counts.complete,
            Standing::None => continue,
        } += 1;
        counts.total += 1;
        counts.state = counts.state.min(standing);
    }
    counts
}
