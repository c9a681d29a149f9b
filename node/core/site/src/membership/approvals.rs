//! Approvals in advance: a machine with a valid enrolment key and an approved machine name joins without waiting.
//!
//! The name is a claim that can be guessed. So an approval admits one node key, expires soon, gives no more than its
//! enrolment key, and closes when a site that joined with that key is revoked.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::membership::{ApproveBatch, MachineApproval};
use mesh::join::{MAX_MACHINE_NAME, is_machine_name};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::trust::RightExtent;
use serde::{Deserialize, Serialize};
use storage::local_table;

use super::editing::normalised;
use super::inviting::{MAX_INVITED, check};
use super::{MeshError, Site, taken};
use crate::enrolment::{Key, Machine};

/// Most machines in one request.
const MAX_BATCH: usize = 5000;

/// Most stored approvals of valid keys, used ones included.
const MAX_APPROVALS: usize = 20_000;

// By the key's name, a space, and the machine name in upper case. A machine that was approved by its fingerprint has its
// node key there, which is too long for a machine name.
local_table!(pub(super) APPROVALS: Approval = "mesh.approval ", JSON, Fail);

/// The terms on which one machine joins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Approval {
    pub(super) site: String,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) over: Vec<RightExtent>,
    pub(super) may_delete: bool,
    pub(super) expires: Timestamp,
    /// The number of the key's sites that had been revoked when it was approved.
    revoked: usize,
    /// The machine that claimed it. It is stored before the grant.
    pub(super) node: Option<NodeKey>,
}

impl From<Machine> for Approval {
    fn from(Machine { node, site, labels, over, may_delete, .. }: Machine) -> Self {
        Self { site: site.unwrap_or_default(), labels, over, may_delete, node: Some(node), ..Self::default() }
    }
}

/// The approvals of one key by machine name, without those that have expired or were closed. Pure.
#[derive(Debug)]
pub(super) struct Approvals {
    pub(super) open: BTreeMap<String, Approval>,
    /// Those whose machines got a grant.
    pub(super) used: BTreeMap<String, Approval>,
    /// The number of these sites that are revoked.
    revoked: usize,
}

impl Approvals {
    /// `is_revoked` gives `None` for a node without a grant.
    fn new(rows: Vec<(String, Approval)>, now: Timestamp, is_revoked: impl Fn(NodeKey) -> Option<bool>) -> Self {
        let state = |approval: &Approval| approval.node.and_then(&is_revoked);
        let (used, mut open): (BTreeMap<_, _>, BTreeMap<_, _>) =
            rows.into_iter().partition(|it| state(&it.1).is_some());
        let revoked = used.values().filter(|approval| state(approval) == Some(true)).count();
        open.retain(|_, approval| now <= approval.expires && revoked <= approval.revoked);
        Self { open, used, revoked }
    }

    /// Binds an open approval to a node, unless another one has it.
    fn claim(&mut self, machine: &str, node: NodeKey) -> Option<Approval> {
        let approval = self.open.get_mut(machine)?;
        (*approval.node.get_or_insert(node) == node).then(|| approval.clone())
    }

    /// Opens approvals, in place of those for the same machines or sites. Skips used ones, and the names of `members`.
    fn add(
        &mut self,
        key: &Key,
        machines: &[MachineApproval],
        expires: Timestamp,
        (members, reserved): (&BTreeSet<String>, &BTreeSet<String>),
    ) -> Result<ApproveBatch, MeshError> {
        let (mut added, mut sites, mut batch) = (BTreeMap::new(), BTreeSet::new(), ApproveBatch::default());
        for asked in machines {
            let (machine, site) = (asked.machine.to_ascii_uppercase(), asked.site.clone());
            let invalid = |why: String| MeshError::Invalid(format!("no machine was approved: site {site:.80}: {why}"));
            if self.used.contains_key(&machine) || members.contains(&site) {
                batch.skipped.push(site);
                continue;
            }
            let node = self.open.get(&machine).and_then(|earlier| earlier.node);
            let approval = Approval { expires, revoked: self.revoked, node, ..terms(key, asked).map_err(invalid)? };
            if reserved.contains(&site) || !sites.insert(site.clone()) {
                return Err(invalid("it is listed twice, or is already invited or approved".into()));
            }
            if added.insert(machine, approval).is_some() {
                return Err(invalid(format!("the machine {:?} is listed twice", asked.machine)));
            }
            batch.approved.push(site);
        }
        self.open.retain(|_, earlier| !sites.contains(&earlier.site));
        self.open.extend(added);
        Ok(batch)
    }
}

