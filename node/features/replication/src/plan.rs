//! The tasks of an execution: one for each repository that the rule selects, or that events concern.

use std::collections::{BTreeMap, BTreeSet};

use client::{RemoteName, UpstreamClient, UpstreamError};
use protocol::record::governed::RuleTrigger;
use protocol::{Reference, RepositoryName};

use crate::error::TransferError;
use crate::ledger::{Change, MAX_TASKS, StoredTask};
use crate::run::Run;

/// Names read at once.
pub(super) const PAGE: usize = 1000;

impl Run<'_> {
    pub(super) async fn plan(&self) -> Result<Vec<StoredTask>, TransferError> {
        let mut sources = BTreeMap::<String, Option<Vec<Change>>>::new();
        if self.order.trigger == RuleTrigger::EventBased {
            for change in self.replication.batch_of(self.rule.id)? {
                sources.entry(change.repository.clone()).or_default().get_or_insert_default().push(change);
            }
        } else {
            let names =
                if self.rule.pulls { self.repositories_there().await? } else { self.repositories_here().await? };
            sources.extend(names.into_iter().map(|name| (name, None)));
        }
        sources.retain(|name, _| self.selection.takes_repository(name));
        if !self.rule.pulls && self.selection.exact_repositories().is_none() {
            sources.retain(|name, _| !self.is_confined(name));
        }
        if sources.len() > MAX_TASKS {
            return Err(TransferError::Lasting(format!(
                "the rule selects more than {MAX_TASKS} repositories: split it"
            )));
        }
        let mut tasks = Vec::new();
        for (source, changes) in sources {
            let only_deletes = self.are_deletes(changes.as_deref().unwrap_or_default())?;
            let (id, destination) = (tasks.len() as u64 + 1, self.selection.destination(&source));
            tasks.push(StoredTask { id, source, destination, changes, only_deletes, ..StoredTask::default() });
        }
        self.refuse_shared_destinations(&mut tasks).await?;
        Ok(tasks)
    }

    /// Whether a residency rule keeps a repository in its regions. A wildcard skips it; a rule that names it fails.
    fn is_confined(&self, name: &str) -> bool {
        let is_confined =
            name.parse().is_ok_and(|name: RepositoryName| self.replication.projects.residency_of(&name).is_some());
        if is_confined {
            self.job.log(format!("{name} is left out: a replication policy keeps it within its allowed regions"));
        }
        is_confined
    }

    fn are_deletes(&self, changes: &[Change]) -> Result<bool, TransferError> {
        for change in changes {
            if let (Ok(name), Ok(reference)) =
                (change.repository.parse::<RepositoryName>(), change.reference.parse::<Reference>())
                && self.replication.store.meta().artifact(&name, &reference)?.is_some()
            {
                return Ok(false);
            }
        }
        Ok(!changes.is_empty())
    }

    /// Lists the local repositories, except in proxy projects, whose content belongs to another registry.
    pub(super) async fn repositories_here(&self) -> Result<BTreeSet<String>, TransferError> {
        let (mut names, mut all) = (BTreeSet::new(), self.replication.store.meta().walk_repositories(None));
        while let Some(name) = &all.next().await? {
            if self.selection.takes_repository(name.as_str()) && self.replication.cache.proxied(name).is_none() {
                names.insert(name.as_str().to_owned());
            }
        }
        Ok(names)
    }

    async fn repositories_there(&self) -> Result<BTreeSet<String>, TransferError> {
        if let Some(names) = self.selection.exact_repositories() {
            return Ok(names.into_iter().map(str::to_owned).collect());
        }
        let client = self.client().await?;
        let names = if self.upstream.kind == "harbor" {
            self.repositories_of_harbor(&client).await?
        } else {
            match client.catalog().await {
                Ok(Some(catalog)) => catalog.repositories,
                Ok(None) | Err(UpstreamError::Denied { .. }) => {
                    return Err(TransferError::Lasting(format!(
                        "{} does not list its repositories for this login: name them without wildcards, such as \
                         library/{{alpine,nginx}}, or check the login",
                        self.upstream.name
                    )));
                }
                Err(error) => return Err(error.into()),
            }
        };
        Ok(names.iter().map(ToString::to_string).collect())
    }

    async fn repositories_of_harbor(&self, client: &UpstreamClient) -> Result<BTreeSet<RemoteName>, TransferError> {
        let exact = self.selection.exact_projects();
        let exact: Option<BTreeSet<RemoteName>> =
            exact.map(|projects| projects.into_iter().filter_map(|name| name.parse().ok()).collect());
        let projects = match exact {
            Some(projects) => projects,
            None => client.harbor_projects().await?,
        };
        let mut names = BTreeSet::new();
        for project in &projects {
            let listed = client.harbor_repositories(project).await?;
            names.extend(listed.into_iter().filter(|name| self.selection.takes_repository(name.as_str())));
            if names.len() > MAX_TASKS {
                break;
            }
        }
        Ok(names)
    }
}
