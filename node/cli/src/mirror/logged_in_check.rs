//! The part of `mirror setup --check` that needs a log-in: a private pull and a push by Docker or Podman.
//!
//! The node counts these probes only if they come with credentials or a token, so they fail where a runtime reaches the
//! registry but not its token service.

use api_types::system::PROBE_PROJECT;
use protocol::Digest;

use super::Runtime;
use crate::failure::Failure;
use crate::programs::output;

/// The words of Docker when a node asks for a password and it has none.
const NOT_LOGGED_IN: &str = "no basic auth credentials";

/// The number of zeros that make an archive without files.
const EMPTY_TAR: usize = 1024;

impl Runtime {
    /// The program that can also push.
    pub(super) const fn client(self) -> Option<&'static str> {
        match self {
            Self::Docker => Some("docker"),
            Self::Podman => Some("podman"),
            Self::Containerd | Self::Crio | Self::K3s | Self::Rke2 => None,
        }
    }
}

/// The name of the image that stands for a probe.
pub(super) fn image_of(host: &str, probe: &Digest) -> String {
    format!("{host}/{PROBE_PROJECT}/{}:probe", probe.hex())
}

pub(super) fn lacks_login(error: &str) -> bool {
    error.contains(NOT_LOGGED_IN)
}

/// An empty image in a runtime's store, which is removed again.
pub(super) struct EmptyImage<'a> {
    program: &'a str,
    name: &'a str,
}

impl<'a> EmptyImage<'a> {
    pub(super) fn new(program: &'a str, name: &'a str) -> Result<Self, Failure> {
        // The snap of Docker sees no temporary file of ours.
        let import = format!("head -c {EMPTY_TAR} /dev/zero | \"$0\" import - \"$1\"");
        output("sh", &["-c", &import, program, name], &[])?;
        Ok(Self { program, name })
    }
}

impl Drop for EmptyImage<'_> {
    fn drop(&mut self) {
        drop(output(self.program, &["rmi", self.name], &[]));
    }
}
