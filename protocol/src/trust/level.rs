//! The level of the mesh, which limits the record formats that may be written so that all sites compute one view.
//!
//! Every site states the level it reads. Until its first start, the level recorded at its join applies. The level of
//! the mesh is the lowest among the admitted sites, so it rises when the last site is upgraded. It is never below
//! [`FormatLevel::FLOOR`]: a site that last stated less is named, and holds nothing back. An authority pins the floor,
//! and each higher level once a site has written a record of it. The mesh then no longer falls below that level, and
//! older versions cannot join.
//!
//! The level limits what sites write and is not an input of the view. A site that lies about its level can delay new
//! features, and is named as the cause, but it cannot change the meaning of a record.

use std::collections::BTreeMap;

use super::{LevelStatement, MeshTrust};
use crate::identity::NodeKey;
use crate::record::Record;
use crate::record::value::Rules;
use crate::record::{FormatLevel, RecordId, RecordKind, ValueLayout};

/// Most sites that a refusal names.
const NAMED: usize = 10;

/// The default for a node that has made no statement.
const UNSTATED: LevelStatement = LevelStatement { serial: 0, reads: FormatLevel::FIRST, wrote: FormatLevel::FIRST };

/// A refusal caused by sites that run different versions.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelRefusal {
    /// Other sites could not read the record.
    #[error(
        "this {kind} needs a newer version than these sites have reported: {}. Start them once, or upgrade them",
        first_names(.sites)
    )]
    HeldBack {
        /// The kind of the record.
        kind: RecordKind,
        /// The level it needs.
        needed: FormatLevel,
        /// The sites below that level.
        sites: Vec<String>,
    },
    /// This site's previous version could not read the record.
    #[error("this {0} needs the version that is on trial at this site: repeat the change once that is confirmed")]
    OnTrial(RecordKind),
    /// This site can't edit a value without damaging it.
    #[error(
        "this {0} has settings from a newer version of Portolan: upgrade this site, or make the change at a newer one"
    )]
    NewerValue(RecordKind),
    /// This site was downgraded below what the mesh has written.
    #[error("this mesh has records of level {0}, and this version reads up to level {own}: use a newer Portolan", own = FormatLevel::CURRENT)]
    TooOld(FormatLevel),
}

fn first_names(sites: &[String]) -> String {
    let (first, more) = sites.split_at(sites.len().min(NAMED));
    if more.is_empty() { first.join(", ") } else { format!("{} and {} more", first.join(", "), more.len()) }
}

/// The levels of all sites, as seen by one node that runs this version.
#[derive(Clone, Copy, Debug)]
pub struct LevelSurvey<'a> {
    trust: &'a MeshTrust,
    me: NodeKey,
    /// The highest level that this node states and writes.
    pub(super) limit: FormatLevel,
}

/// The number of nodes at each level, so that no write walks all sites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LevelCounts {
    /// The members, by the level that they read.
    reads: BTreeMap<FormatLevel, isize>,
    /// The nodes that are not compromised, by the level that they have written.
    wrote: BTreeMap<FormatLevel, isize>,
}

impl MeshTrust {
    /// Adds a node to the [`LevelCounts`], or with -1 takes it out.
    pub(super) fn count_levels(&mut self, node: &NodeKey, change: isize) {
        let survey = self.levels(*node);
        let wrote = (self.nodes.contains_key(node) && !self.is_compromised(node)).then(|| survey.stated(node).wrote);
        let reads = survey.counted_as();
        for (counts, level) in [(&mut self.level_counts.reads, reads), (&mut self.level_counts.wrote, wrote)] {
            let Some(level) = level else { continue };
            let count = counts.remove(&level).unwrap_or(0) + change;
            counts.extend((count > 0).then_some((level, count)));
        }
    }

    /// Adds a statement. Only an authority speaks for a newcomer.
    pub(super) fn record_statement(&mut self, record: &Record, statement: LevelStatement) {
        let author = record.author();
        match statement.newcomer(record) {
            Some(node) if self.may_admit(&author) => {
                let recorded = self.join_levels.get_or_insert(node, Vec::with_capacity(1));
                if let Err(at) = recorded.binary_search(&(author, statement.reads)) {
                    recorded.insert(at, (author, statement.reads));
                }
            }
            Some(_) => {}
            None => {
                let latest = self.statements.get_or_insert(author, statement);
                *latest = statement.max(*latest);
            }
        }
    }

    /// The levels of all sites, as seen by the node `me`.
    #[must_use]
    pub const fn levels(&self, me: NodeKey) -> LevelSurvey<'_> {
        LevelSurvey { trust: self, me, limit: FormatLevel::CURRENT }
    }
}

