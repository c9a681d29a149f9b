//! Records on their way in: checked, then kept, then told of. One task, one queue; who fills it waits.
//!
//! Owns the records whose time has not come: they wait here, outside the set, and are gone with the process; reconciliation
//! brings them again. Nothing is delivered that is not durable.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::broadcast::RecordArrival;
use protocol::identity::NodeKey;
use protocol::reconcile::Item;
use protocol::record::{self, Record, RecordId, ScopeId, StoredRecord, Timeliness, UnverifiedRecord};
use protocol::roster::Roster;
use protocol::seam::Clock;
use tokio::sync::mpsc;

use super::meeting::Waiting;
use crate::guard::{Guard, Guards};
use crate::ports::{RecordInfo, RecordStore};

/// Most batches that wait to be kept.
pub(super) const QUEUE: usize = 64;

/// Signatures checked in one go, before other tasks have their turn.
const CHECKED: usize = 64;

/// Most records kept in one go.
const BATCH: usize = 1024;

/// Most records that wait for their time; more come again by reconciliation.
const MAX_WAITING: usize = 4096;

/// Records as they came.
#[derive(Debug)]
pub(super) struct Job {
    /// Who sent them.
    pub(super) from: NodeKey,
    /// How.
    pub(super) came: RecordArrival,
    /// With the values that came along.
    pub(super) parcels: Vec<(UnverifiedRecord, Option<Vec<u8>>)>,
}

/// What became of them.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) from: NodeKey,
    pub(super) came: RecordArrival,
    /// Durable here from now on, or from before.
    pub(super) kept: Vec<RecordInfo>,
    /// Not kept, for now or for ever.
    pub(super) refused: Vec<RecordId>,
    /// The sender did wrong.
    pub(super) wrong: Option<&'static str>,
    /// What waits now, when that changed.
    pub(super) waiting: Option<Waiting>,
    /// The store took nothing.
    pub(super) failed: bool,
}

impl Outcome {
    const fn new(from: NodeKey, came: RecordArrival) -> Self {
        Self { from, came, kept: Vec::new(), refused: Vec::new(), wrong: None, waiting: None, failed: false }
    }
}

/// Jobs while they are taken.
struct Taking {
    roster: Arc<dyn Roster + Send + Sync>,
    /// One for each job that was begun.
    outcomes: Vec<Outcome>,
    /// What is to be kept, and for which outcome.
    good: Vec<(usize, StoredRecord)>,
    /// What this site may not hold, or can't tell, as far as was known when it was checked.
    doubtful: Vec<(usize, StoredRecord, Timeliness)>,
}

impl Taking {
    fn new(roster: Arc<dyn Roster + Send + Sync>) -> Self {
        Self { roster, outcomes: Vec::new(), good: Vec::new(), doubtful: Vec::new() }
    }

    /// Keeps what was found good, and says so in the outcomes.
    async fn keep(&mut self, store: &dyn RecordStore) {
        let good = std::mem::take(&mut self.good);
        for batch in good.chunks(BATCH) {
            let outcomes = &mut self.outcomes;
            match store.take_in(batch.iter().map(|(_, held)| held.clone()).collect()).await {
                Ok(taken) => {
                    for (number, held) in batch {
                        let id = held.record.id();
                        if taken.strangers.contains(&id) {
                            outcomes[*number].refused.push(id);
                        } else {
                            outcomes[*number].kept.push(RecordInfo::of(held));
                        }
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "records from a peer could not be stored; they will be fetched again");
                    for (number, held) in batch {
                        outcomes[*number].refused.push(held.record.id());
                        outcomes[*number].failed = true;
                    }
                }
            }
        }
    }

    /// Of the job that was begun last.
    fn refuse(&mut self, id: RecordId, wrong: Option<&'static str>) {
        if let Some(last) = self.outcomes.last_mut() {
            last.refused.push(id);
            last.wrong = last.wrong.or(wrong);
        }
    }
}

