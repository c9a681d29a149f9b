//! The state of the mesh: problems, links, and what a site lacks.

use super::route::Route;

pub(super) const ROUTES: &[Route] = &[];
