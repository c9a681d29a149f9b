//! User operations at a site, and their acknowledgement.

use std::time::Duration;

use protocol::ledger::Say;
use protocol::record::governed::Member;
use protocol::record::value::{ManifestValue, ProjectSettings, TagMode};
use protocol::record::{RecordId, RecordKey, RecordKind, RecordLookup, ScopeId};
use protocol::view::{Topic, ViewStore};
use protocol::{ContentRoot, Digest, MediaType, ProjectName, RepositoryName, Tag};

use super::shown::short;
use super::site::{Role, Site, Timer};
use crate::event_log::Event;
use crate::machine::Effect;

/// A kind no version knows yet.
const UNKNOWN: RecordKind = RecordKind(900);

/// The result of an operation: the records to acknowledge.
type Done = Result<Vec<RecordId>, Box<dyn std::error::Error>>;

impl Site {
    /// Performs a user operation.
    pub(super) fn act(&mut self) -> Vec<Effect> {
        let mut effects = self.begin_if_behind();
        if let Some(twin) = &mut self.twin {
            std::mem::swap(&mut self.sim.ledger, twin);
            self.snapshot = None;
        }
        let next = self.sim.ledger.next();
        let done = self.choose();
        self.came(&self.written_since(next));
        self.sim.flush();
        match done {
            Ok(records) if !self.full => {
                let number = self.next_pending;
                self.next_pending += 1;
                self.pending.insert(number, records);
                let after = self.rng.up_to(Duration::from_millis(self.founding.plan.ack_ms));
                effects.push(self.wake_in(after, Timer::Acknowledge, number));
            }
            Ok(_) => effects.extend(self.fail_for_room()),
            Err(why) => effects.push(Effect::Log(Event::Declined { node: self.founding.id, why: why.to_string() })),
        }
        effects
    }

    /// Syncs a pending write and acknowledges it.
    pub(super) fn acknowledge(&mut self, number: u64) -> Vec<Effect> {
        let Some(records) = self.pending.remove(&number) else { return Vec::new() };
        if self.founding.plan.safeguards.sync_before_ack {
            if self.full {
                return self.fail_for_room();
            }
            self.sim.disk.sync();
        }
        if self.founding.role != Role::Honest {
            return Vec::new();
        }
        let held = records.into_iter().filter(|id| self.sim.ledger.set().get(id).is_some());
        let held: Vec<RecordId> = held.collect();
        self.acked.extend(&held);
        held.iter().map(|id| Effect::Log(Event::Wrote { node: self.founding.id, record: short(id) })).collect()
    }

    /// Takes the site down because its disk is full, so its state in memory can't be trusted.
    fn fail_for_room(&mut self) -> Vec<Effect> {
        self.sim.disk.lose_unsynced();
        let mut effects =
            vec![Effect::Log(Event::Declined { node: self.founding.id, why: "the disk is full".to_owned() })];
        effects.extend(self.go_down());
        effects
    }

    fn choose(&mut self) -> Done {
        let all: Vec<ScopeId> = self.sim.ledger.set().scopes().collect();
        let open: Vec<ScopeId> =
            all.iter().copied().filter(|scope| self.sim.ledger.view().facts(scope).is_open()).collect();
        let what = self.rng.below(100);
        if what >= 94 {
            return self.reopen(&all);
        }
        let creates = self.rng.chance(if open.is_empty() { 0.2 } else { 0.02 });
        let Some(&scope) = open.get(self.rng.index(open.len())).filter(|_| !creates) else {
            return if creates { self.create() } else { Err("there is no project yet".into()) };
        };
        let name = self.sim.ledger.view().facts(&scope).name.ok_or("a project without a name")?;
        let repository: RepositoryName = format!("{name}/web").parse()?;
        let tag: Tag = format!("v{}", self.rng.below(4)).parse()?;
        match what {
            0..50 => self.push(scope, &repository, &tag),
            50..58 => self.untag(scope, &repository, &tag),
            58..63 => self.delete(scope, &repository, &tag),
            63..70 => self.undelete(scope, &repository, &tag),
            70..78 => self.change_member(scope),
            78..81 => self.change_mode(scope),
            81..83 => self.close(scope),
            83..90 => self.resolve(scope),
            _ => self.say_something_new(scope),
        }
    }

    fn create(&mut self) -> Done {
        let number = self.rng.below(self.founding.plan.projects.into());
        let name: ProjectName = format!("p{number}").parse()?;
        let mut nonce = [0; 16];
        self.rng.fill(&mut nonce);
        let now = self.now();
        let settings = ProjectSettings::new(now, true, false);
        let key = self.key();
        let place = self.sim.ledger.next();
        self.sim.ledger.create_project(&name, nonce, settings, "admin", now)?;
        Ok(self.sim.ledger.set().at(&key, place))
    }

