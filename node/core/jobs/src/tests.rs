//! The life of jobs, with a kind that does what its parameters say and a clock that sleepers advance.

use std::sync::atomic::{AtomicU32, Ordering};

use api_types::jobs::JobRequest;
use api_types::jobs::JobState::{self, Failed, Running, Stopped, Succeeded, Waiting};
use base::config::Config;
use base::os::until::until;
use base::workers::slots::{Tenant, WorkLimits, WorkSlots};
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::blobs::memory::MemoryBlobs;
use storage::meta::{ActorOrigin, AuditContext, MetaStore};
use storage::uploads::testing::TestDisk;

use crate::*;

/// Counts attempts.
type Host = Arc<AtomicU32>;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Probe {
    failures: u32,
    lines: usize,
    then: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    scope: String,
}

impl JobKind for Probe {
    type Service = Host;
    type Output = String;
    type Error = String;
    const RULES: JobRules = JobRules {
        queue: 2,
        keep: 3,
        storage: JobStorage::AtStartIfRequested,
        ..JobRules::new("probe", "", Removes::ByCount(|own| own.gc.history.0))
    };

    async fn run(&self, host: &Host, job: &JobHandle) -> Result<String, String> {
        (0..self.lines).for_each(|line| job.log(format!("{line}\n{}", "é".repeat(999))));
        match self.then.as_str() {
            _ if host.fetch_add(1, Ordering::Relaxed) < self.failures => return Err("temporary".into()),
            "refuse" => return Err("lasting".into()),
            "panic" => panic!("on purpose"),
            "hang" => job.stopping().await,
            "listen" => drop(job.reported_outcome().await?),
            _ => {}
        }
        Ok(self.then.clone())
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, output: &String) -> String {
        output.clone()
    }

    fn is_temporary(error: &String) -> bool {
        error == "temporary"
    }

    fn was_idle(output: &String) -> bool {
        output == "idle"
    }

    async fn runs_here(&self, _host: &Host) -> bool {
        self.then != "elsewhere"
    }
}

struct Bench {
    jobs: Arc<Jobs>,
    host: Arc<Host>,
    meta: Arc<MetaStore>,
    test_disk: TestDisk,
}

fn act() -> AuditContext {
    AuditContext { actor: "ann".into(), at: Timestamp(1), request: "r".into(), via: ActorOrigin::default() }
}

impl Bench {
    async fn with(rows: JobRows) -> Self {
        let (test_disk, meta, host) = (TestDisk::new(), Arc::new(MetaStore::in_memory()), Arc::<Host>::default());
        let clock: Arc<dyn Clock> = Arc::new(test_disk.clock.clone());
        let store = test_disk.store(Arc::clone(&meta), Arc::new(MemoryBlobs::new(Arc::clone(&clock))));
        let jobs = Jobs::new(store, clock, TaskScope::new());
        jobs.open(vec![JobKindEntry::of::<Probe>(&host)], &Config::default(), &Config::default(), rows).await.unwrap();
        Self { jobs, host, meta, test_disk }
    }

    async fn new() -> Self {
        Self::with(JobRows::new()).await
    }

    async fn rows(&self) -> JobRows {
        // A change of state is visible while its write is still under way.
        let _written = self.jobs.writing.lock().await;
        stored_rows(&self.meta).unwrap()
    }

    /// A new process that has only what this one stored.
    async fn restarted(&self) -> Self {
        Self::with(self.rows().await).await
    }

    async fn start(&self, parameters: Value) -> Result<JobInfo, JobError> {
        let request: JobRequest = serde_json::from_value(json!({ "kind": "probe", "parameters": parameters })).unwrap();
        self.jobs.start(request, act()).await
    }

    async fn schedule(&self, when: &str, then: &str) {
        let parameters = parameters_of(&Probe { then: then.into(), ..Probe::default() });
        self.jobs
            .set_schedule("probe", when.to_owned().try_into().unwrap(), Some(parameters), None, act().via)
            .await
            .unwrap();
    }

    async fn tick_after(&self, seconds: u64) {
        self.test_disk.clock.step(Duration::from_secs(seconds));
        self.jobs.tick().await;
    }

    /// Waits until the jobs, oldest first, have these states.
    async fn reaches(&self, states: &[JobState]) {
        let now = || self.jobs.list(Some("probe")).unwrap().iter().rev().map(|job| job.state).collect::<Vec<_>>();
        until(&format!("{states:?}"), || now() == states).await;
    }
}