/// Validates a requested approval, and completes it from its key.
fn terms(key: &Key, asked: &MachineApproval) -> Result<Approval, String> {
    if !is_machine_name(&asked.machine) {
        return Err(format!("a machine name must have 1 to {MAX_MACHINE_NAME} printable ASCII characters"));
    }
    let labels = key.labels.clone().into_iter().chain(normalised(asked.labels.clone())).collect();
    let over = check(&asked.site, &labels, &asked.projects, false).map_err(|error| error.to_string())?;
    let covers = |extent: &RightExtent, project: &str| match extent {
        RightExtent::Projects(own) => own.strip_suffix('*').map_or(own == project, |start| project.starts_with(start)),
        RightExtent::Everything => true,
        RightExtent::Scope(_) => false,
    };
    if let Some(project) = asked.projects.iter().find(|project| !key.over.iter().any(|it| covers(it, project))) {
        return Err(format!("the enrolment key does not give the project {project}"));
    }
    let over = if asked.projects.is_empty() { key.over.clone() } else { over };
    Ok(Approval { site: asked.site.clone(), labels, over, may_delete: key.may_delete, ..Approval::default() })
}

impl Site {
    pub(super) fn approvals(&self, key: &str) -> Result<Approvals, MeshError> {
        let (rows, trust) = (APPROVALS.list(self.store.meta(), &format!("{key} "))?, self.records.trust());
        let is_revoked = |node| trust.grants_of(&node).next().map(|_| trust.compromised_since(&node).is_some());
        Ok(Approvals::new(rows, self.clock.now(), is_revoked))
    }

    /// The open approvals of all keys, each with its key and its machine name.
    pub(super) fn open_approvals(&self) -> Result<Vec<(String, String, Approval)>, MeshError> {
        let mut all = Vec::new();
        for Key { name, .. } in self.enrolment(self.clock.now())?.keys {
            all.extend(self.approvals(&name)?.open.into_iter().map(|(machine, it)| (name.clone(), machine, it)));
        }
        Ok(all)
    }

    /// Approves machines in advance, all or none.
    pub async fn approve_all(
        &self,
        key: &str,
        machines: &[MachineApproval],
        good_for: Duration,
    ) -> Result<ApproveBatch, MeshError> {
        self.issues()?;
        self.check_clock()?;
        if !(1..=MAX_BATCH).contains(&machines.len()) || good_for > MAX_INVITED {
            let days = MAX_INVITED.as_secs() / 86_400;
            return Err(MeshError::Invalid(format!(
                "approve 1 to {MAX_BATCH} machines at a time, for at most {days} days"
            )));
        }
        let _turn = self.turn.lock().await;
        let (meta, now) = (self.store.meta(), self.clock.now());
        let keys = self.enrolment(now)?.keys;
        let own = keys.iter().find(|it| it.name == key).ok_or_else(|| MeshError::NoInvitation(key.into()))?;
        let (mut approvals, mut reserved) = (self.approvals(key)?, self.reserved_names()?);
        for replaceable in approvals.open.values() {
            reserved.remove(&replaceable.site);
        }
        let names = (&taken(&self.records.trust()), &reserved);
        let batch = approvals.add(own, machines, now.plus(good_for).min(own.expires), names)?;
        for approval in approvals.open.values_mut() {
            approval.over = self.pinned(&approval.over).await?;
        }
        // The key's unused rows are written anew, and those of former keys go.
        let (kept, stale): (Vec<_>, Vec<_>) = APPROVALS.keys(meta, "")?.into_iter().partition(|row| {
            let (of, machine) = row.split_once(' ').unwrap_or_default();
            if of == key { approvals.used.contains_key(machine) } else { keys.iter().any(|it| it.name == of) }
        });
        if kept.len() + approvals.open.len() > MAX_APPROVALS {
            return Err(MeshError::Invalid(format!("a site stores {MAX_APPROVALS} approvals: withdraw an old key")));
        }
        let open = approvals.open.iter().map(|(machine, it)| APPROVALS.row(format_args!("{key} {machine}"), it));
        let rows = stale.iter().map(|row| APPROVALS.removal(row)).chain(open).collect();
        meta.put_locals(rows).await?;
        Ok(batch)
    }

    /// Returns the name of a machine's row and its approval, bound to the node, if the node may have it.
    pub(super) fn claim(
        &self,
        key: &str,
        machine: &str,
        node: NodeKey,
    ) -> Result<Option<(String, Approval)>, MeshError> {
        let machine = machine.to_ascii_uppercase();
        let row = format!("{key} {machine}");
        // A site that is catching up does not know yet which names are taken.
        let stored = APPROVALS.get(self.store.meta(), &row)?.filter(|_| !self.is_catching_up());
        if stored.is_none_or(|it| it.expires < self.clock.now() || taken(&self.records.trust()).contains(&it.site)) {
            return Ok(None);
        }
        Ok(self.approvals(key)?.claim(&machine, node).map(|approval| (row, approval)))
    }

