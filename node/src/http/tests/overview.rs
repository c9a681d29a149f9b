//! The state of the mesh: problems, links, and what a site lacks.