#[tokio::test]
async fn only_temporary_errors_are_retried_with_growing_pauses() {
    for (parameters, state, attempts, seconds) in [
        (json!({}), Succeeded, 1, 0),
        (json!({ "failures": 1 }), Succeeded, 2, 30),
        (json!({ "failures": 9 }), Failed, 3, 90),
        (json!({ "then": "refuse" }), Failed, 1, 0),
        (json!({ "then": "panic" }), Failed, 1, 0),
        (json!({ "then": "listen" }), Failed, 1, 120),
    ] {
        let bench = Bench::new().await;
        bench.start(parameters.clone()).await.unwrap();
        bench.reaches(&[state]).await;
        let job = bench.restarted().await.jobs.get("probe-1").unwrap();
        let took = (job.ended.unwrap() - job.created) / 1000;
        assert_eq!((job.attempts, took, job.error.is_some()), (attempts, seconds, state == Failed), "{parameters}");
        assert_eq!(bench.jobs.retry("probe-1", act()).await.is_ok(), state == Failed);
    }
}

#[tokio::test]
async fn jobs_queue_up_to_a_limit_and_stop_running_or_waiting() {
    let (bench, hang) = (Bench::new().await, || json!({ "then": "hang" }));
    bench.start(hang()).await.unwrap();
    bench.start(hang()).await.unwrap();
    assert!(matches!(bench.start(hang()).await, Err(JobError::Busy(_))));
    bench.reaches(&[Running, Waiting]).await;
    bench.jobs.stop("probe-2", "ben").await.unwrap();
    bench.reaches(&[Running, Stopped]).await;
    bench.jobs.stop("probe-1", "ben").await.unwrap();
    let crashed_at_once = bench.restarted().await;
    for (bench, attempts) in [(bench, 1), (crashed_at_once, 0)] {
        bench.reaches(&[Stopped, Stopped]).await;
        assert_eq!(bench.host.load(Ordering::Relaxed), attempts);
    }
}

#[tokio::test]
async fn a_job_outlives_any_number_of_shutdowns_but_only_a_few_crashes() {
    for (is_orderly, state) in [(true, Running), (false, Failed)] {
        let mut bench = Bench::new().await;
        bench.start(json!({ "then": "hang" })).await.unwrap();
        for _ in 0..runner::MAX_CRASHES {
            bench.reaches(&[Running]).await;
            if is_orderly {
                assert_eq!(bench.jobs.scope.stop(Duration::from_secs(20)).await, 0);
            }
            bench = bench.restarted().await;
        }
        bench.reaches(&[state]).await;
    }
}

#[tokio::test]
async fn history_and_logs_are_bounded() {
    let bench = Bench::new().await;
    for _ in 0..5 {
        bench.jobs.run(&*bench.host, Probe { lines: 300, ..Probe::default() }, act()).await.unwrap();
    }
    assert_eq!(Vec::from_iter(bench.rows().await.into_keys()), ["probe.run.3", "probe.run.4", "probe.run.5"]);
    let log = bench.jobs.log("probe-5").unwrap();
    assert_eq!((log.lines.len(), log.dropped), (handle::LOG_LINES, 102));
    assert!(log.lines.iter().all(|line| line.text.len() <= handle::LINE_BYTES && !line.text.contains('\n')));
    assert_eq!(bench.restarted().await.start(json!({})).await.unwrap().id, "probe-6");
}

#[tokio::test]
async fn a_scheduled_job_starts_once_when_due_and_never_beside_the_previous_one() {
    for when in ["1h", "0 0 * * * *"] {
        for (then, states, runs) in [("work", &[Succeeded][..], 2), ("hang", &[Running], 1), ("elsewhere", &[], 0)] {
            let bench = Bench::new().await;
            bench.schedule(when, then).await;
            let bench = bench.restarted().await;
            for (seconds, states) in [(100, &[][..]), (5 * 3600, states), (1, states)] {
                bench.tick_after(seconds).await;
                bench.reaches(states).await;
            }
            bench.tick_after(3600).await;
            assert_eq!(bench.jobs.list(None).unwrap().len(), runs, "{when} {then}");
        }
    }
    // Off differs from no schedule: it lifts the size limit of the audit log.
    let bench = Bench::new().await;
    bench.schedule("off", "work").await;
    assert_eq!(bench.jobs.stored_schedule("probe").map(|set| set.when), Some(JobTiming::Off));
}

