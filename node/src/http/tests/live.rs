//! Changes as they happen, the history of figures, and the configuration in force.
