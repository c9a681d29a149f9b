//! Traits for Portolan's access to the operating system.
//!
//! Portolan gets time, randomness and files only through these. The daemon passes in the real implementations. A test
//! passes in ones that it steps, breaks and replays from a seed. They are in `protocol` because both `node` and
//! `simulations` implement them and neither may depend on the other. No implementation lives here.

mod clock;
mod disk;

pub use clock::{Clock, Entropy, Sleep, Timeout};
pub use disk::{Access, DirEntry, EntryKind, File, FileSystem, Space};
