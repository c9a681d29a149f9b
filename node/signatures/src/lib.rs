//! Verification of cosign and notation signatures, without I/O.