    fn push(&mut self, scope: ScopeId, repository: &RepositoryName, tag: &Tag) -> Done {
        let digest = Digest::sha256(&self.rng.next_u64().to_le_bytes());
        let media_type: MediaType = "application/vnd.oci.image.manifest.v1+json".parse()?;
        let root = ContentRoot([7; 32]);
        let pushed = ManifestValue {
            withdrawn: false,
            source_pushed: None,
            media_type,
            size: 100,
            root,
            children: Vec::new(),
            subject: None,
            blobs: Vec::new(),
        };
        let now = self.now();
        let pushed = self.sim.ledger.push(scope, repository, &digest, &pushed, "ci", now)?;
        let tagged = self.sim.ledger.tag(scope, repository, tag, Some(digest), "ci", now);
        // If only another site may write the tag, the manifest is still pushed.
        Ok([Some(pushed), tagged.ok()].into_iter().flatten().collect())
    }

    fn untag(&mut self, scope: ScopeId, repository: &RepositoryName, tag: &Tag) -> Done {
        self.sim.ledger.tagged(scope, repository, tag).ok_or("there is no such tag")?;
        Ok(vec![self.sim.ledger.tag(scope, repository, tag, None, "ci", self.now())?])
    }

    fn delete(&mut self, scope: ScopeId, repository: &RepositoryName, tag: &Tag) -> Done {
        let digest = self.sim.ledger.tagged(scope, repository, tag).ok_or("there is no such tag")?;
        let (now, from) = (self.now(), self.sim.ledger.next());
        self.sim.ledger.delete_manifest(scope, repository, &digest, "ci", now)?;
        Ok(self.written_since(from))
    }

    fn undelete(&mut self, scope: ScopeId, repository: &RepositoryName, tag: &Tag) -> Done {
        let topic = Topic { scope, kind: RecordKind::TAG, key: RecordKey::tag(repository, tag) };
        Ok(vec![self.sim.ledger.undelete(&topic, "ci", self.now())?])
    }

    fn change_member(&mut self, scope: ScopeId) -> Done {
        let who = ["ann", "ben"][self.rng.index(2)];
        let role = [None, Some(3), Some(2)][self.rng.index(3)];
        let member = role.map(|role| Member { roles: [role].into(), ..Member::default() });
        Ok(vec![self.sim.ledger.set_member(scope, who, member.as_ref(), "admin", self.now())?])
    }

    fn change_mode(&mut self, scope: ScopeId) -> Done {
        let home = format!("site-{}", self.rng.index(self.founding.keys.len()));
        let mode = if self.rng.chance(0.5) { TagMode::Converge } else { TagMode::Home(home) };
        Ok(vec![self.sim.ledger.set_mode(scope, mode, "admin", self.now())?])
    }

    fn close(&mut self, scope: ScopeId) -> Done {
        Ok(vec![self.sim.ledger.close_project(scope, "admin", self.now())?])
    }

    fn reopen(&mut self, all: &[ScopeId]) -> Done {
        let closed: Vec<ScopeId> =
            all.iter().copied().filter(|scope| self.sim.ledger.view().facts(scope).is_closed()).collect();
        let scope = *closed.get(self.rng.index(closed.len())).ok_or("no project is closed")?;
        let (now, from) = (self.now(), self.sim.ledger.next());
        self.sim.ledger.reopen_project(scope, "admin", now)?;
        Ok(self.written_since(from))
    }

    fn resolve(&mut self, scope: ScopeId) -> Done {
        let topics = self.sim.ledger.view().kept().topics(&scope, RecordKind::TAG, &[]);
        let conflict = topics.into_iter().find(|(_, view)| view.is_conflict()).ok_or("nothing is in conflict")?;
        let live = conflict.1.live.ok_or("nothing is in conflict")?;
        Ok(vec![self.sim.ledger.resolve(&live, "ci", self.now())?])
    }

    /// Writes a record of an unknown kind, as a later version would. It is not acknowledged.
    fn say_something_new(&mut self, scope: ScopeId) -> Done {
        let mut key = [0; 32];
        self.rng.fill(&mut key);
        let value = Some(b"something new".to_vec());
        let key = RecordKey::hash(&key);
        let say = Say { scope, kind: UNKNOWN, key, value, action: None, actor: "x", name: None };
        let now = self.now();
        self.sim.ledger.write(say, now)?;
        Ok(Vec::new())
    }
}
