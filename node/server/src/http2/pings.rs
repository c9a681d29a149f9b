//! The pings of an HTTP/2 connection, which measure its round trip and detect a client that has gone.

use std::future::{pending, poll_fn};
use std::time::Duration;

use base::cost::Mutex;
use h2::{Ping, PingPong};
use protocol::io::Clock;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::request_body::OpenBodies;
use crate::traffic::Traffic;

/// The longest interval between pings, and the longest silence after one.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// The round trip of one connection.
#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    shortest: Mutex<Option<Duration>>,
    wanted: Notify,
}

impl RoundTrip {
    /// The shortest time that a ping took. Longer ones include queues, which a larger window would only lengthen.
    pub(super) fn shortest(&self) -> Option<Duration> {
        *self.shortest.lock()
    }

    /// Has the next ping sent early.
    pub(super) fn measure_again(&self) {
        self.wanted.notify_one();
    }

    fn record(&self, took: Duration) {
        let mut shortest = self.shortest.lock();
        *shortest = Some(shortest.map_or(took, |before| before.min(took)));
    }
}

/// Pings the client, and returns when it has fallen silent. The first ping leaves at once, before queues build up.
pub(super) async fn until_silent(
    pings: Option<PingPong>,
    round_trip: &RoundTrip,
    traffic: &Traffic,
    bodies: &OpenBodies,
    clock: &dyn Clock,
) {
    let Some(mut pings) = pings else { return pending().await };
    while pings.send_ping(Ping::opaque()).is_ok() {
        let sent = clock.monotonic();
        loop {
            let received = traffic.bytes_received();
            tokio::select! {
                biased;
                _ = poll_fn(|cx| pings.poll_pong(cx)) => break,
                () = sleep(KEEP_ALIVE) => {}
            }
            // A pong can wait long behind the data on a slow link, or in a socket that the node does not read.
            if traffic.bytes_received() == received && !bodies.lock().is_full() {
                return;
            }
        }
        round_trip.record(clock.monotonic().saturating_sub(sent));
        tokio::select! {
            biased;
            () = round_trip.wanted.notified() => {}
            () = sleep(KEEP_ALIVE) => {}
        }
    }
    // The connection has ended, and reports the reason itself.
    pending().await
}
