//! Tests of the durability contract, on the node's real storage (files and redb) over a disk that keeps only what it
//! guarantees: power cuts at every operation, cuts during recovery, and a failure of each operation in turn.
//!
//! `PORTOLAN_CRASH_STATES` checks that many states after each operation (and at every failing operation) instead of the
//! few that a normal test run has time for. A failure names the moment, the state and the preceding operations. States
//! are the same in every run.

mod check;
mod lying;
mod past;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use base::config::{ByteSize, Config, Period};
use base::os::intercepted::Intercepted;
use base::workers::TaskScope;
use node::app::{Environment, OpenedStorage};
use protocol::io::FileSystem;
use simulations::disk::{CrashState, Fault, Injection, OpKind, Outcome};
use simulations::{Rng, SimClock, SimDisk, SimEntropy};

use self::check::Look;
use self::lying::Lie;
use self::past::{Answered, Past, Worker};

/// Seed of the node's own randomness (keys, names of upload sessions) at its first start.
const SEED: u64 = 20_261_123;

std::thread_local! {
    /// The number of processes that this thread's test has started.
    static STARTS: Cell<u64> = const { Cell::new(0) };
}

/// The default number of states checked after each operation.
const STATES: usize = 3;

/// One in this many operations is made to fail, unless all are requested.
const STRIDE: usize = 23;

fn states_asked() -> Option<usize> {
    std::env::var("PORTOLAN_CRASH_STATES").ok()?.parse().ok()
}

fn config() -> Config {
    let mut config = Config::default();
    config.storage.data = "/data".into();
    config.storage.ballast = ByteSize(0);
    config.storage.metadata_cache = ByteSize(1 << 20);
    config.gc.blob_lease = Period(Duration::from_secs(3600));
    config.gc.exists_lease = Period(Duration::from_secs(60));
    config.gc.delete_hold = Period(Duration::from_millis(1));
    config.gc.trash_ttl = Period(Duration::from_secs(3600));
    config
}

/// A simulated process: the storage, and the scope that stops its tasks.
struct Process {
    ground: OpenedStorage,
    scope: TaskScope,
    clock: SimClock,
}

impl Process {
    fn start(fs: Arc<dyn FileSystem>) -> Result<Self, String> {
        let (scope, clock) = (TaskScope::new(), SimClock::new());
        // As in production, each start draws fresh randomness, so the second's root key differs from the first's node
        // key.
        let start = STARTS.with(|starts| starts.replace(starts.get() + 1));
        let entropy = Arc::new(SimEntropy::new(Rng::from_seed(SEED + start)));
        let world = Environment { fs, clock: Arc::new(clock.clone()), entropy, ..Environment::real() };
        let ground =
            OpenedStorage::open(&config(), &world, &scope).map_err(|error| format!("it does not start: {error}"))?;
        Ok(Self { ground, scope, clock })
    }

    async fn end(self) {
        let limit = Duration::from_secs(60);
        let mut left = self.scope.stop(limit).await;
        left += self.ground.engines.stop(limit).await;
        assert_eq!(left, 0, "work is left that does not end");
    }
}

fn block_on<T>(story: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(story)
}

/// A disk on which a node has started once, and all of it is durable.
async fn prepared() -> SimDisk {
    let disk = SimDisk::new();
    Process::start(disk.file_system()).unwrap().end().await;
    disk.kill()
}

/// Runs the workload on `disk`, which may drop syncs or fail. Returns the process still running.
async fn day(disk: &SimDisk, fs: Arc<dyn FileSystem>, before_work: impl FnOnce()) -> (Past, Process) {
    let mut process = Process::start(fs).unwrap();
    before_work();
    let Process { ground, scope, clock } = &mut process;
    let mut worker = Worker { ground, disk, clock, scope, past: Past::default() };
    worker.work().await;
    (worker.past, process)
}

/// Starts a node on a crashed disk, and checks everything.
async fn recover(disk: &SimDisk, past: &Past, after: usize) -> Result<(), String> {
    let fs = disk.file_system();
    let mut process = Process::start(Arc::clone(&fs))?;
    let verdict = look(&mut process, &*fs, past, after).await;
    process.end().await;
    verdict
}

