//! Brings the changes in each site's audit log to every authority. A site sends them as they happen, and is silent
//! otherwise. Before a list, the authority fetches what is left, and so learns which sites it lacks.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::report;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use site::rpc::{CallError, Callers, FanOut, Message, PeerProtocol, Route};
use storage::audit::copies::Receipt;
use storage::audit::{AuditEntry, AuditError, AuditFilter, AuditResource};
use wiring::Registrations;

use crate::Admin;

const SEND: PeerProtocol<Batch, Receipt> = PeerProtocol {
    head: "audit/1",
    callers: Callers::Members,
    request: Message::json(MAX_BATCH + 1024),
    reply: Message::json(64),
    route: Route::Routine,
    timeout: Duration::from_secs(60),
};

const FETCH: PeerProtocol<u64, Batch> = PeerProtocol {
    head: "audit-rest/1",
    callers: Callers::Members,
    request: Message::json(32),
    reply: Message::json(MAX_BATCH + 1024),
    route: Route::Routine,
    timeout: Duration::from_secs(5),
};

/// The most bytes of entries in a batch, and of one entry.
const MAX_BATCH: usize = 48 << 10;
const MAX_ENTRY: usize = 16 << 10;

/// The bytes that are kept of a site, and of another authority.
const SITE_QUOTA: usize = 16 << 20;
const AUTHORITY_QUOTA: usize = 256 << 20;

const PAUSE: Duration = Duration::from_secs(2);
const ROUND: FanOut = FanOut { concurrency: 8, round: Duration::MAX };
const RETRY: Backoff = Backoff::seconds(4, 600);
const METERED_RETRY: Backoff = Backoff { factor: 8, ..Backoff::seconds(15, 24 * 3600) };

/// All changes between two positions of a log.
#[derive(Debug, Serialize, Deserialize)]
struct Batch {
    after: u64,
    end: u64,
    entries: Vec<Value>,
    has_more: bool,
}

/// The progress towards one authority.
#[derive(Clone, Copy, Default)]
struct Delivery {
    /// No change up to this position waits.
    read_to: u64,
    failures: u32,
    due: Duration,
}

impl Admin {
    pub(crate) fn register_audit_delivery(self: &Arc<Self>, node: &mut Registrations) {
        node.protocols.add(&SEND, self, async |this, peer, batch| {
            // An empty batch would cost a write and no quota.
            if batch.entries.is_empty() {
                return Err(io::ErrorKind::InvalidData.into());
            }
            this.store_batch(peer, batch).await
        });
        node.protocols.add(&FETCH, self, async |this, peer, after| {
            if !this.lifecycle.collects_audit(&peer) {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            this.audit.announce_audit(this.audit.log().flush().await).await;
            this.batch_after(after).await.map_err(io::Error::other)
        });
        node.worker("audit delivery", self, async |this| this.deliver_audit().await);
        node.periodic("audit copies", Duration::from_secs(3600), self, async |this| {
            if this.site.knows_ages() {
                report(
                    "old audit entries of other sites can't be removed",
                    this.audit.log().copies.make_room(this.clock.now()).await,
                );
            }
        });
    }

    async fn may_reach(&self, node: NodeKey) -> bool {
        let (key, Some(member)) = (node.to_string(), self.site.member()) else { return false };
        member.connected(node).await.is_some()
            || self.site.site_states().await.sites.iter().any(|site| site.node == key && site.may_answer())
    }

    async fn batch_after(&self, after: u64) -> Result<Batch, AuditError> {
        let last = self.audit.log().last();
        let (changes, mut end) = self.audit.log().changes_after(after).await?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for mut entry in changes {
            entry.told.redact();
            let seq = entry.seq;
            let value = json!(AuditEntry { follows: None, event: None, ..entry });
            bytes += value.to_string().len();
            if bytes > MAX_BATCH {
                end = seq - 1;
                break;
            }
            entries.push(value);
        }
        Ok(Batch { after, end, entries, has_more: end < last })
    }

    async fn deliver_audit(&self) {
        let (mut deliveries, mut known) = (BTreeMap::<NodeKey, Delivery>::new(), None);
        let mut entries = self.audit.log().changes();
        let mut updates = self.site.records().updates();
        loop {
            let last = self.audit.log().last();
            if known.is_some() && deliveries.values().all(|it| it.read_to >= last) {
                tokio::select! {
                    _ = entries.changed() => {}
                    _ = updates.changed() => {}
                }
            }
            self.clock.sleep(PAUSE).await;
            let roster = self.site.records().present();
            if !known.as_ref().is_some_and(|known| Arc::ptr_eq(known, &roster)) {
                let authorities = self.lifecycle.audit_collectors().into_iter();
                deliveries =
                    authorities.map(|node| (node, deliveries.get(&node).copied().unwrap_or_default())).collect();
                known = Some(roster);
            }
            let (last, now) = (self.audit.log().last(), self.clock.monotonic());
            let due =
                deliveries.iter().filter(|(_, it)| it.read_to < last && it.due <= now).map(|(node, _)| *node).collect();
            let round = ROUND.call_many(&*self.clock, due, |node| {
                let mut delivery = deliveries[&node];
                Box::pin(async move {
                    report("audit entries can't be sent to an authority", self.deliver_to(node, &mut delivery).await);
                    Ok(delivery)
                })
            });
            let outcomes = round.await;
            deliveries.extend(outcomes.into_iter().filter_map(|(node, outcome)| Some((node, outcome.ok()?))));
        }
    }

    /// Sends some batches. An absent authority is no error.
    async fn deliver_to(&self, node: NodeKey, delivery: &mut Delivery) -> Result<(), AuditError> {
        let log = self.audit.log();
        for _ in 0..16 {
            let confirmed = log.confirmed(node)?;
            let batch = match self.batch_after(delivery.read_to.max(confirmed)).await {
                // The index is being built.
                Err(AuditError::Index(_)) => break,
                batch => Batch { after: confirmed, ..batch? },
            };
            if batch.entries.is_empty() {
                delivery.read_to = batch.end;
            } else if self.site.background_paused_until().is_some()
                || self.site.waits_for_link().await
                || !self.may_reach(node).await
            {
                delivery.due = self.clock.monotonic() + RETRY.first;
                break;
            } else if let Ok(Receipt::Has(position)) = self.site.call(&SEND, node, &batch).await {
                *delivery = Delivery { read_to: position.min(batch.end), ..Delivery::default() };
                log.confirm(node, delivery.read_to).await?;
            } else {
                let retry =
                    if self.site.is_metered_here() || self.site.is_metered(&node) { METERED_RETRY } else { RETRY };
                delivery.failures += 1;
                delivery.due = self.clock.monotonic() + retry.delay(delivery.failures);
                break;
            }
            if !batch.has_more {
                break;
            }
        }
        Ok(())
    }

    /// Fetches a site's remaining changes. Returns the reason if some are still missing.
    pub(crate) async fn fetch_audit_of(&self, node: NodeKey) -> Result<Option<&'static str>, CallError> {
        const NOT_STORED: Option<&str> = Some("its entries can't be read or stored here");
        let Ok(after) = self.audit.log().copies.position(node) else { return Ok(NOT_STORED) };
        let batch = Batch { after, ..self.site.call(&FETCH, node, &after).await? };
        let has_more = batch.has_more;
        if batch.entries.is_empty() && !has_more {
            return Ok(None);
        }
        Ok(match self.store_batch(node, batch).await {
            Ok(Receipt::Has(_)) => has_more.then_some("more of its entries are still to come"),
            Ok(Receipt::Full) => Some("its quota of entries here is used up"),
            Err(_) => NOT_STORED,
        })
    }

