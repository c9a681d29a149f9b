//! Timeouts on the node's clock.

use std::time::Duration;

use protocol::io::Clock;

use crate::error::{Stage, UpstreamError};
use crate::target::RemoteOrigin;

/// Runs `work` with a timeout of `limit`.
pub(super) async fn within<T>(
    clock: &dyn Clock,
    who: &RemoteOrigin,
    stage: Stage,
    limit: Duration,
    work: impl Future<Output = T>,
) -> Result<T, UpstreamError> {
    let done = clock.within(limit, work).await;
    done.ok_or_else(|| UpstreamError::Late { host: who.host().into(), stage, limit })
}
