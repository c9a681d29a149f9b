//! Registry client activity since the node started, for the node's own history.

/// Counters that only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientTotals {
    /// Manifests downloaded.
    pub pulls: u64,
    /// Manifests pushed.
    pub pushes: u64,
    /// Responses with a status of 500 or above, excluding probes.
    pub errors: u64,
    /// Bytes sent below `/v2/`.
    pub served_bytes: u64,
    /// Bytes received below `/v2/`.
    pub received_bytes: u64,
    /// Bytes of blobs that proxy projects served from the disk.
    pub cache_saved_bytes: u64,
}