    async fn store_batch(&self, peer: NodeKey, batch: Batch) -> io::Result<Receipt> {
        let roster = self.site.records().present();
        if !self.lifecycle.collects_audit(&roster.me()) || roster.place(&peer).is_none() {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let (changes, mut entries) = (AuditFilter::default().only_changes(), Vec::new());
        for value in batch.entries {
            let may_hold = |scope: &_| roster.holds_all(&peer) || roster.may_hold(&peer, scope);
            entries.push(checked(value, &changes, may_hold).ok_or(io::ErrorKind::InvalidData)?);
        }
        let quota = if roster.administers(&peer) { AUTHORITY_QUOTA } else { SITE_QUOTA };
        let stored =
            self.audit.log().copies.add(peer, (batch.after, batch.end), entries, quota, self.clock.now()).await;
        self.audit.announce(api_types::live::ChangeTopic::Audit);
        stored.map_err(io::Error::other)
    }
}

/// Reads another site's entry. One about a project that the site may not hold stays out of that project's log.
fn checked(
    mut value: Value,
    changes: &AuditFilter,
    may_hold: impl Fn(&protocol::record::ScopeId) -> bool,
) -> Option<AuditEntry> {
    let kind = value.pointer_mut("/told/kind")?;
    // A newer version has more kinds.
    if AuditResource::deserialize(&*kind).is_err() {
        *kind = json!(AuditResource::Configuration);
    }
    let mut entry = AuditEntry::deserialize(&value).ok()?;
    entry.told.redact();
    entry.told.scope = entry.told.scope.filter(may_hold);
    (value.to_string().len() <= MAX_ENTRY && changes.matches(&entry)).then_some(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_of_other_sites_are_checked() {
        let own = protocol::record::ScopeId([1; 32]);
        let read = |field: &str, value: Value| {
            let mut told = json!({ "operation": "update", "kind": "tag", "resource": "a/b:1", "outcome": "done" });
            told[field] = value;
            let act = json!({ "actor": "ann", "at": 1, "request": "r", "via": { "credential": "none" } });
            let changes = AuditFilter::default().only_changes();
            checked(json!({ "seq": 1, "act": act, "told": told }), &changes, |scope| *scope == own).map(|it| it.told)
        };
        assert_eq!(read("scope", json!(own.to_string())).unwrap().scope, Some(own));
        assert_eq!(read("scope", json!(protocol::record::ScopeId([2; 32]).to_string())).unwrap().scope, None);
        assert_eq!(read("kind", json!("future")).unwrap().kind, AuditResource::Configuration);
        assert_eq!(read("after", json!({ "password": "x" })).unwrap().after, Some(json!({ "password": "***" })));
        for (field, value) in
            [("operation", json!("pull")), ("resource", json!("x".repeat(MAX_ENTRY))), ("outcome", json!(1))]
        {
            assert_eq!(read(field, value), None, "{field}");
        }
    }
}
