//! The ordered log of events. It is all that the invariants see, and runs are compared by it.
//!
//! Each entry is one line of JSON. The hash covers all lines, so two runs of one seed are the same if and only if their
//! hashes are. The world owns the log, which is printed on failure and not persisted.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::network::{CopyId, Link, Loss, NodeId};

/// An event of a simulation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    /// A message was sent, as these copies.
    Sent {
        /// The link.
        link: Link,
        /// Its copies.
        copies: Vec<CopyId>,
    },
    /// A message was lost before it was sent.
    NotSent {
        /// The link.
        link: Link,
        /// The reason.
        why: Loss,
    },
    /// A copy arrived.
    Delivered {
        /// The link.
        link: Link,
        /// The copy.
        copy: CopyId,
    },
    /// A copy was lost on the way.
    Lost {
        /// The link.
        link: Link,
        /// The copy.
        copy: CopyId,
        /// The reason.
        why: Loss,
    },
    /// A link was cut.
    Cut {
        /// The link, in one direction.
        link: Link,
    },
    /// A link was joined again.
    Joined {
        /// The link, in one direction.
        link: Link,
    },
    /// A link was clogged.
    Clogged {
        /// The link, in one direction.
        link: Link,
    },
    /// A link runs again.
    Unclogged {
        /// The link, in one direction.
        link: Link,
    },
    /// A wall clock jumped.
    ClockJumped {
        /// The node that owns the clock.
        node: NodeId,
        /// Its new reading, in milliseconds since 1970.
        wall_ms: u64,
    },
    /// No more faults are injected from here on, and everything must recover.
    Healed,
    /// A node sent a request to another.
    Asked {
        /// The requesting node.
        node: NodeId,
        /// The request id. It stays the same when the request is resent.
        question: u64,
    },
    /// The response arrived.
    Answered {
        /// The requesting node.
        node: NodeId,
        /// The request id.
        question: u64,
    },
    /// A node acknowledged to its client that an object is stored.
    Acknowledged {
        /// The node.
        node: NodeId,
        /// The object's name: the hash of its bytes.
        name: String,
    },
    /// Storing an object failed.
    Refused {
        /// The node.
        node: NodeId,
        /// The object's name.
        name: String,
        /// The disk's error.
        error: String,
    },
    /// A fault was injected into a disk.
    DiskFault {
        /// The node that owns the disk.
        node: NodeId,
    },
    /// A node went down.
    Down {
        /// The node.
        node: NodeId,
        /// Whether the page cache went with it.
        power_cut: bool,
        /// The number of disk operations it reached.
        ops: usize,
    },
    /// A node came back.
    Recovered {
        /// The node.
        node: NodeId,
        /// The objects it found: name, and the hash of the bytes under it.
        found: BTreeMap<String, String>,
    },
    /// A site acknowledged a written record to its client.
    Wrote {
        /// The site.
        node: NodeId,
        /// The record.
        record: String,
    },
    /// A site rejected a client's write.
    Declined {
        /// The site.
        node: NodeId,
        /// The reason.
        why: String,
    },
    /// A site published a record of its own.
    Said {
        /// The site.
        node: NodeId,
        /// The incarnation of its counter.
        life: u64,
        /// The sequence number in it.
        seq: u64,
        /// The record.
        record: String,
    },
    /// A site began a new incarnation of its counter.
    Began {
        /// The site.
        node: NodeId,
        /// The incarnation.
        life: u64,
    },
    /// A site went down and lost what was not synced.
    Crashed {
        /// The site.
        node: NodeId,
    },
    /// A site is up again.
    Opened {
        /// The site.
        node: NodeId,
        /// Its own records that it found.
        found: Vec<String>,
    },
    /// A site was rolled back to an older state.
    SetBack {
        /// The site.
        node: NodeId,
        /// Whether its memory was rolled back too, so that it noticed nothing.
        alive: bool,
        /// Acknowledged records that no other site had on its disk.
        lost: Vec<String>,
    },
    /// A site is gone for good.
    Gone {
        /// The site.
        node: NodeId,
        /// Acknowledged records that no other site had on its disk.
        lost: Vec<String>,
    },
    /// A site joined.
    JoinedMesh {
        /// The site.
        node: NodeId,
    },
    /// A site whose clock was corrected withdrew its future-dated records and rewrote them.
    SteppedBack {
        /// The site.
        node: NodeId,
        /// The withdrawn records.
        withdrawn: Vec<String>,
        /// Their replacements, in the same order.
        written: Vec<String>,
    },
    /// The root or an authority revoked a site or part of its records. That site no longer has to converge.
    EndedSite {
        /// The revoked site.
        node: NodeId,
        /// The kind of revocation.
        how: String,
    },
    /// The root or an authority wrote a trust record that revokes no site: a suspension, the lifting of one, an
    /// endorsement, or a new grant.
    Spoke {
        /// The author.
        node: NodeId,
        /// A description of the act.
        what: String,
    },
    /// A site detected misbehaviour by a peer.
    Accused {
        /// The detecting site.
        node: NodeId,
        /// The accused peer.
        peer: NodeId,
        /// Whether that peer is meant to misbehave.
        misbehaves: bool,
        /// The reason.
        why: String,
    },
    /// A site's stored view was compared with the one computed from all its records.
    Checked {
        /// The site.
        node: NodeId,
        /// Whether they were the same.
        sound: bool,
    },
    /// The union of all sites' records, at the end.
    Union {
        /// The hash of all records.
        records: String,
        /// The hash of the live view.
        view: String,
        /// Topics with two heads.
        conflicts: Vec<String>,
    },
    /// A site's records and view, at the end.
    Shows {
        /// The site.
        node: NodeId,
        /// The number of its records.
        count: usize,
        /// The hash of all records.
        records: String,
        /// The hash of the live view.
        view: String,
        /// Topics it shows as conflicts.
        conflicts: Vec<String>,
        /// Acknowledged records that are not found here although nothing replaced them.
        unfound: Vec<String>,
        /// Whether others hold a different record, or more records, of its current incarnation.
        behind: bool,
    },
    /// The end of the run.
    Ended,
}

