//! Changes as they happen, the history of figures, and the configuration in force.

use super::route::Route;

pub(super) const ROUTES: &[Route] = &[];
