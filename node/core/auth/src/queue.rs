//! The queue of log-ins waiting for password hashing. Few are hashed at a time, because each takes memory and a core.
//! State: the hashing slots and the waiters.
//!
//! The queue is bounded. When it is full, a log-in is dropped from the address with the most waiters, and within that
//! from the name with the most. So a flood from one address or for one name does not lock others out, and users who
//! share an address are rejected only when they fill the queue themselves. A previously verified password is never
//! rejected. Addresses take turns: only the first log-in of each waits for a slot, and the others wait behind it.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard, Weak};

use base::cost::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// The most log-ins that may wait. On a slow machine the last one waits some seconds.
const MOST: usize = 128;

/// The client address and account name of a log-in.
pub(super) type Whose = (Option<IpAddr>, Arc<str>);

#[derive(Debug)]
struct Waiter {
    whose: Whose,
    /// Held by the first log-in of its address.
    first: Arc<Semaphore>,
    /// Dropped when the waiter is evicted.
    _stay: oneshot::Sender<()>,
}

#[derive(Debug, Default)]
struct Waiting {
    next: u64,
    line: BTreeMap<u64, Waiter>,
    /// For each address, held by its first log-in with a previously verified password.
    remembered: HashMap<Option<IpAddr>, Weak<Semaphore>>,
}

/// The bounded, fair queue for password hashing.
#[derive(Debug)]
pub(super) struct Line {
    turns: Arc<Semaphore>,
    waiting: Mutex<Waiting>,
}

/// The queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Full;

/// A position in the queue, released on drop.
struct Place<'l>(&'l Line, u64);

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.waiting().line.remove(&self.1);
    }
}

impl Line {
    /// Creates a queue with `turns` concurrent slots.
    pub(super) fn new(turns: usize) -> Self {
        Self { turns: Arc::new(Semaphore::new(turns.max(1))), waiting: Mutex::default() }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }

    /// Waits for a slot, which is held until it is dropped.
    pub(super) async fn turn(&self, whose: Whose) -> Result<OwnedSemaphorePermit, Full> {
        let (place, first, left) = self.enter(whose)?;
        let turn = tokio::select! {
            biased;
            turn = self.turn_behind(&first) => turn,
            _ = left => Err(Full),
        };
        drop(place);
        turn
    }

    /// Waits for a slot for a previously verified password. The queue limit does not apply.
    pub(super) async fn sure_turn(&self, address: Option<IpAddr>) -> Result<OwnedSemaphorePermit, Full> {
        let first = {
            let mut waiting = self.waiting();
            waiting.remembered.retain(|_, first| first.strong_count() > 0);
            let known = waiting.remembered.entry(address).or_default();
            let first = known.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(1)));
            *known = Arc::downgrade(&first);
            first
        };
        self.turn_behind(&first).await
    }

    async fn turn_behind(&self, first: &Semaphore) -> Result<OwnedSemaphorePermit, Full> {
        let _first = first.acquire().await;
        Arc::clone(&self.turns).acquire_owned().await.map_err(|_| Full)
    }

    fn enter(&self, whose: Whose) -> Result<(Place<'_>, Arc<Semaphore>, oneshot::Receiver<()>), Full> {
        let mut waiting = self.waiting();
        let place = waiting.next;
        waiting.next += 1;
        if waiting.line.len() >= MOST {
            let leaves = who_leaves(&waiting.line, (place, &whose));
            if leaves == place {
                return Err(Full);
            }
            waiting.line.remove(&leaves);
        }
        let (stay, left) = oneshot::channel();
        let neighbour = waiting.line.values().find(|waiter| waiter.whose.0 == whose.0);
        let first = neighbour.map_or_else(|| Arc::new(Semaphore::new(1)), |waiter| Arc::clone(&waiter.first));
        waiting.line.insert(place, Waiter { whose, first: Arc::clone(&first), _stay: stay });
        Ok((Place(self, place), first, left))
    }

    /// The number of waiters.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.waiting().line.len()
    }

    /// Takes a free slot for a test to hold.
    #[cfg(test)]
    pub(super) fn hold(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.turns).try_acquire_owned().unwrap()
    }
}

