//! Gives turns to threads. A thread runs until it waits, and then chooses the next one itself.
//!
//! A thread whose event has happened becomes due after a random latency, so that seeds try different orders. Time jumps to
//! the moment at which the next thread or packet is due.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::world::{Random, World, world};
use crate::{MachineId, ProcessId, real};

/// The first work of a new thread.
pub type Inheritance = Box<dyn FnOnce() + Send>;

/// The time for which a thread steps back when it yields. A loop that yields so lets time pass.
pub(crate) const YIELD: Duration = Duration::from_micros(20);

/// The longest latency of most wake-ups, and that of one in [`SLOW_ONE_IN`], in microseconds.
const USUAL_LATENCY: u64 = 100;
const SLOW_LATENCY: u64 = 3000;
const SLOW_ONE_IN: u64 = 16;

thread_local! {
    // Neither has a destructor, so both can be read while a thread ends.
    static ME: Cell<Option<&'static Thread>> = const { Cell::new(None) };
    static CHILDRENS_PROCESS: Cell<Option<ProcessId>> = const { Cell::new(None) };
}

pub(crate) struct Thread {
    number: u32,
    pub(crate) process: ProcessId,
    machine: AtomicU32,
    /// 1 when it has been given the turn, and has not taken it yet.
    gate: AtomicU32,
}

impl Thread {
    pub(crate) fn machine(&self) -> MachineId {
        self.machine.load(Ordering::Relaxed)
    }

    pub(crate) fn set_machine(&self, machine: MachineId) -> MachineId {
        self.machine.swap(machine, Ordering::Relaxed)
    }

    fn give_turn(&self) {
        self.gate.store(1, Ordering::Release);
        real::wake(&self.gate);
    }

    fn await_turn(&self) {
        while self.gate.swap(0, Ordering::Acquire) == 0 {
            real::wait_while_zero(&self.gate);
        }
    }
}

/// The event that a thread waits for, besides its deadline.
pub(crate) enum Event {
    Nothing,
    /// A wake-up of the futex at this address.
    Futex(usize),
    /// The readiness of one of these descriptors.
    Descriptors(Vec<libc::pollfd>),
    /// The end of a thread.
    End(libc::pthread_t),
}

struct Waiter {
    thread: &'static Thread,
    event: Event,
    due: Option<Duration>,
    has_happened: bool,
}

pub(crate) struct Threads {
    /// In the order in which they began to wait.
    waiters: Vec<Waiter>,
    alive: BTreeSet<libc::pthread_t>,
    count: u32,
    random: Random,
    /// Whether the event of the running thread had happened when it got the turn.
    has_happened: bool,
}

impl Threads {
    pub(crate) const fn new(random: Random) -> Self {
        Self { waiters: Vec::new(), alive: BTreeSet::new(), count: 0, random, has_happened: false }
    }

    fn add(&mut self, process: ProcessId, machine: MachineId) -> &'static Thread {
        self.count += 1;
        let machine = AtomicU32::new(machine);
        Box::leak(Box::new(Thread { number: self.count, process, machine, gate: AtomicU32::new(0) }))
    }

    /// Makes a waiter due, because its event has happened.
    fn notify(&mut self, index: usize, now: Duration) {
        let longest = if self.random.below(SLOW_ONE_IN) == 0 { SLOW_LATENCY } else { USUAL_LATENCY };
        let due = now + Duration::from_micros(self.random.below(longest));
        let waiter = &mut self.waiters[index];
        waiter.due = Some(waiter.due.map_or(due, |deadline| deadline.min(due)));
        waiter.event = Event::Nothing;
        waiter.has_happened = true;
    }

    /// Notifies at most `most` of the threads that wait for an event, and returns their number.
    pub(crate) fn notify_all(&mut self, now: Duration, most: usize, is_meant: impl Fn(&Event) -> bool) -> usize {
        let mut count = 0;
        for index in 0..self.waiters.len() {
            if count < most && is_meant(&self.waiters[index].event) {
                self.notify(index, now);
                count += 1;
            }
        }
        count
    }

    pub(crate) fn is_alive(&self, handle: libc::pthread_t) -> bool {
        self.alive.contains(&handle)
    }

    /// Leaves the waiting threads of a process waiting for ever.
    pub(crate) fn forget(&mut self, process: ProcessId) {
        self.waiters.retain(|waiter| waiter.thread.process != process);
    }
}

