//! Admission of invited machines.

use std::collections::BTreeSet;
use std::net::IpAddr;

use mesh::join::{self, Admission, FallbackSites, InvitationSecret, JoinRefusal};
use mesh::link::{CloseCode, Link};
use protocol::Timestamp;
use protocol::broadcast::EncodedRecord;
use protocol::identity::NodeKey;
use protocol::record::{FormatLevel, RecordId, RecordKind, ValueLayout as _};
use protocol::trust::{Grant, Handshake, LevelStatement};
use storage::meta::MetaError;

use super::delete_right::limited;

use super::{MeshError, Operation, Site};
use crate::attempt_limit::Tries;
use crate::invitation;
use crate::invitation::Invitation;

impl Site {
    /// Serves a joining machine: checks its secret, and admits or rejects it.
    ///
    /// # Errors
    /// A failure of the link.
    pub async fn welcome(&self, link: Link) -> Result<(), join::MeshJoinError> {
        let newcomer = link.peer();
        let (secret, reply) = match join::hear(&link).await {
            Ok(received) => received,
            Err(why) => {
                link.close(CloseCode::MALFORMED);
                return Err(why);
            }
        };
        let required = self.records.trust().levels(self.store.meta().author()).required();
        let (machine, from) = (reply.machine(), link.remote().map(|remote| remote.ip()));
        let outcome = match reply.check_level(required) {
            Ok(()) => self.admit(newcomer, reply.reads(), &secret, machine, from).await,
            Err(refusal) => Err(refusal),
        };
        match outcome {
            Ok(admission) => {
                tracing::info!(?newcomer, "a site has joined");
                let others = self.others().await.unwrap_or_else(|error| {
                    tracing::warn!(%error, "the list of sites could not be sent to a joining site");
                    FallbackSites::default()
                });
                reply.admit(admission, &others).await?;
            }
            Err(refusal) => {
                if refusal == JoinRefusal::Waits {
                    tracing::debug!(?newcomer, "a machine waits to be approved");
                } else {
                    tracing::warn!(?newcomer, remote = ?link.remote(), %refusal, "a joining site was refused");
                }
                reply.refuse(refusal).await?;
            }
        }
        // The newcomer ends the link when it has read the answer.
        link.closed().await;
        Ok(())
    }

    async fn admit(
        &self,
        newcomer: NodeKey,
        reads: FormatLevel,
        secret: &InvitationSecret,
        machine: Option<&str>,
        from: Option<IpAddr>,
    ) -> Result<Admission, JoinRefusal> {
        let wait = self.tries().turn(from, self.clock.now(), self.clock.monotonic()).ok_or(JoinRefusal::NotNow)?;
        if !wait.is_zero() {
            self.clock.sleep(wait).await;
        }
        let _turn = self.turn.lock().await;
        let now = self.clock.now();
        let trust = self.records.trust();
        if trust.grants_of(&newcomer).next().is_some() && trust.lasting(&newcomer).is_none() {
            return Err(JoinRefusal::Ended);
        }
        if let Some(founders) = self.founders.get()
            && let Some(position) = founders.proven(secret, newcomer, self.store.meta().author())
        {
            // It does not know yet which names and ids are taken.
            if self.is_catching_up() {
                return Err(JoinRefusal::NotNow);
            }
            return self.admit_founder(founders, position, newcomer, reads).await.map_err(not_now);
        }
        let mut invitations = self.invitations().map_err(not_now)?;
        let Some(at) = invitation::shown(&invitations, secret, &newcomer, now) else {
            // A member that lost the response may retry after its invitation or approval is gone. It has proved its key.
            if let Handshake::Full(grant) = trust.handshake(&newcomer, now, false) {
                return self.admission(grant).map_err(not_now);
            }
            let outcome = self.enrolled(newcomer, reads, secret, machine, from, now).await;
            if matches!(outcome, Err(JoinRefusal::NotInvited)) {
                self.tries().failed(from, now);
            }
            return outcome;
        };
        let invitation = invitations.get_mut(at).ok_or(JoinRefusal::NotInvited)?;
        let grant = match &invitation.used {
            Some((_, grant)) => *grant,
            None => {
                let grant = self.grant(newcomer, reads, invitation, now).await.map_err(not_now)?;
                invitation.used = Some((newcomer, grant));
                self.keep(&invitations).await.map_err(not_now)?;
                grant
            }
        };
        self.admission(grant).map_err(not_now)
    }

