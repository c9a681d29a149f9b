//! [`Space`]: an unnamed network namespace, which only this process holds open.
//!
//! A thread enters it while a closure runs. Sockets opened and processes started meanwhile stay in it. Its devices,
//! addresses and rules go with its last user, so nothing is left over even when the tests are killed.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::process::{Command, Stdio};
use std::sync::Arc;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::{process, simulator, tools};

/// The namespace the calling thread is in.
const HERE: &str = "/proc/thread-self/ns/net";

/// A network of its own, with nothing but a loopback at first. Clones are the same network.
#[derive(Clone, Debug)]
pub struct Space(Kind);

#[derive(Clone, Debug)]
enum Kind {
    Namespace(Arc<File>),
    SimulatedMachine(u32),
}

impl Space {
    /// Creates a network with its loopback up. Ends the test as not run where that is impossible.
    pub fn new() -> io::Result<Self> {
        if !super::is_possible() {
            tools::skip("it needs root, iproute2, nftables and /dev/net/tun");
        }
        // A process creates the namespace, and stays until it is held open here too.
        let mut first = Command::new(tools::require("unshare"))
            .args(["--net", "cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let held = {
            let (mut says, receives) = (first.stdin.take(), first.stdout.take());
            let there = says.as_mut().zip(receives).map(|(says, mut receives)| {
                let mut echo = [0];
                says.write_all(b".").and_then(|()| receives.read_exact(&mut echo))
            });
            match there {
                Some(Ok(())) => File::open(format!("/proc/{}/ns/net", first.id())),
                _ => Err(io::Error::other("this process may not make network namespaces")),
            }
        };
        first.wait()?;
        let space = Self(Kind::Namespace(Arc::new(held?)));
        space.inside(|| {
            process::output("ip", &["link", "set", "lo", "up"]);
            // Unsolicited IPv6 traffic would be counted on the links.
            fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1")
        })?;
        Ok(space)
    }

    /// The network of a machine of the installed simulator.
    pub fn of_simulated_machine(machine: u32) -> Self {
        Self(Kind::SimulatedMachine(machine))
    }

    /// Runs `act` with the calling thread in this network.
    pub fn inside<T>(&self, act: impl FnOnce() -> T) -> T {
        let back = Back(enter(&self.0));
        let done = act();
        drop(back);
        done
    }

    /// Runs `ip` with a line of arguments in it.
    #[track_caller]
    pub(super) fn ip(&self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        self.inside(|| process::output("ip", &words));
    }

    /// Has `nft` read rules in it, and returns its output.
    #[track_caller]
    pub(crate) fn rules(&self, rules: &str) -> String {
        self.inside(|| process::output("nft", &[rules]))
    }

    /// Sets a kernel parameter of this network, named by its path below `/proc/sys/net/ipv4`.
    pub fn set(&self, parameter: &str, value: &str) {
        let path = format!("/proc/sys/net/ipv4/{parameter}");
        self.inside(|| fs::write(path, value)).expect("a network of one's own can be set");
    }

    /// The path by which `ip` and `nsenter` find it.
    pub fn path(&self) -> String {
        let Kind::Namespace(namespace) = &self.0 else { panic!("no program can enter a simulated network") };
        format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd())
    }
}

/// Moves the calling thread to a network, and returns the one that it was in.
fn enter(network: &Kind) -> Kind {
    match network {
        Kind::Namespace(namespace) => {
            let before = File::open(HERE).expect("a thread knows its network");
            let kind = Some(LinkNameSpaceType::Network);
            move_into_link_name_space(namespace.as_fd(), kind).expect("the network can be entered");
            Kind::Namespace(Arc::new(before))
        }
        Kind::SimulatedMachine(machine) => {
            Kind::SimulatedMachine(simulator::installed().expect("this is a simulation").enter_machine(*machine))
        }
    }
}

/// Returns the thread to its namespace on drop, also after a panic.
struct Back(Kind);

impl Drop for Back {
    fn drop(&mut self) {
        enter(&self.0);
    }
}
