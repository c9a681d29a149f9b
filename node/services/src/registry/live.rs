//! Changes that a caller may learn of as they happen.