/// Picks the waiter to evict: the latest for the name with the most log-ins, at the address with the most. The newcomer
/// counts too.
fn who_leaves(line: &BTreeMap<u64, Waiter>, (place, newcomer): (u64, &Whose)) -> u64 {
    let all = || line.iter().map(|(place, waiter)| (*place, &waiter.whose)).chain([(place, newcomer)]);
    let (mut of_address, mut of_name) = (HashMap::new(), HashMap::new());
    for (_, whose) in all() {
        *of_address.entry(whose.0).or_insert(0) += 1;
        *of_name.entry(whose).or_insert(0) += 1;
    }
    let most = all().max_by_key(|(place, whose)| (of_address.get(&whose.0), of_name.get(whose), *place));
    most.map_or(place, |(place, _)| place)
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    type Asked<'l> = Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, Full>> + 'l>>;

    /// Queues `count` log-ins, and returns those that still wait.
    fn flood<'l>(line: &'l Line, count: usize, whose: impl Fn(usize) -> (u8, String)) -> Vec<Asked<'l>> {
        let ask = |n| {
            let (from, name) = whose(n);
            Box::pin(line.turn((Some([192, 0, 2, from].into()), name.into()))) as Asked<'l>
        };
        (0..count).map(ask).filter_map(|mut asked| waits(&mut asked).then_some(asked)).collect()
    }

    fn waits(asked: &mut Asked<'_>) -> bool {
        matches!(asked.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Pending)
    }

    #[test]
    fn another_address_waits_for_one_log_in_of_a_flood() {
        let line = Line::new(1);
        let turn = line.hold();
        let mut many = flood(&line, 100, |n| (1, format!("name {n}")));
        let mut other = flood(&line, 1, |_| (2, "ann".into()));
        drop(turn);
        assert!(!waits(&mut many[0]) && waits(&mut many[1]) && !waits(&mut other[0]));
    }

    #[test]
    fn remembered_passwords_take_turns_by_address_too() {
        let line = Line::new(1);
        let turn = line.hold();
        let ask = |_| Box::pin(line.sure_turn(Some([192, 0, 2, 1].into()))) as Asked<'_>;
        let mut many: Vec<_> = (0..2 * MOST).map(ask).collect();
        assert!(many.iter_mut().all(waits), "none is refused");
        let mut other = flood(&line, 1, |_| (2, "ann".into()));
        drop(turn);
        assert!(!waits(&mut many[0]) && waits(&mut many[1]) && !waits(&mut other[0]));
    }

    #[tokio::test]
    async fn a_full_line_has_room_for_whoever_did_not_fill_it() {
        let line = Line::new(1);
        let turn = line.hold();
        let mut one_address = flood(&line, 200, |n| (1, format!("name {n}")));
        assert_eq!((one_address.len(), line.len()), (MOST, MOST), "more are refused");
        let mut other = flood(&line, 1, |_| (2, "ann".into()));
        assert_eq!((other.len(), line.len()), (1, MOST));
        assert_eq!(one_address.iter_mut().filter_map(|asked| (!waits(asked)).then_some(())).count(), 1);
        drop(one_address);
        let mut one_name = flood(&line, 200, |_| (1, "ann".into()));
        let mut beside = flood(&line, 1, |_| (1, "ben".into()));
        assert_eq!(beside.len(), 1, "also at the same address");
        assert_eq!(one_name.iter_mut().filter_map(|asked| (!waits(asked)).then_some(())).count(), 1);
        drop((one_name, turn));
        assert!(other.remove(0).await.is_ok() && beside.remove(0).await.is_ok());
        assert_eq!(line.len(), 0, "every place was given back");
    }
}
