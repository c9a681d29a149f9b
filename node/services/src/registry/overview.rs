//! The state of the mesh for administrators.
