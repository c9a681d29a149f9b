//! The lines of the machines, which decide whether and when a packet arrives. All meet in one router.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use super::Datagram;
use crate::MachineId;
use crate::world::Random;

/// The address of the first machine, in the range that is reserved for tests.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);

/// The largest datagram between two machines.
const MAX_DATAGRAM: usize = 1472;

/// The time for which a firewall lets answers to a datagram in.
const MAPPING_LIFETIME: Duration = Duration::from_secs(60);

const LOOPBACK_DELAY: Duration = Duration::from_micros(50);

/// The connection of a machine to all others.
#[derive(Clone, Copy, Debug)]
pub struct Line {
    /// The time that a packet takes between the machine and the router.
    pub delay: Duration,
    /// The share of datagrams that are lost, in per cent. TCP loses nothing.
    pub loss: u8,
    /// Whether nothing passes.
    pub is_cut: bool,
    /// Whether a firewall lets in only the answers to the machine's own packets.
    pub only_dials_out: bool,
}

impl Default for Line {
    fn default() -> Self {
        Self { delay: Duration::from_millis(5), loss: 0, is_cut: false, only_dials_out: false }
    }
}

pub(crate) fn address_of(machine: MachineId) -> Ipv4Addr {
    Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + machine)
}

pub(super) struct Lines {
    all: Vec<Line>,
    apart: BTreeSet<(MachineId, MachineId)>,
    /// The time of the last datagram from an address behind a firewall to another.
    mappings: BTreeMap<(SocketAddrV4, SocketAddrV4), Duration>,
    random: Random,
}

impl Lines {
    pub(super) fn new(random: Random) -> Self {
        Self { all: vec![Line::default()], apart: BTreeSet::new(), mappings: BTreeMap::new(), random }
    }

    pub(super) fn add(&mut self, line: Line) -> MachineId {
        self.all.push(line);
        (self.all.len() - 1) as MachineId
    }

    pub(super) fn get(&mut self, machine: MachineId) -> &mut Line {
        &mut self.all[machine as usize]
    }

    pub(super) fn set_apart(&mut self, one: MachineId, other: MachineId, is_apart: bool) {
        for pair in [(one, other), (other, one)] {
            if is_apart {
                self.apart.insert(pair);
            } else {
                self.apart.remove(&pair);
            }
        }
    }

    /// The machine that has an address, as a sender sees it.
    pub(super) fn route(&self, sender: MachineId, from: SocketAddrV4, to: SocketAddrV4) -> Option<MachineId> {
        if to.ip().is_loopback() {
            return Some(sender);
        }
        let target = to.ip().to_bits().checked_sub(FIRST_ADDRESS.to_bits())?;
        let may_leave = target == sender || !from.ip().is_loopback();
        (may_leave && (target as usize) < self.all.len()).then_some(target)
    }

    pub(super) fn are_connected(&self, one: MachineId, other: MachineId) -> bool {
        let is_cut = self.all[one as usize].is_cut || self.all[other as usize].is_cut;
        one == other || !is_cut && !self.apart.contains(&(one, other))
    }

    pub(super) fn may_dial(&self, from: MachineId, to: MachineId) -> bool {
        from == to || self.are_connected(from, to) && !self.all[to as usize].only_dials_out
    }

    pub(super) fn delay(&self, from: MachineId, to: MachineId) -> Duration {
        if from == to { LOOPBACK_DELAY } else { self.all[from as usize].delay + self.all[to as usize].delay }
    }

    /// The machine at which a datagram arrives, and the time; `None` if it is lost.
    pub(super) fn carry(
        &mut self,
        sender: MachineId,
        datagram: &Datagram,
        now: Duration,
    ) -> Option<(MachineId, Duration)> {
        let target = self.route(sender, datagram.from, datagram.to)?;
        if target != sender {
            let out = self.all[sender as usize];
            let into = self.all[target as usize];
            if out.only_dials_out {
                self.mappings.insert((datagram.from, datagram.to), now);
            }
            let mapping = self.mappings.get(&(datagram.to, datagram.from));
            let is_let_in = !into.only_dials_out || mapping.is_some_and(|sent| now < *sent + MAPPING_LIFETIME);
            let is_lost =
                [out.loss, into.loss].iter().any(|loss| *loss > 0 && self.random.below(100) < u64::from(*loss));
            if !self.are_connected(sender, target) || !is_let_in || is_lost || datagram.bytes.len() > MAX_DATAGRAM {
                return None;
            }
        }
        Some((target, now + self.delay(sender, target)))
    }
}