impl LevelSurvey<'_> {
    /// The survey of a node that may go back to a version which reads only up to `limit`.
    #[must_use]
    pub fn up_to(self, limit: FormatLevel) -> Self {
        Self { limit: self.limit.min(limit), ..self }
    }

    fn stated(&self, node: &NodeKey) -> LevelStatement {
        self.trust.statements.get(node).copied().unwrap_or(UNSTATED)
    }

    /// The level that a node reads: by its own statement, or else as recorded at its join.
    fn reads(&self, node: &NodeKey) -> FormatLevel {
        let at_join = || {
            let recorded = self.trust.join_levels.get(node)?.iter();
            recorded.filter(|(by, _)| !self.trust.is_compromised(by)).map(|(.., level)| *level).min()
        };
        self.trust.statements.get(node).map(|own| own.reads).or_else(at_join).unwrap_or(UNSTATED.reads)
    }

    /// Returns the other admitted sites, each with the level it reads. An expired grant can be renewed, so its site
    /// counts.
    fn others(&self) -> impl Iterator<Item = (&str, FormatLevel)> {
        self.trust.nodes().filter(|node| *node != self.me).filter_map(|node| {
            let grant = self.trust.grant(&self.trust.lasting(&node)?)?;
            Some((grant.site.as_str(), self.reads(&node)))
        })
    }

    /// The level at which this node is among the members.
    fn counted_as(&self) -> Option<FormatLevel> {
        self.trust.sound_grants(&self.me).next().map(|_| self.reads(&self.me))
    }

    /// The distinct levels of [`LevelSurvey::others`].
    fn levels_of_others(&self) -> impl Iterator<Item = FormatLevel> {
        let (own, counts) = (self.counted_as(), self.trust.level_counts.reads.iter());
        counts.filter(move |(level, count)| **count > 1 || Some(**level) != own).map(|(level, _)| *level)
    }

    /// Whether the mesh has members beside this node.
    #[must_use]
    pub fn has_others(&self) -> bool {
        self.levels_of_others().next().is_some()
    }

    /// The level of the mesh.
    #[must_use]
    pub fn level(&self) -> FormatLevel {
        self.levels_of_others().fold(self.limit, Ord::min).max(self.pinned_or_floor())
    }

    fn pinned_or_floor(&self) -> FormatLevel {
        self.trust.pinned.max(FormatLevel::FLOOR)
    }

    /// The highest level that any site has written, and at least the floor. A site's claim counts only up to the level of the mesh.
    fn written(&self) -> FormatLevel {
        self.trust.level_counts.wrote.keys().copied().fold(self.pinned_or_floor(), Ord::max).min(self.level())
    }

    /// The level that a new site must read to be admitted by this node.
    #[must_use]
    pub fn required(&self) -> FormatLevel {
        self.written().min(FormatLevel::CURRENT)
    }

    /// The names of the other sites that do not read a level, sorted.
    fn others_below(&self, level: FormatLevel) -> Vec<String> {
        if self.levels_of_others().all(|reads| reads >= level) {
            return Vec::new();
        }
        let mut sites: Vec<_> =
            self.others().filter(|(_, reads)| *reads < level).map(|(site, _)| site.to_owned()).collect();
        sites.sort_unstable();
        sites
    }

    /// The names of the sites that read less than this one does, then this site's name if another site reads more.
    #[must_use]
    pub fn held_back_by(&self) -> Vec<String> {
        let own = self.trust.lasting(&self.me).and_then(|grant| self.trust.grant(&grant));
        let own = own.filter(|_| self.levels_of_others().any(|reads| reads > FormatLevel::CURRENT));
        self.others_below(FormatLevel::CURRENT).into_iter().chain(own.map(|grant| grant.site.clone())).collect()
    }

    /// Checks that this version may run on the node's data. Only a level that the node itself stated stops it, so no
    /// other site can keep it from starting.
    ///
    /// # Errors
    /// [`LevelRefusal::TooOld`].
    pub fn check_start(&self) -> Result<(), LevelRefusal> {
        let own = self.stated(&self.me);
        let needed = self.trust.pinned.min(own.reads).max(own.wrote);
        if needed > FormatLevel::CURRENT { Err(LevelRefusal::TooOld(needed)) } else { Ok(()) }
    }

    /// Checks that the mesh can read a record that this node is about to write under `grant`. Returns the records to
    /// write before it, as [`LevelSurvey::due`] does.
    ///
    /// # Errors
    /// [`LevelRefusal::HeldBack`].
    pub fn check_write(
        &self,
        grant: &RecordId,
        kind: RecordKind,
        value: Option<&[u8]>,
    ) -> Result<Vec<(RecordKind, Vec<u8>)>, LevelRefusal> {
        self.check_level(grant, kind, kind.level_of(value))
    }

    /// The same for a record that needs this level.
    pub(super) fn check_level(
        &self,
        grant: &RecordId,
        kind: RecordKind,
        needed: FormatLevel,
    ) -> Result<Vec<(RecordKind, Vec<u8>)>, LevelRefusal> {
        match needed {
            FormatLevel::FIRST => Ok(Vec::new()),
            needed if needed <= self.level() => Ok(self.due_after(grant, needed)),
            needed if needed > self.limit => Err(LevelRefusal::OnTrial(kind)),
            needed => Err(LevelRefusal::HeldBack { kind, needed, sites: self.others_below(needed) }),
        }
    }

    /// Returns the records this node should write now under `grant`, in the trust scope and under its own key: its
    /// statement if that is out of date, and a pin if it is an authority. A lone node writes none.
    #[must_use]
    pub fn due(&self, grant: &RecordId) -> Vec<(RecordKind, Vec<u8>)> {
        if self.has_others() { self.due_after(grant, FormatLevel::FIRST) } else { Vec::new() }
    }

    fn due_after(&self, grant: &RecordId, wrote: FormatLevel) -> Vec<(RecordKind, Vec<u8>)> {
        let mut due = Vec::new();
        if !self.trust.sound_grants(&self.me).any(|sound| sound == *grant) {
            return due;
        }
        let before = self.stated(&self.me);
        let now = LevelStatement { reads: self.limit, wrote: before.wrote.max(wrote), ..before };
        if let Some(serial) = before.serial.checked_add(1).filter(|_| now != before) {
            due.push((RecordKind::LEVEL, LevelStatement { serial, ..now }.to_bytes()));
        }
        let written = self.written().max(wrote);
        if written > self.trust.pinned && self.trust.issues_everywhere(grant) && !self.trust.is_suspended(&self.me) {
            due.push((RecordKind::RULES, Rules { version: written.0 }.to_bytes()));
        }
        due
    }
}