#[tokio::test]
async fn pauses_outlive_a_restart_and_missed_runs_become_one() {
    let bench = Bench::new().await;
    bench.schedule("1h", "work").await;
    bench.jobs.set_paused(vec!["probe", SCHEDULER], true).await.unwrap();
    let bench = bench.restarted().await;
    bench.tick_after(5 * 3600).await;
    assert_eq!(bench.jobs.list(None).unwrap(), []);
    bench.jobs.set_paused(vec![SCHEDULER], false).await.unwrap();
    bench.jobs.set_read_only(true);
    bench.tick_after(1).await;
    assert_eq!(bench.jobs.list(None).unwrap(), []);
    bench.jobs.set_read_only(false);
    bench.tick_after(1).await;
    until("the job notices the pause", || !bench.jobs.log("probe-1").unwrap().lines.is_empty()).await;
    assert_eq!((bench.jobs.get("probe-1").unwrap().state, bench.host.load(Ordering::Relaxed)), (Waiting, 0));
    bench.jobs.start_needed(&Probe { then: "work".into(), ..Probe::default() }).await;
    bench.jobs.set_paused(vec!["probe"], false).await.unwrap();
    bench.reaches(&[Succeeded]).await;
}

#[tokio::test]
async fn an_idle_scheduled_run_does_not_touch_the_store_or_the_history() {
    let bench = Bench::new().await;
    bench.jobs.run(&*bench.host, Probe { then: "idle".into(), ..Probe::default() }, act()).await.unwrap();
    bench.schedule("1m", "idle").await;
    bench.meta.refuse([MetaError::Busy]);
    for _ in 0..10 {
        bench.tick_after(60).await;
        bench.reaches(&[Succeeded]).await;
    }
    assert_eq!(bench.host.load(Ordering::Relaxed), 11);
    assert_eq!(bench.jobs.latest::<Probe>().unwrap().0, bench.test_disk.clock.now());
    assert!(bench.start(json!({})).await.is_err(), "an earlier call of the store would have used up the refusal");
}

#[tokio::test]
async fn on_a_full_disk_a_waited_job_runs_and_is_stored_later() {
    let bench = Bench::new().await;
    bench.meta.refuse((0..4).map(|_| MetaError::Full));
    assert!(matches!(bench.start(json!({})).await, Err(JobError::Meta(MetaError::Full))));
    bench.jobs.run(&*bench.host, Probe::default(), act()).await.unwrap();
    assert!(bench.rows().await.is_empty());
    bench.tick_after(15).await;
    bench.restarted().await.reaches(&[Succeeded]).await;
}

#[tokio::test]
async fn the_stored_form_stays_readable_and_unknown_rows_are_left_alone() {
    let job = json!({
        "info": { "id": "probe-7", "kind": "probe", "number": 7, "parameters": { "then": "x" }, "state": "running", "attempts": 1 },
        "act": act(), "log": { "dropped": 0, "lines": [{ "at": 1, "text": "a" }] }, "failures": 0, "crashes": 0, "newer": true,
    });
    let schedule = json!({ "when": "2h", "created": 1, "updated": 1 });
    let rows =
        [("probe.run.7", job), ("probe.schedule", schedule), ("probe.run.6", json!(0)), ("newer.run.1", json!(0))];
    let bench = Bench::with(rows.map(|(key, row)| (key.to_owned(), row.to_string().into_bytes())).into()).await;
    bench.reaches(&[Succeeded]).await;
    let job = bench.jobs.get("probe-7").unwrap();
    assert_eq!((job.attempts, job.result), (2, Some(json!("x"))));
    assert_eq!((bench.jobs.schedules()[0].when.as_str(), bench.rows().await.len()), ("2h", 4));
}

