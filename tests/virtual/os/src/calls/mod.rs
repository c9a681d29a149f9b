//! The functions that take the place of those of libc. The linker prefers them, because they are in the program.
//!
//! # Safety
//! Each has the contract of the function that it replaces, and relies on nothing else. For a thread outside the simulation
//! it calls that function.

mod sockets;
mod system;
mod threads;

use std::ffi::c_int;
use std::io;

/// Defines a function of libc. The body runs for simulated threads, and returns `None` to pass the call on.
macro_rules! replace {
    ($(#[$attribute:meta])* fn $name:ident($($argument:ident: $type:ty),* $(,)?) -> $result:ty $body:block) => {
        $(#[$attribute])*
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            #[allow(unused_variables, unused_unsafe, reason = "the caller's types are fixed by libc")]
            unsafe fn simulated($($argument: $type),*) -> Option<$result> {
                // SAFETY: see the module.
                unsafe { $body }
            }
            // SAFETY: see the module.
            unsafe {
                let result = crate::scheduler::simulated().and_then(|_| simulated($($argument),*));
                result.unwrap_or_else(|| crate::real::call!($name($($argument: $type),*) -> $result))
            }
        }
    };
}
use replace;

/// Sets `errno`, and returns the result of a call that has failed.
fn fail<T: From<i8>>(code: c_int) -> T {
    // SAFETY: the location is the calling thread's own.
    unsafe { *libc::__errno_location() = code };
    T::from(-1)
}

/// Converts an outcome to the convention of libc.
fn finish<T: From<i8>>(outcome: io::Result<T>) -> T {
    outcome.unwrap_or_else(|error| fail(error.raw_os_error().unwrap_or(libc::EIO)))
}
