//! The real process that runs a simulation.

use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

/// Has a command start with the same addresses in each run, which some hash maps take as their seed, and end with its parent.
pub fn with_fixed_addresses(command: &mut Command) {
    // SAFETY: both calls are safe between `fork` and `exec`. A container may refuse the first, which the tests of repetition
    // would show if it mattered.
    unsafe {
        command.pre_exec(|| {
            libc::personality(libc::ADDR_NO_RANDOMIZE as libc::c_ulong);
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            Ok(())
        });
    }
}

/// Gives the standard input another number, and makes the standard input empty.
pub fn move_standard_input(descriptor: RawFd) {
    let empty = std::fs::File::open("/dev/null").expect("the system has /dev/null");
    // SAFETY: the program has opened too few files to own that number.
    unsafe {
        libc::dup2(libc::STDIN_FILENO, descriptor);
        libc::dup2(empty.as_raw_fd(), libc::STDIN_FILENO);
    }
}

/// The real processor time that the simulation has used.
pub fn processor_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only that value.
    unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