/// An event and its moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// Microseconds of virtual time.
    pub at_us: u64,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}

impl Entry {
    /// The line that is hashed and printed.
    #[must_use]
    pub fn line(&self) -> String {
        // Nothing in an event can fail to be written as JSON; were it so, the error text would differ from every line.
        serde_json::to_string(self).unwrap_or_else(|error| format!("{error}: {self:?}"))
    }
}

/// All events of a run.
#[derive(Clone, Debug, Default)]
pub struct EventLog {
    entries: Vec<Entry>,
    hasher: blake3::Hasher,
}

impl EventLog {
    /// Adds an event.
    pub fn push(&mut self, at: Duration, event: Event) {
        let entry = Entry { at_us: u64::try_from(at.as_micros()).unwrap_or(u64::MAX), event };
        self.hasher.update(entry.line().as_bytes()).update(b"\n");
        self.entries.push(entry);
    }

    /// The events so far.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The hash of all lines.
    #[must_use]
    pub fn hash(&self) -> String {
        self.hasher.finalize().to_hex().to_string()
    }

    /// The first place where two logs differ, if they do.
    #[must_use]
    pub fn first_difference(&self, other: &Self) -> Option<usize> {
        let same = self.entries.iter().zip(&other.entries).take_while(|(a, b)| a == b).count();
        (same < self.entries.len().max(other.entries.len())).then_some(same)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_covers_what_and_when() {
        let log = |at, event| {
            let mut log = EventLog::default();
            log.push(Duration::from_micros(at), event);
            log
        };
        let one = log(1, Event::Healed);
        assert_eq!(one.hash(), log(1, Event::Healed).hash());
        assert_ne!(one.hash(), log(2, Event::Healed).hash());
        assert_ne!(one.hash(), log(1, Event::Ended).hash());
        assert_eq!(one.first_difference(&one), None);
        assert_eq!(one.first_difference(&EventLog::default()), Some(0));
    }

    #[test]
    fn a_line_reads_well() {
        let link = Link { from: NodeId(0), to: NodeId(1) };
        let entry = Entry { at_us: 5, event: Event::Delivered { link, copy: CopyId(3) } };
        assert_eq!(entry.line(), r#"{"at_us":5,"event":"delivered","link":{"from":0,"to":1},"copy":3}"#);
    }
}
