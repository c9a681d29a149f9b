//! Ingests records, both written by this node and received from peers.
//!
//! Both take the same path: the record's rows, the view of its topic, then the derived rows ([`super::derived`]), all in
//! the transaction that makes the record durable.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::Timestamp;
use protocol::cut::is_cut;
use protocol::identity::NodeKey;
use protocol::record::{Position, Record, RecordId, RecordKind, ScopeId, StoredRecord};
use protocol::trust::{MeshTrust, TrustImpact};
use protocol::view::{StaleJudgements, Topic, View, ViewChanges};

use super::failure::Failure;
use super::history::{CutNames, Fate};
use super::records;
use super::records::{NumberRow, Place, VersionRow, read_id};
use super::set::{Set, next};
use super::tables::join;
use super::writing::Writing;
use crate::meta::{AuditContext, Ingested};

impl Writing<'_> {
    /// Reads or changes the view.
    pub(super) fn view<V>(
        &mut self,
        work: impl FnOnce(&mut View<&Set<'_, '_>>, &Set<'_, '_>, &MeshTrust) -> V,
    ) -> Result<V, Failure> {
        let set = Set::new(&mut self.tables, &mut self.totals.numbers);
        let value = work(&mut View::new(*self.trust.mesh(), &set), &set, &self.trust);
        set.end()?;
        Ok(value)
    }

    /// The value to sign for a new version of a topic. Writes the records about the level that have to precede it.
    fn prepare(
        &mut self,
        topic: &Topic,
        value: Option<&[u8]>,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<Option<Vec<u8>>, Failure> {
        let author = self.author;
        let prepared =
            self.view(|view, set, trust| author.prepare(view, set, trust, topic, value))?.map_err(Failure::Refused)?;
        for (topic, value) in prepared.before {
            self.write_trust_record(topic, Some(value), None, due, act)?;
        }
        Ok(prepared.value)
    }

    /// Writes a version of a topic that follows all its heads. Content that it leaves unreferenced is retained until
    /// `due`.
    pub(super) fn write_record(
        &mut self,
        topic: Topic,
        value: Option<&[u8]>,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<RecordId, Failure> {
        self.view(|view, set, _| view.check_immutable(set, &topic, value))??;
        self.write_decided_record(topic, value, due, act)
    }

    /// Like [`Writing::write_record`], but also for an immutable tag, when a user chooses among its versions.
    pub(super) fn write_decided_record(
        &mut self,
        topic: Topic,
        value: Option<&[u8]>,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<RecordId, Failure> {
        let id = self.sign_version(topic, value, due, act)?;
        self.apply_own(&[id], due, act).map(|()| id)
    }

    /// Stores a version that follows all heads of its topic. It has no effect before [`Writing::apply_own`].
    pub(super) fn sign_version(
        &mut self,
        topic: Topic,
        value: Option<&[u8]>,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<RecordId, Failure> {
        let value = self.prepare(&topic, value, due, act)?;
        let value = value.as_deref();
        let prev = self.view(|view, _, _| view.resolve(&topic))?;
        let record = self
            .author
            .write(&mut self.author_state, topic, value, &prev, act)
            .map_err(|error| Failure::Damaged(format!("a record can't be written: {error}")))?;
        self.keep(&record, value).map(|()| record.id())
    }

    /// Updates the view and the rows for new versions of different topics, each table in key order.
    pub(super) fn apply_own(&mut self, ids: &[RecordId], due: Timestamp, act: &AuditContext) -> Result<(), Failure> {
        let changed = self.view(|view, set, trust| view.insert_all(set, trust, ids))?;
        self.is_local_act = act.is_local();
        self.follow(&changed, due)?;
        self.is_local_act = false;
        Ok(())
    }

    /// See [`crate::meta::MetaStore::write_trust_record`].
    pub(super) fn write_trust_record(
        &mut self,
        topic: Topic,
        value: Option<Vec<u8>>,
        prev: Option<&[RecordId]>,
        due: Timestamp,
        act: &AuditContext,
    ) -> Result<RecordId, Failure> {
        let value = self.prepare(&topic, value.as_deref(), due, act)?;
        let prev = match prev {
            Some(prev) => prev.to_vec(),
            None => self.view(|view, _, _| view.resolve(&topic))?,
        };
        let record = self
            .author
            .write(&mut self.author_state, topic, value.as_deref(), &prev, act)
            .map_err(|error| Failure::Damaged(format!("a record can't be written: {error}")))?;
        let id = record.id();
        // It affects trust just as a received record would.
        self.ingest(&[StoredRecord { record, value: value.map(Arc::from) }], due)?;
        Ok(id)
    }

    /// Whether a record has no successor.
    pub(super) fn is_head(&mut self, topic: &Topic, record: Option<&RecordId>) -> Result<bool, Failure> {
        let heads = self.view(|view, _, _| view.resolve(topic))?;
        Ok(record.is_some_and(|record| heads.contains(record)))
    }

    /// See [`crate::meta::MetaStore::ingest`]. A revocation among the records changes trust in the same transaction.
    pub(super) fn ingest(&mut self, received: &[StoredRecord], due: Timestamp) -> Result<Ingested, Failure> {
        let mut taken = Ingested::default();
        let mut rest: Vec<&StoredRecord> = received.iter().collect();
        loop {
            let (known, strangers): (Vec<&StoredRecord>, Vec<&StoredRecord>) =
                rest.into_iter().partition(|held| self.trust.is_known(&held.record.author()));
            let bears_on_trust = self.take_known(&known, due, &mut taken)?;
            if strangers.is_empty() || !bears_on_trust {
                taken.strangers = strangers.iter().map(|held| held.record.id()).collect();
                return Ok(taken);
            }
            // A grant among them may have admitted more authors.
            rest = strangers;
        }
    }

    /// Ingests records of authors that ever had a grant. Returns whether any affects trust.
    fn take_known(
        &mut self,
        received: &[&StoredRecord],
        due: Timestamp,
        taken: &mut Ingested,
    ) -> Result<bool, Failure> {
        let (mut fresh, mut bears_on_trust, mut names) = (Vec::new(), false, CutNames::default());
        for held in received {
            let id = held.record.id();
            // Drop a value that does not match its record. Another peer may have the right one.
            let value = held.value.as_deref().filter(|value| held.record.check_value(Some(value)).is_ok());
            match (self.tables.library().get(&id)?, names.fate(&self.tables, &held.record)?) {
                (known, Fate::Dropped { .. }) => {
                    taken.dropped.push(id);
                    known.map_or_else(|| self.learn(&held.record), |_| Ok(()))?;
                    continue;
                }
                (Some(known), _) if known.value.is_some() || value.is_none() => continue,
                _ if is_cut(&held.record) && held.record.value().is_some() => {
                    if value.is_none() || self.tables.cut_values.has(&id.0)? {
                        continue;
                    }
                    self.keep_cut(held)?;
                }
                (_, fate) => {
                    self.keep(&held.record, value)?;
                    self.mark_fate(&id, fate)?;
                }
            }
            fresh.push(id);
            bears_on_trust |= self.weigh(&held.record, value)?;
            self.learn(&held.record)?;
        }
        self.see(&fresh, bears_on_trust, due)?;
        taken.taken.extend(fresh);
        Ok(bears_on_trust)
    }

    /// Indexes a record that affects trust. Returns whether it does so now.
    fn weigh(&mut self, record: &Record, value: Option<&[u8]>) -> Result<bool, Failure> {
        let bearing = self.trust.bearing(record, value);
        if bearing != TrustImpact::None {
            self.tables.acts.mark(&record.id().0)?;
        }
        Ok(bearing == TrustImpact::Now)
    }

    /// Updates trust, the view and the rows for newly stored records.
    fn see(&mut self, fresh: &[RecordId], bears_on_trust: bool, due: Timestamp) -> Result<(), Failure> {
        let (authors, admitted) = if bears_on_trust { self.trust_after(fresh)? } else { Default::default() };
        let mut changed = self.view(|view, set, trust| {
            // Insert the new records first: a re-evaluation would add them without checking their successors.
            let mut changed = view.insert_all(set, trust, &[fresh, &admitted[..]].concat());
            if !authors.is_empty() {
                let again = view.rejudge(set, trust, &StaleJudgements { authors, ..StaleJudgements::default() });
                changed.topics.extend(again.topics);
                changed.projects.extend(again.projects);
            }
            changed
        })?;
        self.rewrite_hidden(fresh, &mut changed)?;
        self.follow(&changed, due)
    }

    /// Restores records hidden by this node's own later sequence numbers, before any row is derived. See
    /// [`View::rewrite_hidden`].
    pub(super) fn rewrite_hidden(&mut self, fresh: &[RecordId], changed: &mut ViewChanges) -> Result<(), Failure> {
        let author = self.author;
        for copy in self.view(|view, set, _| view.rewrite_hidden(set, author.secret(), fresh))? {
            // A copy of a version that only waits for its removal would bring it back for good.
            let Some(original) = copy.record.body().and_then(|body| body.prev.first()) else { continue };
            let (original, mut names) = (self.tables.library().promised_id(original)?.record, CutNames::default());
            if [names.fate(&self.tables, &original)?, names.fate(&self.tables, &copy.record)?] != [Fate::Stays; 2] {
                continue;
            }
            self.keep(&copy.record, copy.value.as_deref())?;
            let more = self.view(|view, set, trust| view.insert(set, trust, &copy.record.id()))?;
            changed.topics.extend(more.topics);
            changed.projects.extend(more.projects);
        }
        Ok(())
    }

    /// Re-evaluates records without effect. The program version that ingested them may have stored them unread, or
    /// found their value invalid, and this version may understand them.
    pub(super) fn read_again(&mut self) -> Result<(), Failure> {
        let (mut idle, mut bears_on_trust) = (Vec::new(), false);
        for number in self.tables.idle()? {
            let StoredRecord { record, value } = self.tables.library().promised(number)?;
            if is_cut(&record) {
                self.keep_cut(&StoredRecord { record, value })?;
                continue;
            }
            // A record in a previously unknown format gets its position among its topic's versions. One that lacks its
            // grant gets its row in `awaiting_grant`, which formats before 9 don't have.
            self.keep(&record, value.as_deref())?;
            bears_on_trust |= self.weigh(&record, value.as_deref())?;
            idle.push(record.id());
        }
        self.see(&idle, bears_on_trust, Timestamp(0))?;
        self.read_fields_again()
    }

    /// Rebuilds the state derived from records above the first level, since another version may have known other
    /// fields.
    fn read_fields_again(&mut self) -> Result<(), Failure> {
        let mut grown = self.tables.above_first_level()?;
        // A version before 0.4 holds a cut as an ordinary record, and does not act on it.
        for (id, _) in grown.extract_if(.., |(_, topic)| topic.kind == RecordKind::CUT) {
            let held = self.tables.library().promised_id(&id)?;
            if held.value.is_some() {
                self.keep_cut(&held)?;
            }
        }
        let ids: Vec<RecordId> = grown.iter().map(|(id, _)| *id).collect();
        self.see(&ids, false, Timestamp(0))?;
        let mut changed = ViewChanges::default();
        let trust_scope = ScopeId::trust(self.trust.mesh());
        if grown.iter().any(|(_, topic)| topic.scope == trust_scope || topic.kind == RecordKind::ENDORSEMENT) {
            let stale = StaleJudgements { authors: self.trust.nodes().collect(), ..StaleJudgements::default() };
            changed = self.view(|view, set, trust| view.rejudge(set, trust, &stale))?;
        }
        changed.topics.extend(grown.into_iter().map(|(_, topic)| topic));
        self.follow(&changed, Timestamp(0))
    }

    /// Advances the clock past a stored record. A record from this node's current incarnation that it did not write
    /// means that it lost state, or that another machine uses its key, so a new incarnation begins.
    fn learn(&mut self, record: &Record) -> Result<(), Failure> {
        self.author_state.last = self.author_state.last.max(record.time());
        let Some(Position { incarnation, seq }) = record.body().map(|body| body.position) else { return Ok(()) };
        if record.author() != self.author.key() || incarnation != self.author_state.incarnation {
            return Ok(());
        }
        let author = self.tables.author(&record.author(), &mut self.totals.numbers)?;
        let place = records::places(author, Position { incarnation, seq });
        if seq > self.author_state.seq || self.tables.places.numbers_behind(&place)?.len() > 1 {
            self.author_state = self.author.take_up(self.author_state.last);
        }
        Ok(())
    }

    /// Updates trust for new records. Returns the authors, and the single records, whose validity may have changed. So
    /// the renewal of a grant does not read all that its site has ever written.
    fn trust_after(&mut self, fresh: &[RecordId]) -> Result<(BTreeSet<NodeKey>, Vec<RecordId>), Failure> {
        let (earlier, mut acts, mut admitted) = (Arc::clone(&self.trust), Vec::new(), Vec::new());
        for id in fresh {
            if self.tables.acts.has(&id.0)? {
                acts.push(self.tables.library().promised_id(id)?);
            }
        }
        let is_unread = std::cell::Cell::new(false);
        let stored = |id: &RecordId| self.tables.library().get(id).inspect_err(|_| is_unread.set(true)).ok()?;
        match earlier.extended(&acts, &stored).filter(|_| !is_unread.get()) {
            Some(trust) => self.trust = Arc::new(trust),
            None => self.trust_again()?,
        }
        self.recount_cuts(&self.trust.changed_since(&earlier))?;
        let is_gained = |id: &RecordId| self.trust.grant(id).is_some() && earlier.grant(id).is_none();
        let gained: BTreeSet<RecordId> = fresh.iter().copied().filter(is_gained).collect();
        for grant in &gained {
            let waiting = self.tables.awaiting_grant.page(&grant.0, None, usize::MAX, |id, _| read_id(id).map(Some))?;
            admitted.extend(waiting.items);
            self.tables.awaiting_grant.remove_below(&grant.0)?;
        }
        Ok((self.trust.changed_apart_from(&earlier, &gained), admitted))
    }

    /// Re-evaluates trust from all its records.
    pub(super) fn trust_again(&mut self) -> Result<(), Failure> {
        const BATCH: usize = 512;
        let acts = self.tables.acts.page(&[], None, usize::MAX, |id, _| read_id(id).map(Some))?;
        let library = self.tables.library();
        self.trust = Arc::new(self.trust.reloaded(&acts.items, BATCH, |id| library.promised_id(id))?);
        Ok(())
    }

    /// Writes the rows of a record, or rewrites the existing ones if only its value is new.
    pub(super) fn keep(&mut self, record: &Record, value: Option<&[u8]>) -> Result<(), Failure> {
        self.journaled.add(record, value);
        let id = record.id();
        let known: Option<NumberRow> = self.tables.numbers.get(&id.0)?;
        let number = known.map_or_else(|| next(&mut self.totals.numbers), |row| row.number);
        self.tables.moments.mark(&records::moment(&record.scope(), record.time(), &id))?;
        if !self.tables.records.has(&number.to_be_bytes())? {
            let arrival = next(&mut self.totals.numbers);
            self.put_arrival(number, arrival)?;
        }
        if let Some(body) = record.body()
            && body.grant != RecordId::NONE
            && self.trust.grant(&body.grant).is_none()
        {
            self.tables.awaiting_grant.mark(&join(&[&body.grant.0, &id.0]))?;
        }
        let numbers = &mut self.totals.numbers;
        self.tables.records.put_raw(&number.to_be_bytes(), &records::stored(record, value))?;
        let is_placed = known.is_some_and(|row| row.place.is_some());
        let Some(body) = record.body().filter(|_| !is_placed) else {
            return self.tables.numbers.put(&id.0, &known.unwrap_or(NumberRow { number, place: None }));
        };
        let topic = Topic { scope: record.scope(), kind: body.kind, key: body.key.clone() };
        let topic = self.tables.topic(&topic, numbers)?;
        let author = self.tables.author(&record.author(), numbers)?;
        let place = Place { topic, author, position: body.position };
        self.tables.numbers.put(&id.0, &NumberRow { number, place: Some(place) })?;
        let version = VersionRow { time: record.time(), seen: None };
        self.tables.kept.put(&records::version(&place, number), &version)?;
        self.tables.places.mark(&records::place(author, body.position, number))?;
        for prev in &body.prev {
            let prev = self.tables.number(prev, numbers)?.number;
            self.tables.followers.mark(&records::follower(prev, number))?;
        }
        Ok(())
    }
}