    /// A warning about the approvals that the revocation of a node closes.
    pub(super) fn closed_approvals(&self, node: NodeKey) -> Result<Option<String>, MeshError> {
        for Key { name, .. } in self.enrolment(self.clock.now())?.keys {
            let Approvals { open, used, .. } = self.approvals(&name)?;
            if used.values().any(|approval| approval.node == Some(node)) {
                let sites = crate::some(open.values().map(|approval| approval.site.as_str()));
                let closed = if open.is_empty() { sites } else { format!("; the approvals of {sites} are closed") };
                return Ok(Some(format!("its disk may hold the enrolment key {name}{closed}")));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: Timestamp = Timestamp(1000);
    const FIRST: NodeKey = NodeKey([1; 32]);
    const SECOND: NodeKey = NodeKey([2; 32]);

    /// Adds lines of machine, site and projects under a key for `shop*`.
    fn add(approvals: &mut Approvals, lines: &[&str]) -> Result<ApproveBatch, MeshError> {
        let (labels, over) = (BTreeMap::new(), vec![RightExtent::Projects("shop*".into())]);
        let key = Key { name: "shops".into(), labels, over, may_delete: false, secret: [0; 32], expires: END };
        let machines = Vec::from_iter(lines.iter().map(|line| {
            let mut words = line.split(' ').map(String::from);
            let (machine, site) = (words.next().unwrap(), words.next().unwrap());
            MachineApproval { machine, site, labels: BTreeMap::new(), projects: words.collect() }
        }));
        approvals.add(&key, &machines, END, (&["hq".into()].into(), &["invited".into()].into()))
    }

    fn approved(lines: &[&str]) -> Approvals {
        let mut approvals = Approvals::new(Vec::new(), END, |_| None);
        add(&mut approvals, lines).unwrap();
        approvals
    }

    /// The same rows when read again, with this state of the first node.
    fn reread(approvals: Approvals, now: Timestamp, is_revoked: Option<bool>) -> Approvals {
        let rows = approvals.open.into_iter().chain(approvals.used).collect();
        Approvals::new(rows, now, |node| is_revoked.filter(|_| node == FIRST))
    }

    #[test]
    fn an_approval_admits_one_node_also_after_a_failure_before_its_grant() {
        let mut approvals = approved(&["a1 shop-1"]);
        assert!(approvals.claim("A1", FIRST).is_some() && approvals.claim("A1", SECOND).is_none());
        let mut approvals = reread(approvals, END, None);
        add(&mut approvals, &["a1 shop-1"]).unwrap();
        assert!(approvals.claim("A1", SECOND).is_none() && approvals.claim("A1", FIRST).is_some());
        let mut approvals = reread(approvals, END, Some(false));
        assert_eq!(add(&mut approvals, &["a1 shop-1", "b2 hq"]).unwrap().skipped, ["shop-1", "hq"]);
        assert!(approvals.open.is_empty());
    }

    #[test]
    fn approvals_end_by_time_and_by_a_revocation_until_they_are_repeated() {
        assert!(reread(approved(&["a1 shop-1"]), Timestamp(END.0 + 1), None).open.is_empty());
        let mut approvals = approved(&["a1 shop-1", "b2 shop-2"]);
        approvals.claim("A1", FIRST);
        let mut approvals = reread(approvals, END, Some(true));
        assert!(approvals.open.is_empty());
        add(&mut approvals, &["b2 shop-2"]).unwrap();
        add(&mut approvals, &["c3 shop-2"]).unwrap();
        assert!(reread(approvals, END, Some(true)).open.keys().eq(["C3"]), "the site has one machine");
    }

    #[test]
    fn a_wrong_line_approves_nothing() {
        for (line, cause) in [
            ("A1 shop-2", "machine \"A1\" is listed twice"),
            ("b2 shop-1", "shop-1: it is listed twice"),
            ("b2 invited", "already invited"),
            ("bä shop-2", "printable ASCII"),
            ("b2 shop-2 sho*", "does not give the project sho*"),
        ] {
            let mut approvals = approved(&[]);
            let error = add(&mut approvals, &["a1 shop-1 shop-music shop*", line]).unwrap_err().to_string();
            assert!(error.contains(cause) && approvals.open.is_empty(), "{error}");
        }
    }
}
