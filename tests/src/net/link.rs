//! [`Link`]: a line between two networks, carried by a thread of this process. It owns the thread and both its ends.
//!
//! Each end is a TUN device. Packets from one network are read here, delayed according to the [`Shape`], and written to
//! the other. The thread runs at real-time priority where that is allowed.
#![expect(clippy::disallowed_methods, reason = "packets of real nodes travel in real time")]

use std::{
    fmt,
    io::{self, PipeReader, PipeWriter},
    os::fd::AsFd as _,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::{Builder, JoinHandle},
    time::{Duration, Instant},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
};
use tappers::{Interface, Tun};

use super::{
    lane::{Counts, Lane, MTU, Shape},
    space::Space,
};

/// Packets read of one end before the other has its turn.
const AT_ONCE: usize = 512;

/// Pause between two turns of a busy link that has a rate. Waking for each packet would cost more than carrying it.
const TICK: Duration = Duration::from_millis(1);

/// A direction of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// From the host.
    Up,
    /// To the host.
    Down,
}

/// An emulated line between two networks. Dropping it removes its devices.
pub struct Link {
    lanes: Arc<Mutex<[Lane; 2]>>,
    /// Closing it ends the thread.
    end: Option<PipeWriter>,
    thread: Option<JoinHandle<()>>,
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("lanes", &self.lanes).finish_non_exhaustive()
    }
}

impl Link {
    /// Ties two networks together: a device in each, by name, first the host's.
    pub(super) fn new(ends: [(&Space, &str); 2], shape: Shape, seed: u64) -> io::Result<Self> {
        let [host, other] = ends.map(|(space, name)| space.inside(|| device(name)));
        let (host, other) = (host?, other?);
        let lanes = Arc::new(Mutex::new([Lane::new(shape, seed), Lane::new(shape, !seed)]));
        let (stop, end) = io::pipe()?;
        let carried = Arc::clone(&lanes);
        let thread = Builder::new().name("link".into()).spawn(move || carry(&[host, other], &carried, &stop))?;
        Ok(Self { lanes, end: Some(end), thread: Some(thread) })
    }

    fn lanes(&self) -> MutexGuard<'_, [Lane; 2]> {
        locked(&self.lanes)
    }

    /// Sets the shape of both directions.
    pub fn shape(&self, shape: Shape) {
        self.shape_one(Way::Up, shape);
        self.shape_one(Way::Down, shape);
    }

    /// Sets the shape of one direction.
    pub fn shape_one(&self, way: Way, shape: Shape) {
        self.lanes()[way as usize].shape = shape;
    }

    /// Silently drops all packets from now on.
    pub fn cut(&self) {
        self.lanes().iter_mut().for_each(|lane| lane.cut(true));
    }

    /// Restores a cut link.
    pub fn heal(&self) {
        self.lanes().iter_mut().for_each(|lane| lane.cut(false));
    }

    /// The counters of one direction.
    pub fn counts(&self, way: Way) -> Counts {
        self.lanes()[way as usize].counts
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.end = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn locked(lanes: &Mutex<[Lane; 2]>) -> MutexGuard<'_, [Lane; 2]> {
    lanes.lock().unwrap_or_else(PoisonError::into_inner)
}

fn device(name: &str) -> io::Result<Tun> {
    let mut tun = Tun::new_named(Interface::new(name)?)?;
    tun.set_nonblocking(true)?;
    Ok(tun)
}

/// Carries packets until the other end of `stop` is closed.
fn carry(ends: &[Tun; 2], lanes: &Mutex<[Lane; 2]>, stop: &PipeReader) {
    // Without the program or the right the link still works, and counts the packets that are late.
    crate::process::raise_thread_priority(1);
    let begin = Instant::now();
    let ends = [ends[0].as_fd(), ends[1].as_fd()];
    let mut packet = [0; MTU];
    loop {
        let (mut next, mut is_busy) = (None, false);
        for (way, lane) in locked(lanes).iter_mut().enumerate() {
            let (now, before) = (begin.elapsed(), lane.counts);
            for _ in 0..AT_ONCE {
                let Ok(length) = rustix::io::read(ends[way], &mut packet) else { break };
                lane.take(&packet[..length], now);
            }
            while let Some(arrived) = lane.arrived(now) {
                // A device that is down, or full, loses the packet as any would.
                let _ = rustix::io::write(ends[1 - way], &arrived);
            }
            is_busy |= lane.shape.rate > 0 && lane.counts != before;
            next = match (next, lane.next()) {
                (Some(one), Some(other)) => Some(other.min(one)),
                (one, other) => one.or(other),
            };
        }
        let mut watched = [
            PollFd::new(stop, PollFlags::IN),
            PollFd::new(&ends[0], PollFlags::IN),
            PollFd::new(&ends[1], PollFlags::IN),
        ];
        let (count, patience) =
            if is_busy { (1, Some(TICK)) } else { (3, next.map(|at| at.saturating_sub(begin.elapsed()))) };
        match poll(&mut watched[..count], patience.map(timespec).as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => panic!("the link's devices can't be watched: {error}"),
        }
        if !watched[0].revents().is_empty() {
            return;
        }
    }
}

fn timespec(time: Duration) -> Timespec {
    Timespec { tv_sec: time.as_secs().cast_signed(), tv_nsec: time.subsec_nanos().into() }
}