    fn tries(&self) -> std::sync::MutexGuard<'_, Tries> {
        self.tries.lock()
    }

    async fn grant(
        &self,
        node: NodeKey,
        reads: FormatLevel,
        invitation: &Invitation,
        now: Timestamp,
    ) -> Result<RecordId, MeshError> {
        self.issues()?;
        let trust = self.records.trust();
        let ids = self.ids_for(&trust, invitation.authority)?;
        let Invitation { site, labels, over, authority, .. } = invitation.clone();
        let grant = Grant::of_invited(node, site, labels, &self.veiled(&over).await?, authority, ids, now);
        self.write_first_grant(grant, invitation.may_delete, reads).await
    }

    /// Writes a newcomer's grant. Its level is recorded first, so that it never counts as an old site.
    pub(super) async fn write_first_grant(
        &self,
        grant: Grant,
        may_delete: bool,
        reads: FormatLevel,
    ) -> Result<RecordId, MeshError> {
        self.write_join_level(&grant.node, reads).await?;
        self.write_grant(&limited(grant, may_delete), None, Operation::Create).await
    }

    /// Records the level that a newcomer reads.
    pub(super) async fn write_join_level(&self, node: &NodeKey, reads: FormatLevel) -> Result<(), MetaError> {
        let meta = self.store.meta();
        let key = LevelStatement::join_key(node, &meta.author());
        let (topic, value) = (self.topic(RecordKind::LEVEL, &key), LevelStatement::at_join(reads).to_bytes());
        meta.write_trust_record(topic, Some(value), self.store.due(), self.own_context("join"), None).await.map(drop)
    }

    pub(super) fn admission(&self, grant: RecordId) -> Result<Admission, MeshError> {
        let meta = self.store.meta();
        let chain = meta.held_records(self.records.trust().proof(&grant))?;
        Ok(Admission { root: meta.membership().root, chain: chain.iter().map(EncodedRecord::of).collect() })
    }

    /// Lists fallback sites for a joining machine, in case this one has no capacity for it.
    async fn others(&self) -> Result<FallbackSites, MetaError> {
        let Some(member) = self.member() else { return Ok(FallbackSites::default()) };
        let (trust, mut others, mut known) = (self.records.trust(), FallbackSites::default(), BTreeSet::new());
        if self.founders.get().is_some() {
            // A peer's grant comes from the root, so its chain does not introduce this site.
            others.grants.extend(self.store.meta().membership().chain.iter().map(EncodedRecord::of));
        }
        let mut room = join::MAX_ANSWER / 2;
        for (site, at) in member.some_there(join::MAX_OTHERS).await {
            let path = trust.lasting(&site).map(|grant| trust.proof(&grant)).unwrap_or_default();
            let new: Vec<RecordId> = path.into_iter().filter(|grant| !known.contains(grant)).collect();
            let sheets: Vec<EncodedRecord> =
                self.store.meta().held_records(new.clone())?.iter().map(EncodedRecord::of).collect();
            let size: usize =
                sheets.iter().map(|sheet| sheet.record.len() + sheet.value.as_ref().map_or(0, Vec::len)).sum();
            let Some(left) = room.checked_sub(size) else { break };
            room = left;
            known.extend(new);
            others.grants.extend(sheets);
            others.sites.push((site, at));
        }
        Ok(others)
    }
}

pub(super) fn not_now(error: MeshError) -> JoinRefusal {
    tracing::error!(%error, "a joining site could not be admitted");
    JoinRefusal::NotNow
}
