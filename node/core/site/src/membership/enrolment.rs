//! The site's handling of machines that ask to join with an enrolment key. The list is stored in the node's settings.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use api_types::membership::{OpenApproval, OpenToken, PendingJoins, PendingMachine};
use mesh::endpoint::PeerAddress;
use mesh::join::{Admission, InvitationSecret, JoinRefusal};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::{FormatLevel, RecordId};
use protocol::trust::{Grant, RightExtent};
use storage::meta::MetaError;

use super::approvals::{APPROVALS, Approval};
use super::delete_right::read_with_flags;
use super::editing::{check_hosts, normalised};

use super::inviting::check;
use super::welcome::not_now;
use super::{MeshError, Site, newest, taken};
use crate::enrolment::{Enrolment, Heard, Key, Machine, fingerprint};
use crate::invitation::InvitationToken;

/// The setting that keeps the list.
const ENROLMENT: &str = "mesh.enrolment";

/// The maximum lifetime of a key, in days. Spare machines lie on shelves for long.
const MAX_KEY_DAYS: u64 = 730;

/// The parameters of a new enrolment key.
#[derive(Clone, Debug)]
pub struct NewEnrolmentKey {
    /// Its display name.
    pub name: String,
    /// The labels of all sites that join with it.
    pub labels: BTreeMap<String, String>,
    /// The projects that they are for: names, or prefixes followed by `*`; all if empty.
    pub projects: Vec<String>,
    /// Whether they may delete what other sites pushed.
    pub may_delete: bool,
    /// Its lifetime.
    pub good_for: Duration,
    /// This node's addresses, if they differ from the configured ones.
    pub addresses: Vec<PeerAddress>,
}

fn token(name: String, expires: Timestamp, labels: BTreeMap<String, String>, over: &[RightExtent]) -> OpenToken {
    let project = |extent: &RightExtent| match extent {
        RightExtent::Projects(pattern) => Some(pattern.clone()),
        RightExtent::Scope(_) | RightExtent::Everything => None,
    };
    OpenToken { name, expires: expires.0, labels, projects: over.iter().filter_map(project).collect() }
}

impl Site {
    pub(super) fn enrolment(&self, now: Timestamp) -> Result<Enrolment, MeshError> {
        let Some(bytes) = self.store.meta().setting(ENROLMENT)? else { return Ok(Enrolment::default()) };
        let (mut enrolment, flags) = read_with_flags::<Enrolment>(&bytes)
            .ok_or_else(|| MetaError::Damaged("the list of pending machines can't be read".into()))?;
        let of_keys = enrolment.keys.iter_mut().map(|key| &mut key.may_delete);
        let of_machines = enrolment.machines.iter_mut().map(|machine| &mut machine.may_delete);
        for (may_delete, stored) in of_keys.chain(of_machines).zip(flags) {
            *may_delete = stored;
        }
        // Versions up to 0.5 neither store nor read the machine names.
        if let Ok((_, _, names)) = postcard::from_bytes::<(Enrolment, Vec<bool>, Vec<Option<String>>)>(&bytes) {
            enrolment.machines.iter_mut().zip(names).for_each(|(machine, name)| machine.name = name);
        }
        enrolment.tidy(now);
        Ok(enrolment)
    }

    async fn keep_enrolment(&self, enrolment: &Enrolment) -> Result<(), MeshError> {
        let of_keys = enrolment.keys.iter().map(|key| key.may_delete);
        let flags: Vec<bool> = of_keys.chain(enrolment.machines.iter().map(|machine| machine.may_delete)).collect();
        let names = Vec::from_iter(enrolment.machines.iter().map(|machine| machine.name.as_deref()));
        let bytes =
            postcard::to_allocvec(&(enrolment, flags, names)).map_err(|error| MetaError::Engine(error.to_string()))?;
        Ok(self.store.meta().put_setting(ENROLMENT, bytes).await?)
    }

