//! Sites with wrong clocks.

use crate::node::TestNode;

/// A day, in seconds.
pub const DAY: i64 = 24 * 60 * 60;

/// Starts a node again with a clock that is so many seconds ahead.
pub fn restart_with_skew(node: &mut TestNode, skew: i64) {
    node.stop();
    node.setup_mut().skew = skew;
    node.restart();
}
