//! Slots for costly work, with a concurrency limit, a quota per party, and a short fair queue.
//!
//! State: the holders of slots, and the waiters. A free slot goes to the party that holds the fewest, and among equals
//! to the one that has waited longest. A full queue drops the newest request of the party with the most.

use std::collections::{HashMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, MutexGuard};

use tokio::sync::oneshot;

use crate::cost::Mutex;

/// The tenant that work is accounted to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Tenant {
    /// An anonymous client, by address or network.
    Address(IpAddr),
    /// A user, by ID.
    User(u32),
    /// A robot, by ID.
    Robot(u32),
    /// The robots and webhooks of all projects that a user owns. A stolen one must not use up the user's own quota.
    RobotsOf(u32),
    /// All robots of an administrator's project.
    Project(protocol::record::ScopeId),
    /// The machine's own operator.
    Operator,
}

/// The address by which a client is counted: one party has a whole /64 of IPv6 addresses.
#[must_use]
pub fn client_network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(v4) => v4.into(),
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
    }
}

/// The concurrency and queue limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkLimits {
    /// The total number of slots.
    pub slots: usize,
    /// The slots per party.
    pub slots_each: usize,
    /// The total number of queued requests.
    pub waiting: usize,
    /// The queued requests per party.
    pub waiting_each: usize,
}

impl WorkLimits {
    /// Limits for work that pulls wait for. The queue is long enough for a cluster that pulls with one account.
    #[must_use]
    pub const fn for_pulls(places: usize, slots_each: usize) -> Self {
        Self { slots: places, slots_each, waiting: 4096, waiting_each: 2048 }
    }
}

/// The queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many requests are already waiting")]
pub struct WorkQueueFull;

/// The slots for one kind of work. Cheap to clone; all clones share them.
#[derive(Clone, Debug)]
pub struct WorkSlots {
    bounds: WorkLimits,
    state: Arc<Mutex<State>>,
}

/// One slot, released on drop.
#[derive(Debug)]
pub struct WorkSlot {
    of: WorkSlots,
    tenant: Tenant,
}

#[derive(Debug, Default)]
struct State {
    taken: usize,
    shares: HashMap<Tenant, Share>,
    /// The parties that wait, the next one first; each once.
    line: VecDeque<Tenant>,
}

#[derive(Debug, Default)]
struct Share {
    taken: usize,
    waiting: VecDeque<oneshot::Sender<WorkSlot>>,
}

impl State {
    /// Removes cancelled waiters and idle parties.
    fn forget_gone(&mut self) {
        for share in self.shares.values_mut() {
            share.waiting.retain(|waiting| !waiting.is_closed());
        }
        self.shares.retain(|_, share| share.taken > 0 || !share.waiting.is_empty());
        let shares = &self.shares;
        self.line.retain(|tenant| shares.get(tenant).is_some_and(|share| !share.waiting.is_empty()));
    }

    /// Frees space in a full queue for a party with `own` queued requests, at the cost of a party that is left with no
    /// fewer.
    fn drop_from_longest(&mut self, own: usize) -> bool {
        let longest = self.shares.values_mut().map(|share| &mut share.waiting).max_by_key(|waiting| waiting.len());
        longest.filter(|waiting| waiting.len() > own + 1).and_then(VecDeque::pop_back).is_some()
    }

    /// Dequeues the next waiter and reserves a slot for it, if one is free.
    fn next(&mut self, bounds: &WorkLimits) -> Option<(Tenant, oneshot::Sender<WorkSlot>)> {
        self.forget_gone();
        if self.taken >= bounds.slots {
            return None;
        }
        let shares = &self.shares;
        let taken = self.line.iter().enumerate().filter_map(|(at, tenant)| Some((shares.get(tenant)?.taken, at)));
        let (_, at) = taken.min().filter(|(taken, _)| *taken < bounds.slots_each)?;
        let tenant = self.line.remove(at)?;
        let share = self.shares.get_mut(&tenant)?;
        let next = share.waiting.pop_front()?;
        if !share.waiting.is_empty() {
            self.line.push_back(tenant);
        }
        share.taken += 1;
        self.taken += 1;
        Some((tenant, next))
    }
}

impl WorkSlots {
    /// Creates slots that are all free.
    #[must_use]
    pub fn new(bounds: WorkLimits) -> Self {
        Self { bounds, state: Arc::default() }
    }