    /// Creates a key with which any number of machines may ask to join, and returns their shared token.
    pub async fn enrol(&self, enrol: NewEnrolmentKey) -> Result<InvitationToken, MeshError> {
        self.issues()?;
        self.running()?;
        if enrol.good_for > Duration::from_secs(MAX_KEY_DAYS * 86_400) {
            return Err(MeshError::Invalid(format!("an enrolment key lasts at most {MAX_KEY_DAYS} days")));
        }
        let enrol = NewEnrolmentKey { labels: normalised(enrol.labels), ..enrol };
        check_hosts(&enrol.labels)?;
        let over = check(&enrol.name, &enrol.labels, &enrol.projects, false)?;
        self.resolve_own_names().await;
        let addresses = self.reached_at(enrol.addresses)?;
        let _turn = self.turn.lock().await;
        let now = self.clock.now();
        let mut enrolment = self.enrolment(now)?;
        let (secret, expires) = (self.secret(), now.plus(enrol.good_for));
        let key = Key {
            name: enrol.name,
            labels: enrol.labels,
            over: self.pinned(&over).await?,
            may_delete: enrol.may_delete,
            secret: secret.hash(),
            expires,
        };
        let name = key.name.clone();
        if !enrolment.add(key) {
            return Err(MeshError::Taken(name));
        }
        // A former key of this name may have left approvals.
        let meta = self.store.meta();
        let former = APPROVALS.keys(meta, &format!("{name} "))?;
        meta.put_locals(former.iter().map(|machine| APPROVALS.removal(format!("{name} {machine}"))).collect()).await?;
        self.keep_enrolment(&enrolment).await?;
        Ok(self.token(addresses, secret, expires))
    }

    /// Handles a joining machine without an invitation, which must present an enrolment key.
    pub(super) async fn enrolled(
        &self,
        newcomer: NodeKey,
        reads: FormatLevel,
        secret: &InvitationSecret,
        name: Option<&str>,
        from: Option<IpAddr>,
        now: Timestamp,
    ) -> Result<Admission, JoinRefusal> {
        let mut enrolment = self.enrolment(now).map_err(not_now)?;
        let was_listed = enrolment.machines.iter().any(|machine| machine.node == newcomer);
        let (row, approval) = match enrolment.hear(secret, newcomer, name, from, now) {
            Heard::Unknown => return Err(JoinRefusal::NotInvited),
            Heard::Waits(changed) => {
                let claim = enrolment.key(secret).zip(name).map(|(key, name)| self.claim(&key.name, name, newcomer));
                let Some(claimed) = claim.transpose().map_err(not_now)?.flatten() else {
                    if changed {
                        tracing::info!(fingerprint = fingerprint(&newcomer), ?from, "a machine asks to join");
                        self.keep_enrolment(&enrolment).await.map_err(not_now)?;
                    }
                    return Err(JoinRefusal::Waits);
                };
                claimed
            }
            Heard::Approved(at) => {
                let machine = enrolment.machines.remove(at);
                (format!("{} {newcomer}", machine.key), machine.into())
            }
        };
        let grant = self.grant_to(newcomer, &row, approval, reads, now).await.map_err(not_now)?;
        if was_listed {
            enrolment.machines.retain(|machine| machine.node != newcomer);
            self.keep_enrolment(&enrolment).await.map_err(not_now)?;
        }
        self.admission(grant).map_err(not_now)
    }

    /// Stores the approval with its node first, so that no failure leaves it open to a second machine.
    async fn grant_to(
        &self,
        node: NodeKey,
        row: &str,
        approval: Approval,
        reads: FormatLevel,
        now: Timestamp,
    ) -> Result<RecordId, MeshError> {
        self.issues()?;
        APPROVALS.put(self.store.meta(), row, &approval).await?;
        let ids = self.ids_for(&self.records.trust(), false)?;
        let Approval { site, labels, over, may_delete, .. } = approval;
        let grant = Grant::of_invited(node, site, labels, &self.veiled(&over).await?, false, ids, now);
        self.write_first_grant(grant, may_delete, reads).await
    }

    /// The site names of approved machines.
    pub(super) fn approved_names(&self) -> Result<impl Iterator<Item = String> + use<>, MeshError> {
        let waiting = self.enrolment(self.clock.now())?.machines.into_iter().filter_map(|it| it.site);
        Ok(waiting.chain(self.open_approvals()?.into_iter().map(|(_, _, approval)| approval.site)))
    }

    /// The names of the members, of invited sites and of approved machines.
    pub(super) fn reserved_names(&self) -> Result<BTreeSet<String>, MeshError> {
        let invited = self.invitations()?.into_iter().filter(|open| open.used.is_none()).map(|open| open.site);
        Ok(taken(&self.records.trust()).into_iter().chain(invited).chain(self.approved_names()?).collect())
    }