/// See the module.
pub(super) struct Keeper {
    pub(super) store: Arc<dyn RecordStore>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) guards: Guards,
    pub(super) jobs: mpsc::Receiver<Job>,
    pub(super) waiting: BTreeMap<Item, Early>,
}

/// A record whose time has not come.
#[derive(Debug)]
pub(super) struct Early {
    from: NodeKey,
    record: StoredRecord,
}

impl Keeper {
    /// Runs until its queue is dropped, or nobody listens any more.
    pub(super) async fn run<E: From<Outcome>>(mut self, tell: mpsc::Sender<E>) {
        loop {
            let wait = self.next_due();
            let job = tokio::select! {
                biased;
                job = self.jobs.recv() => match job {
                    Some(job) => Some(job),
                    None => return,
                },
                () = self.clock.sleep(wait) => None,
            };
            let mut checked = match job {
                Some(job) => Some(self.check(job).await),
                None => None,
            };
            loop {
                let (mut outcomes, next) = match checked {
                    Some(taking) => self.keep_and_check(taking).await,
                    None => (Vec::new(), None),
                };
                outcomes.extend(self.due().await);
                for outcome in outcomes {
                    if tell.send(outcome.into()).await.is_err() {
                        return;
                    }
                }
                if next.is_none() {
                    break;
                }
                checked = next;
            }
        }
    }

    fn next_due(&self) -> std::time::Duration {
        let wait = self.waiting.first_key_value().map(|((time, _), _)| time.moment().0);
        let now = self.clock.now().0;
        std::time::Duration::from_millis(wait.map_or(60_000, |at| at.saturating_sub(now).clamp(1, 60_000)))
    }

    /// Keeps what was checked, and meanwhile checks what waits: the disk and a processor work at the same time.
    async fn keep_and_check(&mut self, mut taking: Taking) -> (Vec<Outcome>, Option<Taking>) {
        let (store, next) = (Arc::clone(&self.store), self.jobs.try_recv().ok());
        let ((), next) = tokio::join!(taking.keep(&*store), async {
            match next {
                Some(job) => Some(self.check(job).await),
                None => None,
            }
        });
        self.settle(&mut taking).await;
        (taking.outcomes, next)
    }

    /// Checks a job, and with it as many of those that wait as make up a batch: one commit costs about as much as
    /// another, whatever is in it.
    async fn check(&mut self, first: Job) -> Taking {
        let mut taking = Taking::new(self.store.roster());
        let (mut job, mut records) = (Some(first), 0);
        while let Some(Job { from, came, parcels }) = job {
            records += parcels.len();
            taking.outcomes.push(Outcome::new(from, came));
            let mut parcels = parcels.into_iter().peekable();
            while parcels.peek().is_some() {
                let (some, values): (Vec<UnverifiedRecord>, Vec<_>) = parcels.by_ref().take(CHECKED).unzip();
                let ids: Vec<RecordId> = some.iter().map(UnverifiedRecord::id).collect();
                for ((record, value), id) in self.open(some).into_iter().zip(values).zip(ids) {
                    match record {
                        Ok(record) => self.sort(record, value, &mut taking),
                        Err(_) => taking.refuse(id, Some("a record with an invalid signature")),
                    }
                }
                tokio::task::yield_now().await;
            }
            job = if records < BATCH { self.jobs.try_recv().ok() } else { None };
        }
        taking
    }

    fn open(&self, parcels: Vec<UnverifiedRecord>) -> Vec<Result<Record, record::MalformedRecord>> {
        if self.guards.has(Guard::Signature) {
            return record::open_all(parcels);
        }
        let read = |parcel: &UnverifiedRecord| {
            Record::stored(parcel.as_bytes().to_vec()).ok_or(record::MalformedRecord::Encoding)
        };
        parcels.iter().map(read).collect()
    }

