//! A busy machine, as one process sees it: the process runs for 1 ms in every 10.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

const RUNNING: Duration = Duration::from_millis(1);
const STOPPED: Duration = Duration::from_millis(9);

/// The real-time priority of the thread that sends the signals. A link's thread has a lower one, so that a full link
/// does not lengthen a turn.
const PRIORITY: u8 = 2;

/// Stops and continues a child of this process in turns, until `work` ends. The child runs afterwards.
pub(super) fn throttled<T>(child: u32, work: impl FnOnce() -> T) -> T {
    let pid = Pid::from_raw(child.cast_signed()).expect("a process id");
    std::thread::scope(|scope| {
        // The sender is dropped by a panic too, and that ends the thread.
        let (_working, ended) = mpsc::channel::<()>();
        let (starting, started) = mpsc::channel();
        scope.spawn(move || {
            tests::process::raise_thread_priority(PRIORITY);
            starting.send(()).expect("the caller waits");
            while ended.recv_timeout(RUNNING) == Err(RecvTimeoutError::Timeout) {
                kill_process(pid, Signal::STOP).expect("the process stops");
                sleep(STOPPED);
                kill_process(pid, Signal::CONT).expect("the process continues");
            }
        });
        started.recv().expect("the thread starts");
        work()
    })
}