    /// The limits.
    #[must_use]
    pub const fn bounds(&self) -> &WorkLimits {
        &self.bounds
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Waits for a slot until it is this party's turn. Dropping the future leaves the queue.
    ///
    /// # Errors
    /// [`WorkQueueFull`], at once or when the request is dropped in favour of another party.
    pub async fn take(&self, tenant: Tenant) -> Result<WorkSlot, WorkQueueFull> {
        let waiting = self.line_up(tenant)?;
        self.hand_on();
        waiting.await.map_err(|_| WorkQueueFull)
    }

    fn line_up(&self, tenant: Tenant) -> Result<oneshot::Receiver<WorkSlot>, WorkQueueFull> {
        let mut state = self.state();
        state.forget_gone();
        let in_all: usize = state.shares.values().map(|share| share.waiting.len()).sum();
        let is_free = state.taken < self.bounds.slots;
        let share = state.shares.entry(tenant).or_default();
        let of_tenant = share.waiting.len();
        let is_next = is_free && of_tenant == 0 && share.taken < self.bounds.slots_each;
        // A request that gets a slot at once does not count against the queue limits.
        if !is_next
            && (of_tenant >= self.bounds.waiting_each
                || (in_all >= self.bounds.waiting && !state.drop_from_longest(of_tenant)))
        {
            return Err(WorkQueueFull);
        }
        let (sender, receiver) = oneshot::channel();
        state.shares.entry(tenant).or_default().waiting.push_back(sender);
        if of_tenant == 0 {
            state.line.push_back(tenant);
        }
        Ok(receiver)
    }

    /// Hands free slots to the next waiters.
    fn hand_on(&self) {
        loop {
            let Some((tenant, next)) = self.state().next(&self.bounds) else { return };
            // If the waiter has just gone, the slot is dropped and passed on.
            drop(next.send(WorkSlot { of: self.clone(), tenant }));
        }
    }

    /// Returns the number of slots taken and of waiters.
    #[must_use]
    pub fn load(&self) -> (usize, usize) {
        let state = self.state();
        let open = |share: &Share| share.waiting.iter().filter(|waiting| !waiting.is_closed()).count();
        (state.taken, state.shares.values().map(open).sum())
    }
}

impl Drop for WorkSlot {
    fn drop(&mut self) {
        let mut state = self.of.state();
        state.taken -= 1;
        if let Some(share) = state.shares.get_mut(&self.tenant) {
            share.taken -= 1;
        }
        drop(state);
        self.of.hand_on();
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::Pin;
    use std::task::{Context, Waker};

    use super::*;

    const A: Tenant = Tenant::User(1);
    const B: Tenant = Tenant::User(2);

    fn places() -> WorkSlots {
        WorkSlots::new(WorkLimits { slots: 3, slots_each: 2, waiting: 4, waiting_each: 3 })
    }

    type Taking<'a> = Pin<Box<dyn Future<Output = Result<WorkSlot, WorkQueueFull>> + 'a>>;

    /// Requests a slot and polls once.
    fn ask(places: &WorkSlots, tenant: Tenant) -> (Taking<'_>, Option<Result<WorkSlot, WorkQueueFull>>) {
        let mut taking: Taking<'_> = Box::pin(places.take(tenant));
        let polled = poll(&mut taking);
        (taking, polled)
    }

    fn poll(taking: &mut Taking<'_>) -> Option<Result<WorkSlot, WorkQueueFull>> {
        match taking.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            std::task::Poll::Ready(done) => Some(done),
            std::task::Poll::Pending => None,
        }
    }

    #[test]
    fn no_party_takes_all_and_parties_take_turns() {
        let places = places();
        let first = ask(&places, A).1.unwrap().unwrap();
        let _second = ask(&places, A).1.unwrap().unwrap();
        let (mut a3, none) = ask(&places, A);
        assert!(none.is_none(), "one place is free, and not for who has their share");
        let (mut a4, _) = ask(&places, A);
        let b1 = ask(&places, B).1.unwrap().unwrap();
        let (mut b2, none) = ask(&places, B);
        assert!(none.is_none());
        assert_eq!(places.load(), (3, 3));
        drop(first);
        let a3 = poll(&mut a3).expect("it waited longest").unwrap();
        drop(a3);
        assert!(poll(&mut a4).is_none(), "the other party's turn");
        let b2 = poll(&mut b2).unwrap().unwrap();
        drop((b1, b2));
        assert!(poll(&mut a4).is_some());
    }

    #[test]
    fn a_full_line_refuses_and_who_went_away_does_not_stand_in_it() {
        let places = places();
        let held = [ask(&places, A), ask(&places, A)];
        let mut waiting = [ask(&places, A), ask(&places, A), ask(&places, A)];
        assert!(matches!(ask(&places, A).1, Some(Err(WorkQueueFull))), "three of a party wait");
        let other = ask(&places, B).1.unwrap().expect("there is a place");
        let fourth = [ask(&places, B), ask(&places, B)];
        assert!(matches!(poll(&mut waiting[2].0), Some(Err(WorkQueueFull))), "the longest party made room");
        assert!(matches!(ask(&places, B).1, Some(Err(WorkQueueFull))), "four wait in all");
        drop(waiting);
        assert_eq!(places.load(), (3, 2));
        assert!(ask(&places, A).1.is_none(), "it waits");
        drop((held, other, fourth));
        assert_eq!(places.load(), (0, 0));
        assert!(places.state().line.is_empty());
    }

    #[test]
    fn a_free_place_goes_to_the_party_with_the_fewest() {
        let places = WorkSlots::new(WorkLimits::for_pulls(2, 2));
        let (first, _second) = (ask(&places, A), ask(&places, A));
        let (mut earlier, mut later) = (ask(&places, A).0, ask(&places, B).0);
        drop(first);
        assert!(poll(&mut earlier).is_none() && poll(&mut later).is_some());
    }

    #[test]
    fn a_network_of_ipv6_is_one_party() {
        let of = |text: &str| client_network(text.parse().unwrap());
        assert_eq!((of("2001:db8::1"), of("::ffff:10.0.0.1")), (of("2001:db8::ffff:1"), of("10.0.0.1")));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
    }
}
