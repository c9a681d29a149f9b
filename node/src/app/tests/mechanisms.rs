//! Rules for every registered worker, peer protocol and table of local state. A new one enters these tests by itself.

use std::io::ErrorKind;
use std::sync::atomic::AtomicU32;
use std::task::Poll;

use base::workers::{Supervisor, Worker};
use client::test_support::ManualClock;
use mesh::link::memory::Wire;
use mesh::link::{Lane, LinkLimits, StreamError};
use mesh::ports::{PeerTerms, Services as _};
use protocol::identity::NodeKey;
use site::rpc::Callers;
use site::services::SiteServices;
use storage::meta::local_table;

use super::grants::{Calendar, Running, eventually, place};
use super::*;

tokio::task_local!(static HURRIED: ());

/// Makes a worker's first run panic at its first wait, and counts the later runs that get as far.
fn panicking_once(Worker { name, period, work }: Worker, restarts: Arc<AtomicU32>) -> Worker {
    let runs = AtomicU32::new(0);
    Worker {
        name,
        period: period.min(Some(Duration::from_secs(1))),
        work: Box::new(move || {
            let (mut real, run, restarts) = (work(), runs.fetch_add(1, Ordering::Relaxed), Arc::clone(&restarts));
            Box::pin(async move {
                let first = std::future::poll_fn(|cx| Poll::Ready(real.as_mut().poll(cx))).await;
                assert!(run > 0, "on purpose");
                restarts.fetch_add(u32::from(run == 1), Ordering::Relaxed);
                if first.is_pending() {
                    real.await;
                }
            })
        }),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_worker_works_again_after_a_panic() {
    let hub = Running::start(&Calendar::new(), None).await;
    let ((_dir, config), env) = (place(), Environment::real());
    sites::take_up(&config, &env, &hub.invite("shop", false).await, &mut |_| {}).await.unwrap();
    let (node, restarts) = (Node::open(&config, &env, &mut None).await.unwrap(), Arc::<AtomicU32>::default());
    node.register();
    let workers = std::mem::take(&mut node.registrations.lock().workers);
    let count = workers.len() as u64;
    let names = Vec::from_iter(workers.iter().map(|worker| worker.name));
    for worker in workers {
        node.handles.supervisor.start(panicking_once(worker, Arc::clone(&restarts)), &node.workers, &env.clock);
    }
    eventually("all restarts", async || u64::from(restarts.load(Ordering::Relaxed)) == count).await;

    // A newcomer gets ready only by the work of several of them.
    assert!(node.handles.site.is_catching_up());
    let part = MeshRuntime::take(node.runtime_config(&config)).await.unwrap();
    eventually("the first reconciliation", async || !node.handles.site.is_catching_up()).await;
    let status = async || node.services.admin.quick_status().await.unwrap();
    eventually("successful rounds", async || {
        status().await.workers.iter().filter(|it| it.last_success.is_some()).count() > 20
    })
    .await;
    assert!(
        status()
            .await
            .workers
            .iter()
            .all(|worker| (worker.panics == 1 || !names.contains(&&*worker.name)) && !worker.failing)
    );
    assert_eq!(node.workers.panics(), count);

    node.registrations.lock().worker("hopeless", &(), async |()| panic!("for good"));
    node.registrations.lock().start(&node.handles.supervisor, &env.clock);
    eventually("a fault", async || {
        status()
            .await
            .problem(protocol::Timestamp(0))
            .is_some_and(|(_, text)| text == "a worker keeps failing: hopeless")
    })
    .await;
    node.stop(&config, &part).await.unwrap();
    hub.stop().await;
}

#[tokio::test]
async fn a_round_may_go_on_after_a_stop_but_cannot_hold_it_up() {
    const SECOND: Duration = Duration::from_secs(1);
    let manual = ManualClock::new();
    let clock: Arc<dyn Clock> = Arc::new(manual.clone());
    let scope = TaskScope::new();
    let step = Arc::<AtomicU32>::default();
    let mut registrations = Registrations::new(scope.clone(), Arc::default());
    let parts = (scope.clone(), Arc::clone(&clock), Arc::clone(&step));
    registrations.periodic("unanswered", Duration::ZERO, &parts, async |(scope, clock, step)| {
        step.store(1, Ordering::Relaxed);
        scope.stopping().await;
        step.store(2, Ordering::Relaxed);
        clock.sleep(wiring::ROUND_END - SECOND).await;
        step.store(3, Ordering::Relaxed);
        std::future::pending::<()>().await;
    });
    registrations.start(&Supervisor::default(), &clock);
    eventually("the round", async || step.load(Ordering::Relaxed) == 1).await;
    // The limit counts from the stop, and not from the start of the round.
    manual.advance(2 * wiring::ROUND_END);

    let passing_time = async {
        eventually("the stop", async || step.load(Ordering::Relaxed) == 2).await;
        manual.advance(wiring::ROUND_END - SECOND);
        eventually("work after the stop", async || step.load(Ordering::Relaxed) == 3).await;
        manual.advance(SECOND);
    };
    let (left, ()) = tokio::join!(scope.stop(WORKERS_END), passing_time);
    assert_eq!(left, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_protocol_refuses_oversized_stalled_and_unauthorised_requests() {
    let clock = Calendar::with_sleeps(|time| HURRIED.try_with(|()| Duration::from_millis(10)).unwrap_or(time));
    let ((dir, config), clock) = (place(), Arc::new(clock));
    let running = Running::open(dir, config, Environment { clock, ..Environment::real() }).await;
    let (authority, shop) = (running.node.storage.secret.key(), NodeKey([7; 32]));
    let services = SiteServices { site: Arc::clone(&running.node.handles.site), condition: Arc::new(Default::default) };
    let wire = Wire::new(Arc::new(RealClock::new()));
    let (ours, theirs) = wire.link(shop, authority, Lane::Blob, LinkLimits::default());
    let refusal = async |head: &str, peer, terms, bytes: usize| {
        let (mut send, _recv) = ours.open(head.as_bytes()).await.unwrap();
        let served = services.serve(peer, terms, theirs.accept().await.unwrap());
        let outcome = match bytes {
            0 => HURRIED.scope((), served).await,
            _ => tokio::join!(served, send.send(vec![0xff; bytes].into())).0,
        };
        outcome.expect_err(head)
    };
    let protocols = Vec::from_iter(running.node.protocols.get().unwrap().list());
    assert!(protocols.len() >= 19);
    for (head, callers, max_request) in protocols {
        // These are the only exceptions to `Members`, each way.
        assert_eq!(callers == Callers::AlsoLapsed, head == "renew/1");
        assert_eq!(
            callers == Callers::Authorities,
            ["freeze/1", "positions/1", "pushed-parts/1", "spare-line/1", "upload/1", "written/1"].contains(&head)
        );
        if callers != Callers::AlsoLapsed {
            assert_eq!(refusal(head, authority, PeerTerms::RenewOnly, 0).await.kind(), ErrorKind::PermissionDenied);
        }
        if callers == Callers::Authorities {
            assert_eq!(refusal(head, shop, PeerTerms::Full, 0).await.kind(), ErrorKind::PermissionDenied);
        }
        // Without a request nothing is read, and the link refuses larger frames by itself.
        if max_request > 0 {
            assert_eq!(refusal(head, authority, PeerTerms::Full, 0).await.kind(), ErrorKind::TimedOut, "{head}");
        }
        if (1..Lane::Blob.max_frame()).contains(&max_request) {
            let error = refusal(head, authority, PeerTerms::Full, max_request + 1).await;
            assert!(matches!(error.downcast(), Ok(StreamError::Frame(_))), "{head}");
        }
    }
    assert_eq!(refusal("unknown/1", authority, PeerTerms::Full, 0).await.kind(), ErrorKind::Unsupported);
    running.stop().await;
}

#[test]
fn local_tables_do_not_overlap_and_read_the_rows_of_released_versions() {
    let tables_of = |name: &str| Vec::from_iter(local_table::declared().filter(|table| name.starts_with(table.prefix)));
    for table in local_table::declared() {
        assert_eq!(tables_of(table.prefix).len(), 1, "{}", table.prefix);
    }
    for line in include_str!("released_rows.txt").lines().filter(|line| !line.starts_with('#')) {
        let (name, hex) = line.rsplit_once('=').unwrap();
        let value =
            Vec::from_iter((0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()));
        assert!(tables_of(name).first().is_some_and(|table| (table.decodes)(&value)), "{name}");
    }
}
