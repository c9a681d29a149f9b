//! The month's bytes on this site's uplink, and its allowance.
//!
//! State: the ledger, in a file of its own, because a changed row would cause a snapshot of all metadata.

mod ledger;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use api_types::uplink::{AllowanceState, UplinkUsage};
use base::config::ByteSize;
use base::cost::Mutex;
use base::workers::TaskScope;
use mesh::link::{Lane, Link};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use storage::state_file::StateFile;

use self::ledger::UplinkLedger;
use super::Site;

/// The label with a site's monthly allowance.
pub(super) const ALLOWANCE_LABEL: &str = "monthly-bytes";

/// The ledger is written when the month's bytes have grown by a hundredth, and at least by this much.
const MIN_STEP: u64 = 1_000_000;

/// The shortest and the longest time for which bytes stay unwritten.
const SAVE_AFTER: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(3600));

/// Within this time, the requests that this site forwards for non-administrators may use a tenth of an allowance.
const FORWARDED_PERIOD: Duration = Duration::from_secs(31 * 24 * 3600);

/// The ledger, and the addresses of peers.
#[derive(Debug, Default)]
pub(super) struct Uplink {
    /// `None` at a follower.
    open: Mutex<Option<OpenLedger>>,
    /// The address of the last link with each site of the roster.
    peers: Mutex<BTreeMap<(NodeKey, Lane), IpAddr>>,
    /// For sites with an allowance: the monotonic end of the [`FORWARDED_PERIOD`], and its bytes.
    forwarded: Mutex<BTreeMap<NodeKey, (Duration, u64)>>,
    pub(super) limiter: super::line::Limiter,
}

#[derive(Debug)]
struct OpenLedger {
    ledger: UplinkLedger,
    file: StateFile,
    unsaved: u64,
    /// The time of the last attempt to write.
    saved: Option<Duration>,
}

/// The bytes that a value of the label allows.
pub(super) fn parse_allowance(text: &str) -> Option<u64> {
    text.parse::<ByteSize>().ok().map(|size| size.0).filter(|bytes| *bytes > 0)
}

fn is_save_due(unsaved: u64, total: u64, age: Duration) -> bool {
    unsaved > 0 && age >= if unsaved >= MIN_STEP.max(total / 100) { SAVE_AFTER.0 } else { SAVE_AFTER.1 }
}

fn read(file: &StateFile) -> Option<UplinkLedger> {
    if file.exists().ok()? { serde_json::from_slice(&file.read().ok()??).ok() } else { Some(UplinkLedger::default()) }
}

impl Site {
    /// Continues the count that this file holds.
    pub async fn open_uplink(&self, file: StateFile, scope: &TaskScope) {
        let source = file.clone();
        let ledger = scope.run_blocking("read the uplink's bytes", move || read(&source)).await.ok().flatten();
        let ledger = ledger.unwrap_or_else(|| {
            tracing::warn!("the count of this month's bytes can't be read, and starts again");
            UplinkLedger::lost()
        });
        *self.uplink.open.lock() = Some(OpenLedger { ledger, file, unsaved: 0, saved: None });
    }

    /// The month's bytes up to now; `None` at a follower.
    pub fn uplink_usage(&self) -> Option<UplinkUsage> {
        let (label, now) = (self.allowance_label(&self.store.meta().author()), self.clock.now());
        let mut open = self.uplink.open.lock();
        let (open, counts) = (open.as_mut()?, metering::take());
        open.unsaved += metering::on_uplink(&counts);
        Some(open.ledger.add(&counts, now).usage(label.as_deref(), now))
    }

    fn allowance_label(&self, site: &NodeKey) -> Option<String> {
        let trust = self.records.trust();
        trust.grant(&trust.lasting(site)?)?.labels.get(ALLOWANCE_LABEL).cloned()
    }

