//! The calls for clocks, randomness, and the facts of a process.

use std::ffi::{c_char, c_int, c_uint, c_void};
use std::time::Duration;

use super::{fail, replace};
use crate::real;
use crate::scheduler::me;
use crate::world::world;

/// The monotonic clock at the start. It is large, so that a program can subtract a long time from it.
pub(super) const MONOTONIC_START: Duration = Duration::from_secs(100_000_000);

/// The calendar clock at the start: 15 January 2027, at 8:00 UTC.
const CALENDAR_START: Duration = Duration::from_secs(1_800_000_000);

/// The time that a reading of a clock takes. So no two are equal, and a loop that only reads the clock ends.
const READING: Duration = Duration::from_nanos(100);

/// The process id of the test. That of an init process would change what a program does.
const FIRST_PID: libc::pid_t = 1000;

replace! {
    fn clock_gettime(clock: libc::clockid_t, result: *mut libc::timespec) -> c_int {
        let mut world = world();
        let (start, error) = match clock {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => {
                let of_machine = world.clock_errors.get(&me().machine()).copied().unwrap_or(0);
                (CALENDAR_START, of_machine + world.processes.get(me().process).clock_error)
            }
            libc::CLOCK_PROCESS_CPUTIME_ID | libc::CLOCK_THREAD_CPUTIME_ID => return None,
            _ => (MONOTONIC_START, 0),
        };
        world.now += READING;
        let time = start + world.now;
        *result = libc::timespec { tv_sec: time.as_secs() as i64 + error, tv_nsec: time.subsec_nanos().into() };
        Some(0)
    }
}

/// # Safety
/// The buffer has that length.
pub(super) unsafe fn fill_randomly(buffer: *mut u8, length: usize) -> usize {
    if length > 0 {
        // SAFETY: by the contract of this function.
        world().entropy.fill(unsafe { std::slice::from_raw_parts_mut(buffer, length) });
    }
    length
}

replace! {
    /// This also seeds the order of each `HashMap`, and the choices of `tokio::select!`.
    fn getrandom(buffer: *mut u8, length: usize, flags: c_uint) -> isize {
        Some(fill_randomly(buffer, length) as isize)
    }
}

replace! {
    fn getpid() -> libc::pid_t {
        Some(FIRST_PID + me().process as libc::pid_t)
    }
}

replace! {
    /// Every machine has one core, so that a seed does the same on any computer.
    fn sched_getaffinity(process: libc::pid_t, size: usize, cores: *mut libc::cpu_set_t) -> c_int {
        cores.cast::<u8>().write_bytes(0, size);
        *cores.cast::<u8>() = 1;
        Some(0)
    }
}

replace! {
    fn isatty(descriptor: c_int) -> c_int {
        Some(0)
    }
}

replace! {
    fn write(descriptor: c_int, bytes: *const c_void, length: usize) -> isize {
        if descriptor > libc::STDERR_FILENO {
            return None;
        }
        let file = world().processes.get(me().process).redirect(descriptor);
        Some(real::call!(write(file: c_int, bytes: *const c_void, length: usize) -> isize))
    }
}

replace! {
    /// No other program is found, because it would run in real time, and with the real network.
    fn posix_spawnp(
        process: *mut libc::pid_t,
        program: *const c_char,
        actions: *const c_void,
        attributes: *const c_void,
        arguments: *const c_void,
        variables: *const c_void,
    ) -> c_int {
        Some(libc::ENOENT)
    }
}

replace! {
    fn fork() -> libc::pid_t {
        Some(fail(libc::ENOENT))
    }
}
