//! Entries in the embedded engine: the effective governed state, stored as rows.
//!
//! A row is derived from the heads of its topic; [`super::derived`] reports which changed. A deleted entry keeps an
//! empty row, so that readers of later changes see the deletion.

use protocol::ProjectName;
use protocol::record::ScopeId;
use protocol::record::value::{ProjectValue, Value};
use protocol::view::{Topic, ViewChanges};

use super::failure::Failure;
use super::tables;
use super::tables::View;
use super::writing::Writing;
use crate::meta::closed::versions_for;
use crate::meta::entry::{self, AmendOutcome, Amendment, TopicEntry, Write, has_entry};
use crate::meta::rows::EntryRow;

/// A topic and its new value. `None` deletes it.
type Word = (Topic, Option<Vec<u8>>);

impl Writing<'_> {
    /// Updates the entries of the topics that changed.
    pub(super) fn follow_entries(&mut self, changed: &ViewChanges) -> Result<(), Failure> {
        for topic in changed.topics.iter().filter(|topic| has_entry(topic.kind)) {
            let value = self.view(|view, set, _| view.in_force(set, topic))?;
            self.put_entry(topic, value.as_ref())?;
        }
        Ok(())
    }

    /// Updates a project's entry when its name resolved to `before` and now resolves to `now`.
    pub(super) fn follow_project_entry(
        &mut self,
        before: Option<ScopeId>,
        now: Option<ScopeId>,
    ) -> Result<(), Failure> {
        if let Some(before) = before.filter(|before| Some(*before) != now) {
            self.put_entry(&Topic::project(before), None)?;
        }
        let Some(now) = now.map(Topic::project) else { return Ok(()) };
        let value = self.view(|view, set, _| view.in_force(set, &now))?;
        self.put_entry(&now, value.as_ref())
    }

    fn put_entry(&mut self, topic: &Topic, value: Option<&Value>) -> Result<(), Failure> {
        let key = entry::key(topic);
        let value = value.map(Value::encode);
        let before: Option<EntryRow> = self.tables.entries.get(&key)?;
        if before.as_ref().and_then(|row| row.value.as_ref()) == value.as_ref() {
            return Ok(());
        }
        if let Some(row) = before {
            self.tables.entry_changes.remove(&tables::position(row.at))?;
        }
        self.totals.entries += 1;
        let at = self.totals.entries;
        self.tables.entry_changes.put_raw(&tables::position(at), &key)?;
        self.tables.entries.put(&key, &EntryRow { at, value })
    }

    /// See [`crate::meta::MetaStore::amend`].
    pub(super) fn amend(&mut self, amend: &Amendment) -> Result<AmendOutcome, Failure> {
        if self.totals.entries != amend.at {
            return Ok(AmendOutcome::Stale);
        }
        // Run all checks before the first write.
        let mut says: Vec<Word> = Vec::new();
        for write in &amend.writes {
            let version = match write {
                Write::Put(topic, value) => (topic.clone(), Some(value.clone())),
                Write::Delete(topic) => (topic.clone(), None),
                Write::Close { project, full } => match self.closing(project, *full)? {
                    Ok(says) => says,
                    Err(refused) => return Ok(refused),
                },
                Write::Reopen(_) | Write::ReopenScope(_) | Write::Discard(_) => {
                    let Some(versions) = self.view(|view, set, _| versions_for(view, set, write))? else {
                        return Ok(AmendOutcome::Unknown);
                    };
                    says.extend(versions);
                    continue;
                }
            };
            says.push(version);
        }
        // A closed project has its scope only before the writes, and a new one only after them.
        let before: Vec<_> = amend.emit.iter().map(|what| self.scope_told(what)).collect::<Result<_, _>>()?;
        for (topic, value) in says {
            self.write_record(topic, value.as_deref(), amend.due, &amend.act)?;
        }
        for (what, before) in amend.emit.iter().zip(before) {
            let scope = before.map_or_else(|| self.scope_told(what), |scope| Ok(Some(scope)))?;
            self.emit_in(scope, &amend.act, what.clone())?;
        }
        self.put_locals(&amend.local)?;
        self.journaled.locals.extend_from_slice(&amend.local);
        Ok(AmendOutcome::Done)
    }

    /// See [`crate::meta::MetaStore::put_locals`].
    pub(super) fn put_locals(&mut self, values: &[(String, Option<Vec<u8>>)]) -> Result<(), Failure> {
        for (name, value) in values {
            let key = local(name);
            match value {
                Some(value) => self.tables.settings.put_raw(key.as_bytes(), value)?,
                None => drop(self.tables.settings.remove(key.as_bytes())?),
            }
        }
        Ok(())
    }

    /// Builds the version that closes a project, with a census of its content.
    fn closing(&mut self, name: &ProjectName, full: bool) -> Result<Result<Word, AmendOutcome>, Failure> {
        let Some(scope) = self.tables.meant(name.as_str())? else { return Ok(Err(AmendOutcome::Unknown)) };
        let repositories = self.tables.usage_of(&scope)?.repositories;
        if repositories > 0 && !full {
            return Ok(Err(AmendOutcome::Full(repositories)));
        }
        self.view(|view, set, _| view.check_all_deletable(set, &scope, None))??;
        let closing = self.view(|view, set, _| view.closing(set, &scope))?;
        Ok(closing.map(|project| said(scope, project)).ok_or(AmendOutcome::Unknown))
    }
}

