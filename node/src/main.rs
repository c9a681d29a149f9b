//! The program `portolan`: everything is in the library.

use std::process::ExitCode;

/// musl's own allocator has one lock for all threads. mimalloc reads the page size at run time, which arm64 needs: its
/// kernels use 4, 16 or 64 KiB. `deploy/build` turns huge pages off, since they inflate resident memory.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::main(&node::app::host(node::app::Environment::real()))
}
