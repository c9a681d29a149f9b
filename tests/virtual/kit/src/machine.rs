//! [`Machine`]: a simulated computer for one site, with its faults.

use std::net::Ipv4Addr;

use simulations::{Rng, SimDisk};
use tests::net::Space;
use tests::node::{Setup, TestNode};
use virtual_os::{Line, MachineId};

use crate::disks;

/// The port of the mesh at every machine.
const MESH_PORT: u16 = 7420;

/// A computer with its own address, loopback, line, clock and disk. Clients of its node run on it, so no cut stops them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine(MachineId);

impl Machine {
    /// Adds a machine with an empty disk.
    pub fn new(line: Line) -> Self {
        let id = virtual_os::add_machine(line);
        disks::set(id, SimDisk::new());
        Self(id)
    }

    /// The address at which other machines reach it.
    pub fn address(self) -> Ipv4Addr {
        virtual_os::address_of(self.0)
    }

    /// Its network, for `Setup::space` and for running a client or a server there.
    pub fn space(self) -> Space {
        Space::of_simulated_machine(self.0)
    }

    /// The setup of a site on this machine, which founds a mesh or joins one with an invitation.
    pub fn setup(self, invitation: Option<String>) -> Setup {
        let config = format!("[mesh]\nlisten = \"{}:{MESH_PORT}\"\n", self.address());
        let environment = invitation.map(|token| ("PORTOLAN__MESH__JOIN".to_owned(), token)).into_iter().collect();
        Setup { config, environment, space: Some(self.space()), ..Setup::default() }
    }

    /// Cuts its line.
    pub fn cut(self) {
        self.change_line(|line| line.is_cut = true);
    }

    /// Restores its line.
    pub fn connect(self) {
        self.change_line(|line| line.is_cut = false);
    }

    /// Changes its line, such as the delay or the loss.
    pub fn change_line(self, change: impl FnOnce(&mut Line)) {
        virtual_os::change_line(self.0, change);
    }

    /// Sets whether it can't reach another machine, although both lines work.
    pub fn set_apart(self, other: Self, is_apart: bool) {
        virtual_os::set_apart(self.0, other.0, is_apart);
    }

    /// Sets the seconds by which its calendar clock is ahead, at once.
    pub fn set_clock_error(self, seconds: i64) {
        virtual_os::set_clock_error(self.0, seconds);
    }

    /// Its disk. The handle is good until its node is killed or loses power.
    pub fn disk(self) -> SimDisk {
        disks::get(self.0).expect("each added machine has a disk")
    }

    /// Cuts the power: its node ends, if it runs, and any part of the data that was not synced is lost.
    pub fn power_cut(self, node: &mut TestNode) {
        if !node.has_ended() {
            node.kill9();
        }
        let mut random = Rng::from_seed(crate::seed()).fork(&format!("power cut at {:?}", crate::elapsed()));
        disks::set(self.0, self.disk().crash(&mut random));
    }
}