fn said(scope: ScopeId, project: ProjectValue) -> Word {
    (Topic::project(scope), Some(Value::Project(project).encode()))
}

impl View {
    /// See [`crate::meta::MetaStore::entries`].
    pub(super) fn entries_since(&self, after: u64, limit: usize) -> Result<Vec<TopicEntry>, Failure> {
        let (changes, rows) = (self.entry_changes()?, self.entries()?);
        let mut entries = Vec::new();
        changes.scan(&[], Some(&tables::position(after)), |at, key| {
            let row: EntryRow = rows.promised(key)?;
            let topic = entry::read_key(key).ok_or_else(|| rows.damaged(key, "the topic can't be read"))?;
            let value = row.value.map(|value| Value::read(topic.kind, &value));
            let value = value.transpose().map_err(|error| rows.damaged(key, &error.to_string()))?;
            if tables::position(row.at) != at {
                return Err(rows.damaged(key, "the row belongs to another change"));
            }
            entries.push(TopicEntry { at: row.at, topic, value });
            Ok(entries.len() < limit)
        })?;
        Ok(entries)
    }

    /// See [`crate::meta::MetaStore::local`].
    pub(super) fn local(&self, name: &str) -> Result<Option<Vec<u8>>, Failure> {
        self.setting(&local(name))
    }

    /// See [`crate::meta::MetaStore::locals_after`].
    pub(super) fn locals_after(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, Vec<u8>)>, Failure> {
        let mut rows = Vec::new();
        self.settings()?.scan(local(prefix).as_bytes(), Some(after.as_bytes()), |rest, value| {
            rows.push((String::from_utf8_lossy(rest).into_owned(), value.to_vec()));
            Ok(rows.len() < limit)
        })?;
        Ok(rows)
    }

    /// See [`crate::meta::MetaStore::locals`].
    pub(super) fn locals(&self, beginning: &str) -> Result<Vec<(String, Vec<u8>)>, Failure> {
        let mut all = Vec::new();
        self.settings()?.scan(local(beginning).as_bytes(), None, |rest, value| {
            all.push((String::from_utf8_lossy(rest).into_owned(), value.to_vec()));
            Ok(true)
        })?;
        Ok(all)
    }
}

/// Returns the settings key of a local value.
fn local(name: &str) -> String {
    format!("local.{name}")
}
