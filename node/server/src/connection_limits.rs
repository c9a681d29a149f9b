//! Connection limits of a listener, in total and per address, applied before anything is read.
//!
//! A full listener closes a connection of the address that has the most. State: the open connections of each address.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slots::client_network;
use tokio::sync::{Notify, oneshot};

use crate::traffic::Traffic;

/// Connections that one machine needs. Beyond these, an address can lose busy ones too.
const USUAL: usize = 32;

/// A connection is idle after this long without a request or a byte.
const IDLE: Duration = Duration::from_secs(1);

/// The bounds of a listener. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Intake {
    all: usize,
    per_address: usize,
    table: Arc<Mutex<Table>>,
    freed: Arc<Notify>,
}

/// A client's network; `None` for trusted proxies and the operator's socket, which have no limit of their own.
type Address = Option<IpAddr>;

#[derive(Debug, Default)]
struct Table {
    open: HashMap<Address, BTreeMap<u64, Connection>>,
    count: usize,
    last_id: u64,
}

#[derive(Debug)]
struct Connection {
    traffic: Arc<Traffic>,
    /// Its byte count when it was last seen busy, and that time. Only a full listener checks, so requests pay nothing
    /// for it.
    seen: (u64, Duration),
    /// Dropping this ends the connection.
    _keep: oneshot::Sender<()>,
}

/// The slot of one connection, released when dropped.
#[derive(Debug)]
pub(super) struct Place {
    intake: Intake,
    key: (Address, u64),
    kept: oneshot::Receiver<()>,
    /// Whether its address had the usual number of connections already.
    pub(super) is_extra: bool,
}

/// The reason why a connection gets no slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoSlot {
    /// Its address has reached its share: close it.
    Refused,
    /// All slots are in fair use: retry after [`Intake::changed`].
    Wait,
}

impl Connection {
    fn is_idle(&mut self, now: Duration) -> bool {
        let (moved, is_active) = self.traffic.progress();
        if is_active || moved != self.seen.0 {
            self.seen = (moved, now);
        }
        now.saturating_sub(self.seen.1) >= IDLE
    }
}

impl Table {
    /// Chooses the connection to evict for an address with `own` connections: the oldest idle one of an address with no
    /// fewer, else the newest of an address with unusually many. Addresses with more go first.
    fn victim(&mut self, own: usize, now: Duration) -> Option<(Address, u64)> {
        let candidates = self.open.iter_mut().filter(|(_, open)| open.len() >= own).filter_map(|(address, open)| {
            let idle = open.iter_mut().find_map(|(id, connection)| connection.is_idle(now).then_some(*id));
            let has_too_many = address.is_some() && open.len() > USUAL.max(2 * own);
            let id = idle.or_else(|| open.keys().next_back().copied().filter(|_| has_too_many))?;
            Some(((idle.is_some(), open.len()), (*address, id)))
        });
        candidates.max().map(|(_, key)| key)
    }

    fn remove(&mut self, (address, id): (Address, u64)) {
        let Some(open) = self.open.get_mut(&address) else { return };
        self.count -= usize::from(open.remove(&id).is_some());
        if open.is_empty() {
            self.open.remove(&address);
        }
    }
}

impl Intake {
    pub(super) fn new(all: usize, per_address: usize) -> Self {
        Self { all: all.max(1), per_address: per_address.max(1), table: Arc::default(), freed: Arc::default() }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Takes a slot for a connection from `address`, at the monotonic time `now`.
    pub(super) fn place(&self, address: Address, traffic: &Arc<Traffic>, now: Duration) -> Result<Place, NoSlot> {
        let (address, mut table) = (address.map(client_network), self.table());
        let own = table.open.get(&address).filter(|_| address.is_some()).map_or(0, BTreeMap::len);
        let is_extra = own >= USUAL;
        if own >= self.per_address {
            return Err(NoSlot::Refused);
        }
        if table.count >= self.all {
            // A connection that waits holds up all behind it, so an extra one may not.
            let victim = table.victim(own, now).ok_or(if is_extra { NoSlot::Refused } else { NoSlot::Wait })?;
            table.remove(victim);
        }
        table.count += 1;
        table.last_id += 1;
        let (id, (keep, kept)) = (table.last_id, oneshot::channel());
        let connection = Connection { traffic: Arc::clone(traffic), seen: (0, now), _keep: keep };
        table.open.entry(address).or_default().insert(id, connection);
        Ok(Place { intake: self.clone(), key: (address, id), kept, is_extra })
    }

    /// Returns when a connection has ended, or one may have become idle.
    pub(super) async fn changed(&self) {
        let _ = tokio::time::timeout(IDLE / 4, self.freed.notified()).await;
    }
}

impl Place {
    /// Returns when the slot has gone to another connection. This one must then close at once.
    pub(super) async fn evicted(&mut self) {
        let _ = (&mut self.kept).await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.intake.table().remove(self.key);
        self.intake.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {

    use base::os::RealClock;

    use super::*;

    /// Client 0 is a trusted proxy.
    fn address(client: u8) -> Address {
        (client > 0).then(|| IpAddr::from([10, 0, 0, client]))
    }

    fn traffic() -> Arc<Traffic> {
        Traffic::new(Arc::new(RealClock::new()))
    }

    #[test]
    fn an_address_has_its_share_and_gives_it_back() {
        let intake = Intake::new(10, 2);
        let take = |client| intake.place(address(client), &traffic(), Duration::ZERO);
        let held = [1, 1, 0, 0, 0].map(|client| take(client).unwrap());
        assert!(take(1).is_err() && take(2).is_ok());
        drop(held);
        assert!(take(1).is_ok());
        let table = intake.table();
        assert_eq!((table.open.len(), table.count), (0, 0));
    }

    #[test]
    fn a_full_listener_makes_room_at_the_cost_of_the_largest_address() {
        const BUSY: bool = true;
        // Two clients with their connections, the client that comes, and the one that loses a connection.
        for (open, comes, loses) in [
            ([(1, 3, !BUSY), (2, 5, !BUSY)], 3, Ok(2)),
            ([(1, 3, !BUSY), (2, 50, BUSY)], 3, Ok(1)),
            ([(1, 40, BUSY), (2, 50, BUSY)], 3, Ok(2)),
            ([(1, 40, BUSY), (2, 50, BUSY)], 1, Err(NoSlot::Refused)),
            ([(1, 3, !BUSY), (2, 50, BUSY)], 2, Err(NoSlot::Refused)),
            ([(1, 3, BUSY), (2, 32, BUSY)], 3, Err(NoSlot::Wait)),
            ([(0, 50, BUSY), (2, 5, BUSY)], 3, Err(NoSlot::Wait)),
            ([(0, 50, BUSY), (2, 40, BUSY)], 0, Ok(2)),
        ] {
            let (intake, mut held) = (Intake::new(open[0].1 + open[1].1, 100), Vec::new());
            for (client, count, is_busy) in open {
                let traffic = traffic();
                held.extend(
                    (0..count).map(|_| (client, intake.place(address(client), &traffic, Duration::ZERO).unwrap())),
                );
                traffic.moved(usize::from(is_busy));
            }
            let placed = intake.place(address(comes), &traffic(), IDLE);
            held.retain_mut(|(_, place)| place.kept.try_recv() == Err(oneshot::error::TryRecvError::Closed));
            assert_eq!(held.len(), usize::from(loses.is_ok()), "{open:?} {comes}");
            assert_eq!(placed.map(|_| held[0].0), loses, "{open:?} {comes}");
        }
    }
}
