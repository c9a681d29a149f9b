//! Draws the events of one schedule and carries them out.

use std::fmt::Display;

use protocol::identity::NodeSecret;
use protocol::ledger::Identity;
use protocol::record::value::{ManifestValue, ProjectSettings, TagMode, TagValue};
use protocol::record::{
    FormatLevel, GrantAction, HybridTime, Incarnation, Position, RecordDraft, RecordId, StoredRecord, ValueLayout as _,
};
use protocol::trust::{Grant, Handshake, IdBlock, RightExtent};
use protocol::view::Topic;
use protocol::{ContentRoot, Digest, MediaType, Tag, Timestamp};

use super::journal::{Journal, Write};
use super::site::{Project, Site};
use super::verdicts::Verdicts;
use super::{DAY, HOUR, MINUTE, MishapCounts, MishapDefect, MishapViolation, refused};
use crate::Rng;

/// The authorities come first, and the site that is stolen last.
const SITES: [&str; 5] = ["north", "south", "shop", "van", "box"];
const AUTHORITIES: usize = 2;
const STOLEN: usize = 4;
const TAGS: [&str; 2] = ["latest", "stable"];
const STEPS: u64 = 90;
const START: u64 = 1_795_000_000_000;
/// The greatest lasting error of a clock.
const MOST_SKEW: u64 = 5 * DAY;

type Step = Result<(), MishapViolation>;

pub(super) struct Schedule {
    rng: Rng,
    defect: Option<MishapDefect>,
    /// The true time.
    now: u64,
    sites: Vec<Site>,
    projects: Vec<Project>,
    stolen_at: Option<u64>,
    journal: Journal,
    verdicts: Verdicts,
    pub(super) log: Vec<String>,
    pub(super) counts: MishapCounts,
}

impl Schedule {
    pub(super) fn new(seed: u64, defect: Option<MishapDefect>) -> Self {
        Self {
            rng: Rng::from_seed(seed),
            defect,
            now: START,
            sites: Vec::new(),
            projects: Vec::new(),
            stolen_at: None,
            journal: Journal::default(),
            verdicts: Verdicts::default(),
            log: Vec::new(),
            counts: MishapCounts::new(),
        }
    }

    pub(super) fn run(&mut self) -> Step {
        self.found()?;
        let theft = STEPS / 6 + self.rng.below(STEPS / 3);
        let noticed = theft + self.rng.below(STEPS / 3);
        for step in 0..STEPS {
            self.now += 1 + self.rng.below(5 * MINUTE);
            if step == theft {
                self.stolen_at = Some(self.now);
                self.note(STOLEN, "theft", "");
            }
            // The stolen site is twice as busy as the others.
            let (at, authority) = (self.rng.index(SITES.len() + 1).min(STOLEN), self.rng.index(AUTHORITIES));
            match self.rng.below(100) {
                0..20 => self.push(at)?,
                20..32 => self.delete(at)?,
                32..34 => self.change_projects(authority)?,
                34..38 => self.partition(at),
                38..41 => self.set_clock(at),
                41 => self.glitch(at)?,
                42 => self.restart(at)?,
                43..47 if self.sites[at].is_old() => self.restart(at)?,
                47..53 => {
                    let most = self.pick(&[HOUR, 3 * DAY, 40 * DAY]);
                    let time = self.rng.below(most);
                    self.pass(time)?;
                }
                53..62 if step >= noticed => self.revoke(authority)?,
                _ => {
                    let other = (at + 1 + self.rng.index(SITES.len() - 1)) % SITES.len();
                    let breaks = self.rng.chance(0.25);
                    self.meet(at, other, breaks)?;
                }
            }
        }
        self.finish()
    }

    fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        among[self.rng.index(among.len())].clone()
    }

    fn note(&mut self, at: usize, event: &'static str, details: impl Display) {
        *self.counts.entry(event).or_default() += 1;
        let (line, minute) = (self.log.len(), (self.now - START) / MINUTE);
        self.log.push(format!("{line:3} minute {minute:6} {}: {event} {details}", SITES[at]));
    }

    fn secret(&mut self) -> NodeSecret {
        let mut seed = [0; 32];
        self.rng.fill(&mut seed);
        NodeSecret::from_seed(seed)
    }

    fn found(&mut self) -> Step {
        let (root, now, share_of_old) = (self.secret(), Timestamp(self.now - HOUR), self.pick(&[0.0, 0.3, 0.7]));
        for (at, name) in SITES.into_iter().enumerate() {
            let (secret, is_old, is_authority) = (self.secret(), self.rng.chance(share_of_old), at < AUTHORITIES);
            let (over, ids) = ([RightExtent::Everything], IdBlock::default());
            let mut grant = Grant::of_invited(secret.key(), name.into(), [].into(), &over, is_authority, ids, now);
            if !is_authority && !is_old && self.rng.chance(0.5) {
                grant.rights.retain(|right| right.action != GrantAction::Delete);
            }
            let (id, by_root) = if is_authority {
                let held = grant.by_root(&root, Incarnation(self.rng.next_u64()), now, Vec::new()).map_err(refused)?;
                (held.record.id(), vec![held])
            } else {
                (self.sites[0].ledger.grant(&grant, "admin", now).map_err(refused)?, Vec::new())
            };
            let reads = if is_old { FormatLevel::FIRST } else { FormatLevel::CURRENT };
            self.sites.push(Site::new(name, Identity { secret, root: root.key(), grant: id }, reads, self.now));
            self.sites[0].receive(by_root, self.now);
            self.note(at, "join", format_args!("at level {} with {} rights", reads.0, grant.rights.len()));
        }
        self.create_project(0, TagMode::Converge)?;
        for at in 1..SITES.len() {
            let news = self.sites[0].news_for(&self.sites[at]);
            self.sites[at].receive(news, self.now);
        }
        self.pass(HOUR)?;
        (1..SITES.len()).try_for_each(|at| self.meet(0, at, false))
    }

    fn create_project(&mut self, at: usize, mode: TagMode) -> Step {
        let (name, clock) = (format!("p{}", self.projects.len()), self.sites[at].clock(self.now));
        self.note(at, "project created", format_args!("{name} {mode:?}"));
        let epoch = u32::from(mode != TagMode::Converge);
        let settings = ProjectSettings { mode, epoch, ..ProjectSettings::new(clock, true, false) };
        let ledger = &mut self.sites[at].ledger;
        let scope = ledger.create_project(&name.parse().map_err(refused)?, [0; 16], settings, "admin", clock);
        self.projects.push((scope.map_err(refused)?, format!("{name}/app").parse().map_err(refused)?));
        Ok(())
    }

    fn change_projects(&mut self, at: usize) -> Step {
        let (site, now) = (&mut self.sites[at], self.now);
        let (clock, view) = (site.clock(now), site.ledger.view());
        if let Some((scope, name)) = self.projects.iter().find(|(scope, _)| view.facts(scope).is_closed()).cloned() {
            // The record that created the project may still be on its way.
            if site.ledger.reopen_project(scope, "admin", clock).is_ok() {
                self.journal.closings.retain(|(closed, id)| *closed != scope || !site.has(id));
                self.note(at, "project restored", name);
            }
        } else if self.projects.len() < 2 || self.rng.chance(0.3) {
            let mode = if self.rng.chance(0.3) { TagMode::Home(self.pick(&SITES).into()) } else { TagMode::Converge };
            self.create_project(at, mode)?;
        } else if let Some(((scope, name), _)) = self.writable(at) {
            let id = self.sites[at].ledger.close_project(scope, "admin", clock).map_err(refused)?;
            self.journal.closings.push((scope, id));
            self.note(at, "project deleted", name);
        }
        self.settle(at)
    }

    /// One of the projects in which a site can tag, with the value that deletes a tag there.
    fn writable(&mut self, at: usize) -> Option<(Project, TagValue)> {
        let ledger = &self.sites[at].ledger;
        let open = self.projects.iter().filter(|(scope, _)| ledger.view().facts(scope).is_open());
        let with_value = |project: &Project| match ledger.view().tag_mode(ledger.set(), &project.0)? {
            (TagMode::Home(home), _) if home != SITES[at] => None,
            (mode, epoch) => Some((project.clone(), TagValue::new(None, epoch, mode != TagMode::Converge))),
        };
        let writable: Vec<_> = open.filter_map(with_value).collect();
        writable.get(self.rng.index(writable.len())).cloned()
    }

    /// Pushes one of a few images, so that some are pushed again after or during their delete.
    fn push(&mut self, at: usize) -> Step {
        let Some(((scope, repository), untagged)) = self.writable(at) else { return Ok(()) };
        let digest = Digest::sha256(&self.rng.below(12).to_le_bytes());
        let tag: Tag = self.pick(&TAGS).parse().map_err(refused)?;
        let manifest = ManifestValue {
            media_type: MediaType::from_header("application/vnd.oci.image.manifest.v1+json").map_err(refused)?,
            size: 500,
            root: ContentRoot([0; 32]),
            children: Vec::new(),
            subject: None,
            blobs: Vec::new(),
            withdrawn: false,
            source_pushed: None,
        };
        let tagged = TagValue { digest: Some(digest), ..untagged };
        self.write(at, Topic::manifest(scope, &repository, &digest), Some(manifest.to_bytes()), false)?;
        self.write(at, Topic::tag(scope, &repository, &tag), Some(tagged.to_bytes()), false)?;
        self.sites[at].store(scope, digest);
        self.settle(at)
    }

    /// Deletes the tags of an image, and mostly the image too.
    fn delete(&mut self, at: usize) -> Step {
        let Some((project, untagged)) = self.writable(at) else { return Ok(()) };
        let alive = self.sites[at].alive(&project);
        let Some(digest) = alive.iter().nth(self.rng.index(alive.len())) else { return Ok(()) };
        let (scope, repository) = project;
        for tag in TAGS {
            let tag: Tag = tag.parse().map_err(refused)?;
            if self.sites[at].ledger.tagged(scope, &repository, &tag) == Some(*digest) {
                self.write(at, Topic::tag(scope, &repository, &tag), Some(untagged.to_bytes()), true)?;
            }
        }
        if self.rng.chance(0.8) {
            self.write(at, Topic::manifest(scope, &repository, digest), None, true)?;
        }
        self.settle(at)
    }

    fn write(&mut self, at: usize, topic: Topic, value: Option<Vec<u8>>, deletes: bool) -> Step {
        let past = self.journal.past(&self.sites[at], &topic);
        let id = match (&value, self.defect) {
            (None, Some(MishapDefect::DeletesBlindly)) => Some(self.delete_blindly(at, topic.clone())?),
            _ => self.sites[at].write(&topic, value, self.now)?,
        };
        let tag = topic.key.as_tag().map(|(repository, tag)| format!("{repository}:{tag}"));
        let manifest = || topic.key.as_manifest().map(|(repository, digest)| format!("{repository}@{digest}"));
        let (name, line) = (tag.or_else(manifest).unwrap_or_default(), self.log.len());
        match id {
            Some(id) => {
                self.note(at, if deletes { "delete" } else { "write" }, format_args!("{name:.20}"));
                let Site { name: author, ledger, identity, .. } = &self.sites[at];
                let may_delete = ledger.trust().allows(&identity.grant, GrantAction::Delete, &topic.scope, None);
                self.journal
                    .add(topic, Write { id, line, deletes, author, may_delete, is_suspect: at == STOLEN, past });
            }
            None if deletes => self.note(at, "delete refused", format_args!("{name:.20}")),
            None => return Err(refused(name)),
        }
        Ok(())
    }

    /// See [`MishapDefect::DeletesBlindly`].
    fn delete_blindly(&mut self, at: usize, Topic { scope, kind, key }: Topic) -> Result<RecordId, MishapViolation> {
        let site = &mut self.sites[at];
        let (time, grant) = (HybridTime::at(Timestamp(START)), site.identity.grant);
        let position = Position { incarnation: Incarnation(self.now), seq: 1 };
        let draft = RecordDraft { scope, time, kind, key, value: None, position, grant, actor: "ci", prev: Vec::new() };
        let record = draft.sign(&site.identity.secret).map_err(refused)?;
        site.receive(vec![StoredRecord { record: record.clone(), value: None }], self.now);
        Ok(record.id())
    }

    /// Revokes the stolen site: without a time, with the right one, with one in 1970, or with a guess.
    fn revoke(&mut self, at: usize) -> Step {
        if self.sites[at].is_old() {
            return self.restart(at);
        }
        let guess = START + self.rng.below(self.now - START);
        let since = self.pick(&[None, None, self.stolen_at, self.stolen_at, Some(START / 1000), Some(guess)]);
        let node = self.sites[STOLEN].ledger.key();
        let [kind, level] =
            self.verdicts.revoke(&mut self.sites[at], node, since.map(Timestamp), self.now, self.defect)?;
        self.note(at, kind, format_args!("since minute {:?}", since.map(|time| time.saturating_sub(START) / MINUTE)));
        self.note(at, level, "");
        if self.stolen_at.is_some_and(|theft| self.now - theft > 7 * DAY) {
            self.note(at, "verdict over a week late", "");
        }
        self.settle(at)
    }

    fn partition(&mut self, at: usize) {
        let sides = self.pick(&[1, 1, 2, 3]);
        self.sites.iter_mut().for_each(|site| site.side = self.rng.below(sides));
        let drawn: Vec<u64> = self.sites.iter().map(|site| site.side).collect();
        self.note(at, if sides > 1 { "partition" } else { "partition healed" }, format_args!("{drawn:?}"));
    }

    fn set_clock(&mut self, at: usize) {
        let most = if self.sites[at].skew == 0 { self.pick(&[10 * MINUTE, 12 * HOUR, MOST_SKEW]) } else { 0 };
        let skew = self.rng.below(2 * most).cast_signed() - most.cast_signed();
        self.sites[at].skew = skew;
        self.note(at, if skew == 0 { "clock corrected" } else { "clock wrong" }, skew / MINUTE.cast_signed());
    }

    /// Garbage is collected every hour, while the clock is a year ahead for five hours.
    fn glitch(&mut self, at: usize) -> Step {
        self.note(at, "clock a year ahead for hours", "");
        for _ in 0..5 {
            self.collect(at, 365 * DAY)?;
            self.now += HOUR;
        }
        self.collect(at, 0)
    }

    /// Restarts a site with the present version.
    fn restart(&mut self, at: usize) -> Step {
        self.note(at, if self.sites[at].is_old() { "upgrade" } else { "restart" }, "");
        self.sites[at].restart(FormatLevel::CURRENT, self.now);
        self.settle(at)
    }

    fn pass(&mut self, time: u64) -> Step {
        self.now += time;
        for at in 0..SITES.len() {
            self.sites[at].receive(Vec::new(), self.now);
            self.settle(at)?;
            self.collect(at, 0)?;
        }
        Ok(())
    }

    fn collect(&mut self, at: usize, glitch: u64) -> Step {
        for end in self.sites[at].collect(self.now, glitch, self.defect)? {
            self.note(at, end, "");
        }
        Ok(())
    }

    /// Runs a site's follow-up work after its records changed.
    fn settle(&mut self, at: usize) -> Step {
        if !self.sites[at].has_changed() {
            return Ok(());
        }
        let restored: u64 = self.projects.iter().map(|project| self.sites[at].settle(project, self.now)).sum();
        (0..restored).for_each(|_| self.note(at, "image back from its hold", ""));
        self.sites[at].keep_up(self.now)
    }

    /// Two sites exchange records if they can. A link that `breaks` delivers only some.
    fn meet(&mut self, one: usize, other: usize, breaks: bool) -> Step {
        let admits = |(host, guest): (usize, usize)| {
            let (host, guest) = (&self.sites[host], &self.sites[guest]);
            let handshake = host.ledger.trust().handshake(&guest.ledger.key(), host.clock(self.now), false);
            host.side == guest.side && handshake != Handshake::Refused
        };
        // The stolen site receives first: a peer that learns of a verdict meanwhile would close the link.
        let ways = [(one.min(other), one.max(other)), (one.max(other), one.min(other))];
        if !ways.into_iter().all(admits) {
            return Ok(());
        }
        self.note(one, if breaks { "exchange broken off" } else { "exchange" }, SITES[other]);
        for (from, to) in ways {
            let mut news = self.sites[from].news_for(&self.sites[to]);
            self.rng.shuffle(&mut news);
            if breaks {
                news.truncate(self.rng.index(news.len()));
            }
            self.sites[to].receive(news, self.now);
            self.settle(to)?;
        }
        // The stolen site does not hold the level back.
        if one.max(other) < STOLEN && self.sites[one].ids().eq(self.sites[other].ids()) {
            self.compare(one, other)?;
        }
        Ok(())
    }

    fn compare(&mut self, one: usize, other: usize) -> Step {
        let (one, other) = (&self.sites[one], &self.sites[other]);
        let event = if one.reads == other.reads { "views compared" } else { "views compared across versions" };
        *self.counts.entry(event).or_default() += 1;
        if one.ledger.view().kept() != other.ledger.view().kept() || one.ledger.trust() != other.ledger.trust() {
            return Err(MishapViolation::ViewsDiffer(format!("{} and {}", one.name, other.name)));
        }
        Ok(())
    }

    /// Repairs clocks and links, lets the honest sites agree, and checks what they show.
    fn finish(&mut self) -> Step {
        self.sites.iter_mut().for_each(|site| (site.skew, site.side) = (0, 0));
        self.pass(MOST_SKEW)?;
        // A round can cause receipts and pins, which need another.
        for _ in 0..8 {
            self.pass(HOUR)?;
            (1..STOLEN).try_for_each(|at| self.meet(0, at, false))?;
            if self.sites[1..STOLEN].iter().all(|site| site.ids().eq(self.sites[0].ids())) {
                return self.check();
            }
        }
        Err(MishapViolation::ViewsDiffer("the sites never hold the same records".into()))
    }

    fn check(&mut self) -> Step {
        (1..STOLEN).try_for_each(|at| self.compare(0, at))?;
        let site = &self.sites[0];
        if !site.ledger.is_view_sound() {
            return Err(MishapViolation::ViewsDiffer("a new site would compute another view".into()));
        }
        self.projects.iter().try_for_each(|(scope, _)| self.journal.check_project(site, *scope))?;
        self.journal.check(site, &self.verdicts, &mut self.counts)
    }
}