impl World {
    /// Notifies the threads whose descriptors are ready, and lets the network read what was sent.
    fn poll_descriptors(&mut self) {
        let mut descriptors = self.network.readable_ends();
        let of_network = descriptors.len();
        let mut owners = Vec::new();
        for (index, waiter) in self.threads.waiters.iter().enumerate() {
            if let Event::Descriptors(own) = &waiter.event {
                descriptors.extend(own);
                owners.resize(owners.len() + own.len(), index);
            }
        }
        if real::poll(&mut descriptors) <= 0 {
            return;
        }
        self.network.read_ends(&descriptors[..of_network], self.now);
        for (descriptor, owner) in descriptors[of_network..].iter().zip(owners) {
            if descriptor.revents != 0 {
                self.threads.notify(owner, self.now);
            }
        }
    }

    /// Lets time pass until a thread is due, and takes that one from the waiters.
    fn next_thread(&mut self) -> &'static Thread {
        loop {
            self.poll_descriptors();
            let waiters = self.threads.waiters.iter().enumerate();
            let awake = waiters.filter(|(_, waiter)| !self.processes.get(waiter.thread.process).is_paused);
            let first = awake.filter_map(|(index, waiter)| Some((waiter.due?, index))).min();
            let packet = self.network.next_due().filter(|packet| first.is_none_or(|(thread, _)| *packet <= thread));
            let Some(due) = packet.or(first.map(|(due, _)| due)) else { real::abort("all threads wait for ever") };
            self.now = self.now.max(due);
            if self.now > self.time_limit {
                real::abort("the limit of virtual time is over");
            }
            let (None, Some((_, index))) = (packet, first) else {
                self.network.deliver(self.now, &mut self.trace);
                continue;
            };
            let waiter = self.threads.waiters.remove(index);
            self.threads.has_happened = waiter.has_happened;
            self.trace.update(&waiter.thread.number.to_le_bytes()).update(&self.now.as_nanos().to_le_bytes());
            self.processes.switch_to(waiter.thread.process);
            return waiter.thread;
        }
    }
}

/// The calling thread, if it is simulated.
pub(crate) fn simulated() -> Option<&'static Thread> {
    ME.get()
}

pub(crate) fn me() -> &'static Thread {
    simulated().expect("this thread is part of a simulation")
}

pub(crate) fn adopt_first_thread() {
    ME.set(Some(world().threads.add(0, 0)));
}

/// Gives the turn away until an event or a deadline. Returns whether the event has happened.
pub(crate) fn wait(event: Event, deadline: Option<Duration>) -> bool {
    let thread = me();
    let next = {
        let mut world = world();
        if !world.processes.get(thread.process).has_ended {
            world.threads.waiters.push(Waiter { thread, event, due: deadline, has_happened: false });
        }
        world.next_thread()
    };
    if !std::ptr::eq(next, thread) {
        next.give_turn();
        thread.await_turn();
    }
    world().threads.has_happened
}

/// The moment at which a time will have passed. `None` is never.
pub(crate) fn after(time: Duration) -> Option<Duration> {
    world().now.checked_add(time)
}

pub(crate) fn sleep(time: Duration) {
    wait(Event::Nothing, after(time));
}

/// Runs `spawn`, whose new threads belong to another process.
pub(crate) fn with_children_in(process: ProcessId, spawn: impl FnOnce()) {
    CHILDRENS_PROCESS.set(Some(process));
    spawn();
    CHILDRENS_PROCESS.set(None);
}

/// Describes a thread that the calling one is about to start.
pub(crate) fn new_child() -> &'static Thread {
    let parent = me();
    world().threads.add(CHILDRENS_PROCESS.get().unwrap_or(parent.process), parent.machine())
}

/// Makes a thread that has been started due.
pub(crate) fn admit(thread: &'static Thread, handle: libc::pthread_t) {
    let world = &mut *world();
    world.threads.alive.insert(handle);
    world.threads.waiters.push(Waiter { thread, event: Event::Nothing, due: None, has_happened: false });
    world.threads.notify(world.threads.waiters.len() - 1, world.now);
}

/// The first call of a new thread. It returns with the thread's first turn.
pub(crate) fn begin(thread: &'static Thread) {
    thread.await_turn();
    ME.set(Some(thread));
}

/// The last call of a thread.
pub(crate) fn end(handle: libc::pthread_t) {
    let next = {
        let world = &mut *world();
        world.threads.alive.remove(&handle);
        world.threads.notify_all(world.now, usize::MAX, |event| matches!(event, Event::End(other) if *other == handle));
        world.next_thread()
    };
    ME.set(None);
    next.give_turn();
}
