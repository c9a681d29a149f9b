//! Gives each name at the destination of a rule to one repository.
//!
//! A namespace replaces the leading parts of a name, so `a/web` and `b/web` can both become `n/web`, where their tags
//! would replace each other. The oldest repository gets the name. Another registry does not tell ages, so in a pull rule
//! the first by name gets it. That choice is stored, so it holds in later executions and after the rule is widened, for
//! as long as the repository exists and the rule sends it there.

use std::collections::{BTreeMap, BTreeSet};

use model::StoredItem as _;
use protocol::record::governed::ReplicationRule;
use protocol::{RepositoryName, Timestamp};
use storage::local_table;
use storage::meta::{LocalRow, MetaError};

use crate::error::TransferError;
use crate::ledger::StoredTask;
use crate::run::Run;

// The repository that has a name, by `RULE.DESTINATION`. There is at most one row for each rule and repository, besides
// obsolete ones, which go whenever a name is given.
local_table!(HOLDERS: String = "outside.holder.", JSON, Discard);

/// Repositories by their names at the destination.
type Holders = BTreeMap<String, String>;

impl Run<'_> {
    /// Makes each task fail whose destination belongs to another repository.
    pub(super) async fn refuse_shared_destinations(&self, tasks: &mut Vec<StoredTask>) -> Result<(), TransferError> {
        if self.rule.namespace.is_empty() || self.rule.replaced == 0 {
            return Ok(());
        }
        let holders = self.holders_for(tasks).await?;
        let mut kept = Vec::new();
        for mut task in tasks.drain(..) {
            if let Some(holder) = holders.get(&task.destination).filter(|holder| **holder != task.source) {
                // The repository never had the name, so its deletion means nothing there.
                if !self.rule.pulls && self.creation_time(&task.source)?.is_none() {
                    continue;
                }
                task.refusal = Some(format!(
                    "the rule sends {holder} to {} already, and equal tags would replace each other: keep more of \
                     the names with --flatten 0, or leave one of the two repositories out",
                    task.destination
                ));
            }
            task.id = kept.len() as u64 + 1;
            kept.push(task);
        }
        *tasks = kept;
        Ok(())
    }

    /// The holders of the destinations of these tasks. It lists all repositories only if a name has no holder yet.
    async fn holders_for(&self, tasks: &[StoredTask]) -> Result<Holders, TransferError> {
        let meta = self.replication.store.meta();
        let sources: BTreeSet<&String> = tasks.iter().map(|task| &task.source).collect();
        let mut holders = Holders::new();
        let mut free = BTreeSet::new();
        for destination in tasks.iter().map(|task| &task.destination) {
            base::workers::yield_now().await;
            let stored = HOLDERS.get(meta, &self.key_of(destination))?;
            match stored.filter(|holder| self.sends_to(holder, destination)) {
                // A deleted repository keeps its name while its deletes are sent. A pull has a task for each source.
                Some(holder)
                    if sources.contains(&holder) || (!self.rule.pulls && self.creation_time(&holder)?.is_some()) =>
                {
                    holders.insert(destination.clone(), holder);
                }
                Some(_) | None => {
                    free.insert(destination.clone());
                }
            }
        }
        if free.is_empty() {
            return Ok(holders);
        }
        let repositories: BTreeSet<String> =
            if self.rule.pulls { sources.into_iter().cloned().collect() } else { self.repositories_here().await? };
        let given = self.oldest_for(&free, &repositories)?;
        if !self.order.dry_run {
            let mut rows = self.obsolete_rows(&repositories, &holders)?;
            rows.extend(given.iter().map(|(destination, holder)| HOLDERS.row(self.key_of(destination), holder)));
            meta.put_locals(rows).await?;
        }
        holders.extend(given);
        Ok(holders)
    }

    /// The oldest of the repositories that map to each free name.
    fn oldest_for(&self, free: &BTreeSet<String>, repositories: &BTreeSet<String>) -> Result<Holders, MetaError> {
        let mut candidates = Vec::new();
        for name in repositories {
            let destination = self.selection.destination(name);
            if free.contains(&destination) && self.sends_to(name, &destination) {
                let created = if self.rule.pulls { Some(Timestamp(0)) } else { self.creation_time(name)? };
                candidates.extend(created.map(|created| (created, name, destination)));
            }
        }
        candidates.sort();
        let mut holders = Holders::new();
        for (_, name, destination) in candidates {
            holders.entry(destination).or_insert_with(|| name.clone());
        }
        Ok(holders)
    }

    /// The removals of the rows of deleted rules, and of this rule's rows whose repositories it does not send.
    fn obsolete_rows(&self, repositories: &BTreeSet<String>, in_use: &Holders) -> Result<Vec<LocalRow>, MetaError> {
        let rules = self.replication.model.read(|snapshot| ReplicationRule::all(snapshot, None));
        let rules: BTreeSet<u32> = rules.iter().map(|rule| rule.id).collect();
        let mut removals = Vec::new();
        for (key, holder) in HOLDERS.list(self.replication.store.meta(), "")? {
            let (rule, destination) = key.split_once('.').unwrap_or_default();
            let is_needed = match rule.parse::<u32>() {
                Ok(rule) if rule == self.rule.id => {
                    in_use.contains_key(destination)
                        || (repositories.contains(&holder) && self.sends_to(&holder, destination))
                }
                Ok(rule) => rules.contains(&rule),
                Err(_) => false,
            };
            if !is_needed {
                removals.push(HOLDERS.removal(&key));
            }
        }
        Ok(removals)
    }

    fn key_of(&self, destination: &str) -> String {
        format!("{}.{destination}", self.rule.id)
    }

    /// Whether the rule, as it is now, sends a repository to this name.
    fn sends_to(&self, name: &str, destination: &str) -> bool {
        let may_leave = |name: RepositoryName| self.replication.projects.residency_of(&name).is_none();
        self.selection.takes_repository(name)
            && self.selection.destination(name) == destination
            && (self.rule.pulls || name.parse().is_ok_and(may_leave))
    }

    /// The time of a repository's first push; `None` if it does not exist.
    fn creation_time(&self, name: &str) -> Result<Option<Timestamp>, MetaError> {
        let Ok(name) = name.parse::<RepositoryName>() else { return Ok(None) };
        let repository = self.replication.store.meta().repository(&name)?;
        // The time is 0 while only a tag has arrived from another site, which makes the repository the newest.
        let known = |created: Timestamp| if created == Timestamp(0) { Timestamp(u64::MAX) } else { created };
        Ok(repository.map(|repository| known(repository.created)))
    }
}