async fn look(process: &mut Process, fs: &dyn FileSystem, past: &Past, after: usize) -> Result<(), String> {
    Look { ground: &process.ground, fs, past, after }.at_content().await?;
    let meta = Arc::clone(&process.ground.store);
    process.ground.audit.drain(meta.meta()).await.map_err(|error| format!("events can't be drained: {error}"))?;
    Look { ground: &process.ground, fs, past, after }.at_audit_log()?;
    Look { ground: &process.ground, fs, past, after }.at_audit_chain()
}

/// Formats the details needed to reproduce a violation.
fn evidence(violation: &str, disk: &SimDisk, past: &Past, after: usize) -> String {
    let ops = disk.ops();
    let tail: Vec<String> = ops
        .iter()
        .enumerate()
        .take(after)
        .skip(after.saturating_sub(12))
        .map(|(n, op)| format!("  {n} {op}"))
        .collect();
    let amid = past.steps.iter().find(|step| step.span.0 < after && after < step.span.1);
    let amid = amid.map_or_else(|| "between two intents".into(), |step| format!("in {:?} {:?}", step.name, step.span));
    format!("seed {SEED}, after operation {after}, {amid}:\n{violation}\nthe last operations:\n{}", tail.join("\n"))
}

fn all_is_promised(past: &Past) {
    let others: Vec<_> = past.steps.iter().filter(|step| step.answered != Answered::Promised).collect();
    assert!(others.is_empty(), "on a sound disk every intent is done: {others:#?}");
}

#[test]
fn no_power_cut_loses_what_was_acknowledged() {
    block_on(async {
        let disk = prepared().await;
        disk.record();
        let (past, process) = day(&disk, disk.file_system(), || {}).await;
        all_is_promised(&past);
        Look { ground: &process.ground, fs: &disk, past: &past, after: usize::MAX }.at_content().await.unwrap();
        let mut states = 0;
        let every = if states_asked().is_some() { 1 } else { STATES + 1 };
        for CrashState { after, disk: left } in disk.crash_states(states_asked().unwrap_or(STATES)).step_by(every) {
            states += 1;
            if let Err(violation) = recover(&left, &past, after).await {
                panic!("{}", evidence(&format!("state {states}: {violation}"), &disk, &past, after));
            }
        }
        println!("{} operations, {} promises, {states} states", disk.op_count(), past.promises());
        process.end().await;
    });
}

#[test]
fn a_second_cut_amid_recovery_loses_nothing_either() {
    block_on(async {
        let disk = prepared().await;
        disk.record();
        let (past, process) = day(&disk, disk.file_system(), || {}).await;
        // Each first cut has dozens of second cuts, so all first cuts are tried only from 70 states on.
        let every = states_asked().map_or(160, |states| 70_usize.div_ceil(states));
        let (mut firsts, mut seconds) = (0, 0);
        for CrashState { after, disk: left } in disk.crash_states(2).step_by(every) {
            firsts += 1;
            left.record();
            recover(&left, &past, after).await.unwrap();
            for second in left.crash_states(2).step_by(3) {
                seconds += 1;
                if let Err(violation) = recover(&second.disk, &past, after).await {
                    let again = evidence("", &left, &Past::default(), second.after);
                    panic!("{}\nthen amid recovery: {again}", evidence(&violation, &disk, &past, after));
                }
            }
        }
        println!("{firsts} first cuts, {seconds} second cuts");
        process.end().await;
    });
}

#[test]
fn a_first_start_that_is_cut_short_starts_again() {
    block_on(async {
        let disk = SimDisk::new();
        disk.record();
        Process::start(disk.file_system()).unwrap().end().await;
        let every = if states_asked().is_some() { 1 } else { 23 };
        let mut states = 0;
        for CrashState { after, disk: left } in disk.crash_states(2).step_by(every) {
            states += 1;
            recover(&left, &Past::default(), 0).await.unwrap_or_else(|why| panic!("after operation {after}: {why}"));
        }
        println!("{} operations, {states} states", disk.op_count());
    });
}

/// Runs the workload with one failing operation, and checks the outcome.
async fn fail(base: &SimDisk, injection: Injection) -> (bool, Result<(), String>) {
    let disk = base.kill();
    let fs = disk.file_system();
    let (past, process) = day(&disk, Arc::clone(&fs), || disk.inject(injection)).await;
    disk.heal();
    let ops = disk.ops();
    let struck = ops.iter().position(|op| op.outcome == Outcome::Failed);
    let verdict = aftermath(&disk, &process, &past, injection.fault).await;
    process.end().await;
    let shown = |violation: String| {
        evidence(&format!("{injection:?}: {violation}"), &disk, &past, struck.map_or(0, |at| at + 1))
    };
    (struck.is_some(), verdict.map_err(shown))
}