    /// Decides of a record that is its author's own whether it is kept, now or later.
    fn sort(&mut self, record: Record, value: Option<Vec<u8>>, taking: &mut Taking) {
        let (id, number) = (record.id(), taking.outcomes.len() - 1);
        match self.judge(&record, value.as_deref()) {
            Err(wrong) => taking.refuse(id, Some(wrong)),
            Ok(Timeliness::TooFarAhead) => taking.refuse(id, None),
            Ok(timeliness) => {
                let held = StoredRecord { record, value: value.map(Arc::from) };
                if self.guards.has(Guard::Rights) && taking.roster.takes(&held) != Some(true) {
                    taking.doubtful.push((number, held, timeliness));
                } else {
                    self.admit(number, held, timeliness, taking);
                }
            }
        }
    }

    fn admit(&mut self, number: usize, held: StoredRecord, timeliness: Timeliness, taking: &mut Taking) {
        if timeliness == Timeliness::Due {
            return taking.good.push((number, held));
        }
        let outcome = &mut taking.outcomes[number];
        outcome.refused.push(held.record.id());
        self.put_off(outcome.from, held);
        outcome.waiting = Some(self.named());
    }

    /// Looks again at what this site may not hold: what was kept since may have given it the right, or the scope its name.
    async fn settle(&mut self, taking: &mut Taking) {
        if taking.doubtful.is_empty() {
            return;
        }
        taking.roster = self.store.roster();
        for (number, held, timeliness) in std::mem::take(&mut taking.doubtful) {
            if taking.roster.takes(&held) == Some(true) {
                self.admit(number, held, timeliness, taking);
                continue;
            }
            let outcome = &mut taking.outcomes[number];
            outcome.refused.push(held.record.id());
            // What this site may not hold, nobody who knows it would offer. Whose name is not here is left for later.
            if !taking.roster.may_hold(&taking.roster.me(), &held.record.scope()) {
                outcome.wrong.get_or_insert("a record of a scope this site may not hold");
            }
        }
        taking.keep(&*self.store).await;
    }

    fn judge(&self, record: &Record, value: Option<&[u8]>) -> Result<Timeliness, &'static str> {
        // Who does not hold the value any more sends none; another one is a lie.
        if value.is_some() && record.check_value(value).is_err() && self.guards.has(Guard::Value) {
            return Err("a record whose value does not match its hash");
        }
        if !self.guards.has(Guard::Time) {
            return Ok(Timeliness::Due);
        }
        Ok(Timeliness::of(record.time(), self.clock.now()))
    }

    fn put_off(&mut self, from: NodeKey, held: StoredRecord) {
        if self.waiting.len() < MAX_WAITING {
            self.waiting.insert((held.record.time(), held.record.id()), Early { from, record: held });
        }
    }

    fn named(&self) -> Waiting {
        let mut named: BTreeMap<ScopeId, Vec<Item>> = BTreeMap::new();
        for (item, early) in &self.waiting {
            named.entry(early.record.record.scope()).or_default().push(*item);
        }
        Arc::new(named)
    }

    /// Keeps those whose time has come.
    async fn due(&mut self) -> Vec<Outcome> {
        let now = self.clock.now();
        let mut by_sender: BTreeMap<NodeKey, Vec<StoredRecord>> = BTreeMap::new();
        while let Some(entry) = self.waiting.first_entry() {
            if Timeliness::of(entry.key().0, now) != Timeliness::Due {
                break;
            }
            let Early { from, record } = entry.remove();
            by_sender.entry(from).or_default().push(record);
        }
        if by_sender.is_empty() {
            return Vec::new();
        }
        let mut taking = Taking::new(self.store.roster());
        for (number, (from, records)) in by_sender.into_iter().enumerate() {
            taking.outcomes.push(Outcome { waiting: Some(self.named()), ..Outcome::new(from, RecordArrival::Here) });
            taking.good.extend(records.into_iter().map(|held| (number, held)));
        }
        taking.keep(&*self.store).await;
        taking.outcomes
    }
}
