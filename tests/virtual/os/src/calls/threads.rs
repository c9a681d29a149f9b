//! The calls by which threads start, end and wait. Rust's locks, channels and parkers all wait on a futex.

use std::ffi::{c_int, c_void};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use libc::{epoll_event, pollfd, pthread_t, timespec};

use super::system::{MONOTONIC_START, fill_randomly};
use super::{fail, replace};
use crate::real;
use crate::scheduler::{self, Event, Inheritance, Thread, YIELD};
use crate::world::world;

type Routine = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

struct NewThread {
    thread: &'static Thread,
    inheritance: Inheritance,
    routine: Routine,
    argument: *mut c_void,
}

/// The key whose destructor ends a thread's last turn. It runs after those of Rust's thread-locals, which may wake others.
fn end_key() -> libc::pthread_key_t {
    unsafe extern "C" fn end(_: *mut c_void) {
        // SAFETY: it takes no pointer.
        scheduler::end(unsafe { libc::pthread_self() });
    }
    static KEY: OnceLock<libc::pthread_key_t> = OnceLock::new();
    *KEY.get_or_init(|| {
        let mut key = 0;
        // SAFETY: the call writes only the key.
        unsafe { libc::pthread_key_create(&raw mut key, Some(end)) };
        key
    })
}

unsafe extern "C" fn run_thread(new: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` has made this box for this thread, with the routine and the argument of its caller.
    unsafe {
        let NewThread { thread, inheritance, routine, argument } = *Box::from_raw(new.cast());
        scheduler::begin(thread);
        libc::pthread_setspecific(end_key(), std::ptr::dangling());
        inheritance();
        routine(argument)
    }
}

replace! {
    fn pthread_create(
        handle: *mut pthread_t,
        attributes: *const libc::pthread_attr_t,
        routine: Routine,
        argument: *mut c_void,
    ) -> c_int {
        let thread = scheduler::new_child();
        let inherit = world().inherit;
        let new = Box::into_raw(Box::new(NewThread { thread, inheritance: inherit(), routine, argument })).cast();
        let start: Routine = run_thread;
        let code = real::call!(pthread_create(
            handle: *mut pthread_t, attributes: *const libc::pthread_attr_t, start: Routine, new: *mut c_void
        ) -> c_int);
        if code == 0 {
            scheduler::admit(thread, *handle);
        }
        Some(code)
    }
}

replace! {
    fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
        let is_alive = world().threads.is_alive(handle);
        if is_alive {
            scheduler::wait(Event::End(handle), None);
        }
        None
    }
}

replace! {
    /// Rust waits for futexes this way, and ring asks for randomness.
    fn syscall(number: i64, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> i64 {
        match number {
            libc::SYS_getrandom => Some(fill_randomly(a as *mut u8, b) as i64),
            libc::SYS_futex => Some(futex(a, b as c_int, c as u32, d as *const timespec)),
            _ => None,
        }
    }
}

/// # Safety
/// For a wait, the address is that of a word, and the timeout is valid or null.
unsafe fn futex(address: usize, operation: c_int, value: u32, timeout: *const timespec) -> i64 {
    // SAFETY: only a wait reads it. For a wake-up the caller passes none, and the register holds anything.
    let timeout = || unsafe { timeout.as_ref() };
    let deadline = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAIT => timeout().and_then(|time| scheduler::after(duration(time))),
        libc::FUTEX_WAIT_BITSET => timeout().map(|moment| duration(moment).saturating_sub(MONOTONIC_START)),
        libc::FUTEX_WAKE => {
            let world = &mut *world();
            let is_meant = |event: &Event| matches!(event, Event::Futex(other) if *other == address);
            return world.threads.notify_all(world.now, value as usize, is_meant) as i64;
        }
        other => real::abort(&format!("the futex operation {other} is not simulated")),
    };
    // SAFETY: by the contract of this function.
    if unsafe { AtomicU32::from_ptr(address as *mut u32) }.load(Ordering::SeqCst) != value {
        return fail(libc::EAGAIN);
    }
    if scheduler::wait(Event::Futex(address), deadline) { 0 } else { fail(libc::ETIMEDOUT) }
}

fn duration(time: &timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

replace! {
    fn sched_yield() -> c_int {
        scheduler::sleep(YIELD);
        Some(0)
    }
}

replace! {
    fn nanosleep(time: *const timespec, rest: *mut timespec) -> c_int {
        scheduler::sleep(duration(&*time));
        Some(0)
    }
}

replace! {
    fn clock_nanosleep(clock: libc::clockid_t, flags: c_int, time: *const timespec, rest: *mut timespec) -> c_int {
        let time = duration(&*time);
        let deadline = if flags == libc::TIMER_ABSTIME { Some(time.saturating_sub(MONOTONIC_START)) } else { scheduler::after(time) };
        scheduler::wait(Event::Nothing, deadline);
        Some(0)
    }
}

/// Repeats `check` whenever one of the descriptors is ready, until it gives something or a timeout in milliseconds is over.
fn wait_for(descriptors: &[pollfd], timeout: c_int, mut check: impl FnMut() -> c_int) -> c_int {
    let time = u64::try_from(timeout).map(|millis| Duration::from_millis(millis).max(YIELD));
    let deadline = time.ok().and_then(scheduler::after);
    loop {
        let found = check();
        if found != 0 || !scheduler::wait(Event::Descriptors(descriptors.to_vec()), deadline) {
            return found;
        }
    }
}

replace! {
    fn epoll_wait(epoll: c_int, events: *mut epoll_event, most: c_int, timeout: c_int) -> c_int {
        let at_once = 0;
        let check = || real::call!(epoll_wait(epoll: c_int, events: *mut epoll_event, most: c_int, at_once: c_int) -> c_int);
        Some(wait_for(&[pollfd { fd: epoll, events: libc::POLLIN, revents: 0 }], timeout, check))
    }
}

replace! {
    fn poll(first: *mut pollfd, count: libc::nfds_t, timeout: c_int) -> c_int {
        let descriptors = if count == 0 { &mut [] } else { std::slice::from_raw_parts_mut(first, count as usize) };
        let awaited = descriptors.to_vec();
        Some(wait_for(&awaited, timeout, || real::poll(descriptors)))
    }
}