    /// Counts bytes that are forwarded to or from a site for a non-administrator. Returns false, and counts nothing,
    /// once such requests have used their share of its allowance.
    pub fn charge_forwarded(&self, site: NodeKey, bytes: usize) -> bool {
        let Some(allowance) = self.allowance_label(&site).as_deref().and_then(parse_allowance) else { return true };
        let (mut forwarded, now) = (self.uplink.forwarded.lock(), self.clock.monotonic());
        forwarded.retain(|_, (end, _)| now < *end);
        let (_, used) = forwarded.entry(site).or_insert((now + FORWARDED_PERIOD, 0));
        let has_room = *used < allowance / 10;
        *used += if has_room { bytes as u64 } else { 0 };
        has_room
    }

    /// The end of the month, while its allowance is used up. Only transfers that somebody waits for go on.
    pub fn background_paused_until(&self) -> Option<Timestamp> {
        self.uplink_usage().filter(|usage| usage.state == Some(AllowanceState::UsedUp)).map(|usage| usage.until)
    }

    /// Whether a site pays by the byte.
    pub fn is_metered(&self, site: &NodeKey) -> bool {
        self.records.present().place(site).is_some_and(|place| place.is_metered)
    }

    /// Whether this site does.
    pub fn is_metered_here(&self) -> bool {
        self.is_metered(&self.store.meta().author())
    }

    /// Whether this site is metered and has no link. Routine requests then wait, because failed dials are costly.
    pub async fn waits_for_link(&self) -> bool {
        let Some(member) = self.member().filter(|_| self.is_metered_here()) else { return false };
        member.online().await.is_none_or(|picture| picture.alone.is_some())
    }

    /// Writes the ledger if that is due, or if the node `is_stopping`.
    pub async fn save_uplink(&self, scope: &TaskScope, is_stopping: bool) {
        let (total, now) = (self.uplink_usage().map_or(0, |usage| usage.bytes), self.clock.monotonic());
        let due = self.uplink.open.lock().as_mut().and_then(|open| {
            let age = open.saved.filter(|_| !is_stopping).map_or(Duration::MAX, |at| now.saturating_sub(at));
            is_save_due(open.unsaved, total, age).then(|| {
                open.saved = Some(now);
                (open.file.clone(), open.ledger.clone(), open.unsaved)
            })
        });
        let Some((file, ledger, bytes)) = due else { return };
        match scope.run_blocking("write the uplink's bytes", move || file.write(&serde_json::to_vec(&ledger)?)).await {
            Ok(Ok(())) => {
                self.uplink.open.lock().iter_mut().for_each(|it| it.unsaved = it.unsaved.saturating_sub(bytes))
            }
            Ok(Err(error)) => tracing::warn!(%error, "the count of this month's bytes can't be written"),
            // Already logged where it happened.
            Err(_) => {}
        }
    }

    /// Notes a peer's address, whose bytes are free while it shares this site's uplink.
    pub(crate) fn note_peer_address(&self, link: &Link) {
        self.uplink.peers.lock().extend(link.remote().map(|at| ((link.peer(), link.lane()), at.ip())));
        if self.records.present().shares_uplink(&link.peer()) {
            self.refresh_lan_sites();
        }
    }

    /// Applies the sites' current labels to the count.
    pub fn refresh_lan_sites(&self) {
        let (roster, trust, mut peers) = (self.records.present(), self.records.trust(), self.uplink.peers.lock());
        // The roster lags behind the grants of a site that has just joined.
        peers.retain(|(site, _), _| roster.place(site).is_some() || trust.lasting(site).is_some());
        metering::set_lan_sites(peers.iter().filter(|((site, _), _)| roster.shares_uplink(site)).map(|(_, at)| *at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_month_causes_few_writes_at_any_rate() {
        for (per_minute, expected) in [(0, 0..=0), (700, 720..=720), (1 << 30, 720..=1200)] {
            let (mut saved, mut writes) = (0, 0);
            for minute in 1..=30 * 24 * 60 {
                let age = minute - saved;
                if is_save_due(age * per_minute, minute * per_minute, Duration::from_secs(60 * age)) {
                    (saved, writes) = (minute, writes + 1);
                }
            }
            assert!(expected.contains(&writes), "{writes} writes at {per_minute} bytes a minute");
        }
    }
}
