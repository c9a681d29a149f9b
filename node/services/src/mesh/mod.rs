//! This node in its mesh: what the mesh asks of a node, over the store and the directory.
//!
//! - [`roster`]: who is who, and who may hold what;
//! - [`records`]: the records of this node, for others to have and to add to;
//! - [`blobs`]: its blobs, for those that may have them;
//! - [`door`]: who may come in;
//! - [`invitation`], [`enrolment`] and [`site`]: who is taken in, whose rights end, what is known of all sites;
//! - [`ca`] and [`certificates`]: HTTPS by the mesh's own CA;
//! - [`accounts`]: log-in wherever a person belongs;
//! - [`forward`]: administration on its way to another site;
//! - [`home`]: tags of projects that have a home;
//! - [`root`]: what only the root may say, carried to its key and back;
//! - [`services`]: what this node does for peers beyond records.

pub mod accounts;
pub mod blobs;
pub mod ca;
pub mod certificates;
pub mod door;
pub mod enrolment;
pub mod forward;
pub mod home;
pub mod invitation;
pub mod records;
pub mod root;
pub mod roster;
pub mod services;
pub mod site;
mod tries;

pub use site::ending::{Ending, Written};
pub use site::enrolment::Enrol;
pub use site::renewal::Labels;
pub use site::rooted::RootAct;
pub use site::shown::some;
pub use site::shown::taken_out;
pub use site::{Invite, MeshError, OpenSite, Site};