async fn aftermath(disk: &SimDisk, process: &Process, past: &Past, fault: Fault) -> Result<(), String> {
    let (fs, after) = (disk.file_system(), usize::MAX);
    let struck = disk.ops().iter().position(|op| op.outcome == Outcome::Failed);
    // A failed copy of the metadata is no loss. An upload whose sync finds the disk full is aborted alone.
    let of_the_store = |at: &usize| {
        let op = &disk.ops()[*at];
        let alone =
            op.path.starts_with("/data/snapshots") || fault == Fault::NoSpace && op.path.starts_with("/data/uploads");
        matches!(op.kind, OpKind::Sync | OpKind::SyncDir) && !alone
    };
    if let Some(at) = struck.filter(of_the_store) {
        for step in past.steps.iter().filter(|step| step.span.1 > at && step.span.1 > step.span.0) {
            if step.promised_a_write() {
                return Err(format!("a sync failed, and {:?} {:?} was promised after it", step.name, step.span));
            }
        }
    }
    // Reads keep working, even if writes do not.
    Look { ground: &process.ground, fs: &*fs, past, after }
        .at_content()
        .await
        .map_err(|why| format!("still running: {why}"))?;
    recover(&disk.kill(), past, after).await.map_err(|why| format!("killed and started again: {why}"))?;
    let mut rng = Rng::from_seed(SEED);
    for _ in 0..2 {
        recover(&disk.crash(&mut rng), past, after).await.map_err(|why| format!("after a power cut: {why}"))?;
    }
    Ok(())
}

/// Fails the first operation of a kind, then the next, until a run ends without reaching the fault.
fn fail_each(kind: Option<OpKind>, fault: Fault, stride: usize) {
    block_on(async {
        let base = prepared().await;
        let stride = if states_asked().is_some() { 1 } else { stride };
        let (mut runs, mut violations) = (0, Vec::new());
        for nth in (1..).step_by(stride) {
            let (struck, verdict) = fail(&base, Injection { kind, nth, fault }).await;
            violations.extend(verdict.err());
            runs += 1;
            if !struck || violations.len() > 4 {
                break;
            }
        }
        println!("{runs} days with {fault:?} at {kind:?}");
        assert!(violations.is_empty(), "{} violations\n{}", violations.len(), violations.join("\n\n"));
    });
}

#[test]
fn an_io_error_anywhere_is_answered_and_loses_nothing() {
    fail_each(None, Fault::Io, STRIDE);
}

#[test]
fn a_full_disk_anywhere_is_answered_and_loses_nothing() {
    fail_each(None, Fault::NoSpace, STRIDE);
}

#[test]
fn a_short_write_anywhere_is_answered_and_loses_nothing() {
    fail_each(Some(OpKind::Write), Fault::ShortWrite, STRIDE);
}

#[test]
fn nothing_is_promised_after_a_failed_sync_although_the_next_one_succeeds() {
    fail_each(Some(OpKind::Sync), Fault::Io, 3);
    fail_each(Some(OpKind::SyncDir), Fault::Io, 2);
}

#[test]
fn a_disk_that_lies_about_a_sync_is_found_out() {
    let lies = [
        (Lie::BlobNames, &["bytes are missing"][..]),
        (Lie::UploadBytes, &["other bytes"]),
        (Lie::Metadata, &["it may be"]),
        // Either check may catch it, depending on when the worker moved the events.
        (Lie::Audit, &["0 events tell of", "the audit log is broken"]),
    ];
    for (lie, evidence) in lies {
        block_on(async {
            let disk = prepared().await;
            disk.record();
            let fs = Arc::new(Intercepted(lie, disk.file_system()));
            let (past, process) = day(&disk, fs, || {}).await;
            all_is_promised(&past);
            let mut looked = 0;
            let mut found = None;
            for CrashState { after, disk: left } in disk.crash_states(2) {
                looked += 1;
                found = recover(&left, &past, after).await.err();
                if found.is_some() {
                    break;
                }
            }
            println!("{lie:?}: after {looked} states: {found:?}");
            let found_out = found.is_some_and(|violation| evidence.iter().any(|evidence| violation.contains(evidence)));
            assert!(
                found_out,
                "{looked} states, and nobody noticed for the right reason that the disk lies about {lie:?}"
            );
            process.end().await;
        });
    }
}
