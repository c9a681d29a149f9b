//! The functions of libc behind those that this crate replaces, and safe forms of the few that it uses itself.

use std::ffi::c_int;
use std::io;
use std::os::fd::{FromRawFd as _, OwnedFd, RawFd};
use std::sync::atomic::AtomicU32;

/// Calls libc's own version of a function. The types must be those of its declaration.
macro_rules! call {
    ($name:ident($($argument:ident: $type:ty),*) -> $result:ty) => {{
        static ADDRESS: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
        let mut address = ADDRESS.load(std::sync::atomic::Ordering::Relaxed);
        if address == 0 {
            address = libc::dlsym(libc::RTLD_NEXT, concat!(stringify!($name), "\0").as_ptr().cast()) as usize;
            ADDRESS.store(address, std::sync::atomic::Ordering::Relaxed);
        }
        std::mem::transmute::<usize, unsafe extern "C" fn($($type),*) -> $result>(address)($($argument),*)
    }};
}
pub(crate) use call;

/// Makes a system call.
///
/// # Safety
/// The arguments are valid for that call.
pub(crate) unsafe fn syscall(number: i64, [a, b, c, d, e, f]: [usize; 6]) -> i64 {
    // SAFETY: the 64-bit platforms pass variadic integers like others.
    unsafe { call!(syscall(number: i64, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> i64) }
}

/// Waits for real while a word is 0, or until a spurious wake-up.
pub(crate) fn wait_while_zero(word: &AtomicU32) {
    let operation = libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG;
    // SAFETY: the word outlives the call, and there is no timeout.
    unsafe { syscall(libc::SYS_futex, [word.as_ptr() as usize, operation as usize, 0, 0, 0, 0]) };
}

/// Wakes the thread that waits for a word.
pub(crate) fn wake(word: &AtomicU32) {
    let operation = libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG;
    // SAFETY: the word outlives the call.
    unsafe { syscall(libc::SYS_futex, [word.as_ptr() as usize, operation as usize, 1, 0, 0, 0]) };
}

/// Finds out which descriptors are ready, without waiting. Returns their number.
pub(crate) fn poll(descriptors: &mut [libc::pollfd]) -> c_int {
    let first = descriptors.as_mut_ptr();
    let count = descriptors.len() as libc::nfds_t;
    let timeout = 0;
    // SAFETY: the pointer and the count are those of one slice.
    unsafe { call!(poll(first: *mut libc::pollfd, count: libc::nfds_t, timeout: c_int) -> c_int) }
}

/// Receives from a socket, without waiting.
pub(crate) fn receive(socket: RawFd, buffer: &mut [u8], flags: c_int) -> io::Result<usize> {
    let flags = (flags | libc::MSG_DONTWAIT) as usize;
    let arguments = [socket as usize, buffer.as_mut_ptr() as usize, buffer.len(), flags, 0, 0];
    // SAFETY: the pointer and the length are those of one slice.
    counted(unsafe { syscall(libc::SYS_recvfrom, arguments) })
}

/// Sends to a socket, without waiting.
pub(crate) fn send(socket: RawFd, bytes: &[u8]) -> io::Result<usize> {
    let flags = (libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) as usize;
    // SAFETY: the pointer and the length are those of one slice.
    counted(unsafe { syscall(libc::SYS_sendto, [socket as usize, bytes.as_ptr() as usize, bytes.len(), flags, 0, 0]) })
}

fn counted(result: i64) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

/// Two connected local sockets, which block.
pub(crate) fn socket_pair() -> io::Result<[OwnedFd; 2]> {
    let mut pair = [0; 2];
    // SAFETY: the call fills the two places.
    counted(
        unsafe { libc::socketpair(libc::AF_UNIX, libc::SOCK_STREAM | libc::SOCK_CLOEXEC, 0, pair.as_mut_ptr()) }.into(),
    )?;
    // SAFETY: both are new, and have no other owner.
    Ok(pair.map(|descriptor| unsafe { OwnedFd::from_raw_fd(descriptor) }))
}

/// The number that the copies of an open socket share. `None` for any other descriptor.
pub(crate) fn socket_inode(descriptor: RawFd) -> Option<u64> {
    // SAFETY: zeros are a valid `stat`, and the call writes only there.
    let status = unsafe {
        let mut status: libc::stat = std::mem::zeroed();
        (libc::fstat(descriptor, &raw mut status) == 0).then_some(status)?
    };
    (status.st_mode & libc::S_IFMT == libc::S_IFSOCK).then_some(status.st_ino)
}

pub(crate) fn shut_down(socket: RawFd, how: c_int) {
    // SAFETY: it takes no pointer.
    unsafe { libc::shutdown(socket, how) };
}

pub(crate) fn set_nonblocking(descriptor: RawFd) {
    // SAFETY: it takes no pointer.
    unsafe { libc::fcntl(descriptor, libc::F_SETFL, libc::O_NONBLOCK) };
}

pub(crate) fn is_nonblocking(descriptor: RawFd) -> bool {
    // SAFETY: it takes no pointer.
    unsafe { libc::fcntl(descriptor, libc::F_GETFL) & libc::O_NONBLOCK != 0 }
}

/// Allows as many open files as the system does. Killed processes leave theirs open.
pub(crate) fn raise_file_limit() {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both calls use only that value.
    unsafe {
        libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit);
        limit.rlim_cur = limit.rlim_max;
        libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit);
    }
}

/// Ends the program because the simulation can't go on.
pub(crate) fn abort(cause: &str) -> ! {
    let line = format!("the simulation can't go on: {cause}\n");
    // SAFETY: the pointer and the length are those of one string.
    unsafe { syscall(libc::SYS_write, [2, line.as_ptr() as usize, line.len(), 0, 0, 0]) };
    crate::exit(1)
}