    /// Approves a waiting machine, and returns its site name. The machine learns of it at its next request.
    pub async fn approve(
        &self,
        asked: &str,
        site: Option<String>,
        labels: BTreeMap<String, String>,
    ) -> Result<String, MeshError> {
        self.issues()?;
        let _turn = self.turn.lock().await;
        let mut enrolment = self.enrolment(self.clock.now())?;
        let taken = self.reserved_names()?;
        let machine = enrolment.waiting(asked).ok_or_else(|| MeshError::NoMachine(asked.into()))?;
        let site = site.unwrap_or_else(|| format!("site-{:.8}", machine.node.to_string()));
        let labels = normalised(labels);
        check_hosts(&labels)?;
        machine.labels.extend(labels);
        check(&site, &machine.labels, &[], false)?;
        if taken.contains(&site) {
            return Err(MeshError::Taken(site));
        }
        machine.site = Some(site.clone());
        self.keep_enrolment(&enrolment).await?;
        Ok(site)
    }

    /// Rejects a waiting machine. It may ask again while its key is valid.
    pub async fn deny(&self, asked: &str) -> Result<(), MeshError> {
        let _turn = self.turn.lock().await;
        let mut enrolment = self.enrolment(self.clock.now())?;
        let node = enrolment.waiting(asked).ok_or_else(|| MeshError::NoMachine(asked.into()))?.node;
        enrolment.machines.retain(|machine| machine.node != node);
        self.keep_enrolment(&enrolment).await
    }

    /// Withdraws an unused invitation or approval, or an enrolment key with all its pending requests.
    pub async fn withdraw(&self, name: &str) -> Result<(), MeshError> {
        let _turn = self.turn.lock().await;
        let mut invitations = self.invitations()?;
        let before = invitations.len();
        invitations.retain(|invitation| invitation.used.is_some() || invitation.site != name);
        if invitations.len() < before {
            return self.keep(&invitations).await;
        }
        let mut enrolment = self.enrolment(self.clock.now())?;
        let before = enrolment.keys.len();
        enrolment.keys.retain(|key| key.name != name);
        if enrolment.keys.len() == before {
            let open = self.open_approvals()?.into_iter().find(|(_, _, approval)| approval.site == name);
            let (key, machine, _) = open.ok_or_else(|| MeshError::NoInvitation(name.into()))?;
            return Ok(APPROVALS.remove(self.store.meta(), format!("{key} {machine}")).await?);
        }
        enrolment.machines.retain(|machine| machine.key != name || machine.site.is_some());
        self.keep_enrolment(&enrolment).await
    }

    /// Lists the pending invitations and join requests.
    pub fn pending(&self) -> Result<PendingJoins, MeshError> {
        let now = self.clock.now();
        let enrolment = self.enrolment(now)?;
        let trust = self.records.trust();
        let taken_by = |machine: &Machine| {
            let row = format!("{} {}", machine.key, machine.name.as_ref()?.to_ascii_uppercase());
            let node = APPROVALS.get(self.store.meta(), &row).ok()??.node.filter(|node| *node != machine.node)?;
            Some(newest(&trust, &node)?.site.clone())
        };
        let approval =
            |(key, machine, Approval { site, expires, .. })| OpenApproval { machine, site, key, expires: expires.0 };
        let machine = |machine: &Machine| PendingMachine {
            fingerprint: fingerprint(&machine.node),
            key: machine.key.clone(),
            from: machine.from,
            since: machine.first.0,
            machine: machine.name.clone(),
            taken_by: taken_by(machine),
        };
        let open = self.invitations()?.into_iter();
        let open = open.filter(|invitation| invitation.used.is_none() && now <= invitation.expires);
        Ok(PendingJoins {
            approvals: self.open_approvals()?.into_iter().map(approval).collect(),
            machines: enrolment.machines.iter().filter(|machine| machine.site.is_none()).map(machine).collect(),
            invitations: open.map(|open| token(open.site, open.expires, open.labels, &open.over)).collect(),
            keys: enrolment.keys.into_iter().map(|key| token(key.name, key.expires, key.labels, &key.over)).collect(),
        })
    }
}
