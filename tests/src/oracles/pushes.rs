//! Acknowledged pushes are served.

use super::{Pulled, is_refused};

/// Whether gates and blocks let an image pass, as far as the caller knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// None objects.
    Passes,
    /// One objects.
    Refused,
    /// The site may or may not know of one that objects.
    Unknown,
}

/// Checks the pull of an image whose push was acknowledged.
pub fn check_pull(digest: &str, admission: Admission, pulled: &Pulled) -> Result<(), String> {
    let is_served = pulled.as_deref() == Ok(digest);
    let is_right = match admission {
        Admission::Passes => is_served,
        Admission::Refused => is_refused(pulled),
        Admission::Unknown => is_served || is_refused(pulled),
    };
    if is_right {
        Ok(())
    } else {
        Err(format!("{digest} was acknowledged ({admission:?}), but a pull gets {pulled:?}"))
    }
}
