//! A small operating system for tests: threads, clocks, randomness and IPv4, all of which repeat from a seed.
//!
//! A program that links this crate gets its own versions of some functions of libc (`calls`). They pass through until
//! [`start`]. From then on, the calling thread and all its descendants take turns. Only one of them runs, until it waits,
//! and time passes only while all of them wait. So the code under test needs no change, and neither do its libraries.
//!
//! Threads belong to *processes*, which have their own variables and output, and can be paused and killed. Processes run
//! on *machines*, which have an address, a loopback and a clock. No socket reaches the real network.
//!
//! It needs Linux with glibc. Files are the real ones.
#![cfg(all(target_os = "linux", target_env = "gnu"))]

mod calls;
mod host;
mod network;
mod process;
mod real;
mod scheduler;
mod world;

use std::net::Ipv4Addr;
use std::time::Duration;

pub use host::{move_standard_input, processor_time, with_fixed_addresses};
pub use network::Line;
pub use process::{Command, ProcessId};
pub use scheduler::Inheritance;
use world::world;

/// A machine. The first one runs the test.
pub type MachineId = u32;

/// Makes the calling thread the first of a simulation. It can't be undone.
///
/// The program ends with a message once more than `time_limit` has passed. A thread that starts another calls `inherit`,
/// and the new thread begins with the result.
pub fn start(seed: u64, time_limit: Duration, inherit: fn() -> Inheritance) {
    real::raise_file_limit();
    world::create(seed, time_limit, inherit);
    scheduler::adopt_first_thread();
}

/// The virtual time since the start.
pub fn elapsed() -> Duration {
    world().now
}

/// Lets time pass as if all machines were suspended, so that each timer that is due fires once.
pub fn skip(time: Duration) {
    let mut world = world();
    world.now += time;
    world.time_limit += time;
}

/// A digest of all turns so far, with their times, and of all bytes that sockets have received. Two runs of a seed have the same.
pub fn fingerprint() -> String {
    world().trace.finalize().to_hex()[..16].to_owned()
}

/// Adds a machine.
pub fn add_machine(line: Line) -> MachineId {
    world().network.add_machine(line)
}

/// The address under which other machines reach one.
pub fn address_of(machine: MachineId) -> Ipv4Addr {
    network::address_of(machine)
}

/// Changes the line of a machine.
pub fn change_line(machine: MachineId, change: impl FnOnce(&mut Line)) {
    let mut line = *world().network.line(machine);
    change(&mut line);
    *world().network.line(machine) = line;
}

/// Sets whether two machines can't reach each other, although their lines work.
pub fn set_apart(one: MachineId, other: MachineId, is_apart: bool) {
    world().network.set_apart(one, other, is_apart);
}

/// Sets the seconds by which the calendar clock of a machine is ahead.
pub fn set_clock_error(machine: MachineId, seconds: i64) {
    world().clock_errors.insert(machine, seconds);
}

/// Moves the calling thread to a machine, and returns the one that it was on. Its new sockets and processes are there.
pub fn enter_machine(machine: MachineId) -> MachineId {
    scheduler::me().set_machine(machine)
}

/// The machine of the calling thread.
pub fn current_machine() -> MachineId {
    scheduler::me().machine()
}

/// The process of the calling thread. That of the test is 0.
pub fn current_process() -> ProcessId {
    scheduler::me().process
}

/// Creates a process on the machine of the calling thread, and runs `spawn`. A thread that `spawn` starts is in that process.
pub fn start_process(command: Command, spawn: impl FnOnce(ProcessId)) -> ProcessId {
    let id = world().processes.add(command);
    scheduler::with_children_in(id, || spawn(id));
    id
}

/// Ends a process at once: its threads never run again, and its sockets close. If it is the caller's, the calling thread
/// goes on until it ends or waits.
pub fn kill(process: ProcessId) {
    let mut world = world();
    world.processes.get(process).has_ended = true;
    world.threads.forget(process);
    world.network.close_all(process);
}

/// Sets whether the threads of a process get no turns.
pub fn set_paused(process: ProcessId, is_paused: bool) {
    world().processes.get(process).is_paused = is_paused;
}

/// Whether the threads of a process get no turns.
pub fn is_paused(process: ProcessId) -> bool {
    world().processes.get(process).is_paused
}

/// Ends the program without running any destructor, since other threads are in the middle of their work.
pub fn exit(code: i32) -> ! {
    // SAFETY: it takes no pointer.
    unsafe { libc::_exit(code) }
}
