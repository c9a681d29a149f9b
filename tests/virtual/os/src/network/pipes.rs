//! One direction of a TCP connection between two machines. It delays the bytes, and keeps them while a line is cut.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use super::Lines;
use crate::{MachineId, real};

/// The most bytes of one read, and the most reads that are on their way.
const CHUNK: usize = 64 << 10;
const WINDOW: usize = 32;

/// The time until the next attempt, if the receiver has no room, and if a line is cut.
const RETRY_WHEN_FULL: Duration = Duration::from_millis(10);
const RETRY_WHEN_CUT: Duration = Duration::from_secs(1);

pub(super) struct Pipe {
    from: (MachineId, Arc<OwnedFd>),
    to: (MachineId, Arc<OwnedFd>),
    /// The bytes on their way, with their arrival. An empty chunk is the end.
    chunks: VecDeque<(Duration, Vec<u8>)>,
    has_read_all: bool,
}

impl Pipe {
    pub(super) fn both_ways(one: (MachineId, OwnedFd), other: (MachineId, OwnedFd)) -> [Self; 2] {
        let one = (one.0, Arc::new(one.1));
        let other = (other.0, Arc::new(other.1));
        let pipe = |from, to| Self { from, to, chunks: VecDeque::new(), has_read_all: false };
        [pipe(one.clone(), other.clone()), pipe(other, one)]
    }

    pub(super) fn readable_end(&self) -> libc::pollfd {
        let wants_more = !self.has_read_all && self.chunks.len() < WINDOW;
        // `poll` skips a negative descriptor.
        libc::pollfd { fd: if wants_more { self.from.1.as_raw_fd() } else { -1 }, events: libc::POLLIN, revents: 0 }
    }

    pub(super) fn read(&mut self, now: Duration, lines: &Lines) {
        let mut chunk = vec![0; CHUNK];
        let length = real::receive(self.from.1.as_raw_fd(), &mut chunk, 0).unwrap_or(0);
        chunk.truncate(length);
        self.has_read_all = length == 0;
        self.chunks.push_back((now + lines.delay(self.from.0, self.to.0), chunk));
    }

    pub(super) fn next_due(&self) -> Option<Duration> {
        self.chunks.front().map(|(arrival, _)| *arrival)
    }

    /// Hands over the bytes that have arrived. Returns whether more may come.
    pub(super) fn deliver(&mut self, now: Duration, lines: &Lines) -> bool {
        while let Some((arrival, chunk)) = self.chunks.front_mut().filter(|(arrival, _)| *arrival <= now) {
            if !lines.are_connected(self.from.0, self.to.0) {
                *arrival = now + RETRY_WHEN_CUT;
                continue;
            }
            if chunk.is_empty() {
                real::shut_down(self.to.1.as_raw_fd(), libc::SHUT_WR);
                return false;
            }
            match real::send(self.to.1.as_raw_fd(), chunk) {
                Ok(sent) if sent == chunk.len() => drop(self.chunks.pop_front()),
                Ok(sent) => drop(chunk.drain(..sent)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => *arrival = now + RETRY_WHEN_FULL,
                Err(_) => {
                    // The receiver has closed its socket, so the sender's next write must fail.
                    real::shut_down(self.from.1.as_raw_fd(), libc::SHUT_RD);
                    return false;
                }
            }
        }
        true
    }
}