#[tokio::test]
async fn a_job_keeps_its_slot_when_the_caller_goes_away() {
    let bench = Bench::new().await;
    let slots = WorkSlots::new(WorkLimits { slots: 1, slots_each: 1, waiting: 0, waiting_each: 0 });
    let (slot, hang) = (slots.take(Tenant::User(1)).await.ok(), Probe { then: "hang".into(), ..Probe::default() });
    tokio::select! {
        _ = bench.jobs.run_in_slot(&*bench.host, hang, act(), slot) => panic!("the job ended"),
        () = bench.reaches(&[Running]) => {}
    }
    assert_eq!(slots.load(), (1, 0));
    bench.jobs.stop("probe-1", "ben").await.unwrap();
    until("a free slot", || slots.load() == (0, 0)).await;
}

#[tokio::test]
async fn one_account_does_not_push_another_out_of_the_history() {
    let bench = Bench::new().await;
    for account in ["ben", "ann", "ann", "ann", "ann"] {
        bench.jobs.run(&*bench.host, Probe::default(), AuditContext { actor: account.into(), ..act() }).await.unwrap();
    }
    assert_eq!(Vec::from_iter(bench.rows().await.into_keys()), ["probe.run.1", "probe.run.4", "probe.run.5"]);
}

#[tokio::test]
async fn the_scheduled_jobs_of_one_project_do_not_push_those_of_another_out() {
    let bench = Bench::new().await;
    for scope in ["quiet", "busy", "busy", "busy", "busy"] {
        let probe = Probe { scope: scope.into(), ..Probe::default() };
        bench.jobs.run(&*bench.host, probe, AuditContext { actor: "portolan".into(), ..act() }).await.unwrap();
    }
    assert_eq!(Vec::from_iter(bench.rows().await.into_keys()), ["probe.run.1", "probe.run.4", "probe.run.5"]);
}

#[tokio::test]
async fn the_next_run_counts_from_the_stop_of_an_overrun_job_also_after_a_restart() {
    // The clock starts at 22:13:20.
    for (when, wait) in [("1h", 3599), ("0 0 * * * *", 2799)] {
        let bench = Bench::new().await;
        bench.schedule(when, "hang").await;
        for _ in 0..3 {
            bench.tick_after(3600).await;
            bench.reaches(&[Running]).await;
        }
        bench.jobs.stop("probe-1", "ben").await.unwrap();
        bench.reaches(&[Stopped]).await;
        bench.tick_after(1).await;
        assert_eq!(bench.jobs.list(None).unwrap().len(), 1, "{when}");

        let default = DefaultSchedule { every: Duration::from_secs(7200), ..DefaultSchedule::default() };
        for (set, wait) in [(bench.jobs.stored_schedule("probe"), wait), (None, 7199)] {
            bench.jobs.state().of("probe").open_timer(default.clone(), default.every, set, &bench.test_disk.clock);
            let next = Timestamp(bench.jobs.schedule("probe").unwrap().next_run.unwrap());
            assert_eq!(next.since(bench.test_disk.clock.now()).as_secs(), wait, "{when}");
        }
    }
}

#[tokio::test]
async fn an_order_over_the_mesh_spares_what_the_site_keeps() {
    let site = protocol::delete_hold::ForwardingSite::of(&protocol::identity::NodeKey([1; 32]));
    let (own, mesh) = (act().via, ActorOrigin { forwarded_by: Some(site), ..act().via });
    let (minute, age) = (Duration::from_secs(60), Config::default().gc.history.0);
    for (way, via) in [("run", own), ("run", mesh), ("schedule", own), ("schedule", mesh), ("interval", mesh)] {
        let mut bench = Bench::new().await;
        match way {
            "run" => drop(bench.jobs.run(&*bench.host, Probe::default(), AuditContext { via, ..act() }).await),
            "schedule" => {
                bench.jobs.set_schedule("probe", JobTiming::Every(minute), None, None, via).await.unwrap();
                bench = bench.restarted().await;
            }
            _ => bench.jobs.set_default_interval("probe", minute),
        }
        bench.tick_after(120).await;
        bench.reaches(&[Succeeded]).await;
        bench.jobs.save().await.unwrap();
        // The site's own runs: one after a restart, and one when the order is old.
        let bench = bench.restarted().await;
        bench.start(json!({})).await.unwrap();
        bench.test_disk.clock.step(age * 2);
        bench.start(json!({})).await.unwrap();
        let spared = ["probe-1", "probe-2", "probe-3"].map(|id| bench.jobs.spared_age(&bench.jobs.job(id).unwrap()));
        let expected = (via == mesh).then_some(age);
        assert_eq!(spared, [expected, expected, None], "{way} {via:?}");
    }
}
