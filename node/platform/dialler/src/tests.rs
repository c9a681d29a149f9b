//! The order, timing and errors of attempts, in virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Waker};

use super::*;

#[derive(Clone, Debug, Default)]
struct VirtualClock(Arc<AtomicU64>);

impl Clock for VirtualClock {
    fn now(&self) -> protocol::Timestamp {
        protocol::Timestamp(0)
    }

    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.0.load(Relaxed))
    }

    fn sleep(&self, time: Duration) -> Sleep {
        let (clock, due) = (self.clone(), self.monotonic() + time);
        Box::pin(poll_fn(move |_| if clock.monotonic() >= due { Poll::Ready(()) } else { Poll::Pending }))
    }
}

impl VirtualClock {
    /// Returns the outcome, and the milliseconds that it took.
    fn finish<T>(&self, work: impl Future<Output = T>) -> (T, u64) {
        let mut work = pin!(work);
        loop {
            if let Poll::Ready(outcome) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return (outcome, self.0.load(Relaxed));
            }
            assert!(self.0.fetch_add(10, Relaxed) < 60_000, "the race does not end");
        }
    }
}

#[test]
fn the_first_address_that_accepts_wins() {
    // One letter for each address, a capital for IPv6: accepts, late, refuses, no route, silent.
    for (script, expected, millis) in [
        ("Aa", Ok(0), 0),
        ("aA", Ok(0), 0),
        ("Sa", Ok(1), 250),
        ("SSSSSSSSSa", Ok(9), 250),
        ("SSssa", Ok(4), 1000),
        ("Nra", Ok(2), 0),
        ("Sra", Ok(2), 250),
        ("Lsr", Ok(0), 3000),
        ("NNr", Err(ErrorKind::ConnectionRefused), 0),
        ("rrrrrrrra", Err(ErrorKind::ConnectionRefused), 0),
        ("", Err(ErrorKind::NotFound), 0),
    ] {
        let clock = &VirtualClock::default();
        let ip = |letter: char| if letter.is_uppercase() { [0_u8; 16].into() } else { [0_u8; 4].into() };
        let addresses = script.chars().zip(0..).map(|(letter, port)| SocketAddr::new(ip(letter), port)).collect();
        let (outcome, took) = clock.finish(connect(clock, addresses, |to| async move {
            match script.as_bytes()[usize::from(to.port())].to_ascii_lowercase() {
                b'a' => {}
                b'l' => clock.sleep(Duration::from_secs(3)).await,
                b'r' => return Err(ErrorKind::ConnectionRefused.into()),
                b'n' => return Err(ErrorKind::NetworkUnreachable.into()),
                _ => pending().await,
            }
            Ok(to.port())
        }));
        assert_eq!((outcome.map_err(|error| error.kind()), took), (expected, millis), "{script}");
    }
}

#[test]
fn the_deadline_keeps_the_errors_so_far() {
    let clock = VirtualClock::default();
    let mut race = Race::<(), _>::new(&clock);
    race.add(pending());
    race.add(async { Err("certificate") });
    assert_eq!(clock.finish(race.run(clock.sleep(Duration::from_secs(5)))), (Err(vec!["certificate"]), 5000));
}
