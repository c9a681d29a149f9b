//! Users' saved searches. They are local values, not records, because their texts can name private things.

use std::collections::BTreeSet;

use api_types::search::SavedSearch;
use auth::policy::{Visibility, VisibleModel};
use model::{ModelError, TextRules, UserEntry};
use resources::invalid;
use storage::error::InternalError;
use storage::local_table;

use super::terms::SearchTerms;
use crate::Artifacts;

/// Most searches of one user, and the longest name.
const MAX_SAVED: usize = 100;
const MAX_NAME: usize = 100;

local_table!(SEARCHES: Vec<u8> = "searches.", RAW, Fail);

/// The owner's part of a row name. Two sites may have given one id to two users.
fn owner_key(user: &UserEntry) -> String {
    format!("{}.{:?}/", user.is.id, user.name)
}

impl Artifacts {
    /// The prefix of the caller's row names; `None` for a robot.
    fn saved_search_prefix(&self, visibility: &Visibility) -> Option<String> {
        self.model.read(|snapshot| {
            let user = VisibleModel::new(snapshot, *visibility).own_account()?;
            Some(owner_key(user))
        })
    }

    /// Removes the searches of deleted accounts.
    pub async fn drop_ownerless_searches(&self) -> Result<(), InternalError> {
        // The rows are read first, so the owner of each is in the model unless they were deleted.
        let rows = SEARCHES.keys(self.store.meta(), "")?;
        if rows.is_empty() {
            return Ok(());
        }
        let owners: BTreeSet<_> = self.model.read(|snapshot| snapshot.users().map(owner_key).collect());
        let has_owner = |row: &str| row.match_indices('/').any(|(end, _)| owners.contains(&row[..=end]));
        let ownerless = rows.iter().filter(|row| !has_owner(row));
        let removals: Vec<_> = ownerless.map(|row| SEARCHES.removal(row)).collect();
        if !removals.is_empty() {
            self.store.meta().put_locals(removals).await?;
        }
        Ok(())
    }

    /// The caller's saved searches, by name.
    pub fn saved_searches(&self, visibility: &Visibility) -> Result<Vec<SavedSearch>, ModelError> {
        let Some(prefix) = self.saved_search_prefix(visibility) else { return Ok(Vec::new()) };
        let rows = SEARCHES.list(self.store.meta(), &prefix)?;
        Ok(rows
            .into_iter()
            .map(|(name, q)| SavedSearch { name, q: String::from_utf8_lossy(&q).into_owned() })
            .collect())
    }

    /// Saves a search under a name, replacing any with that name. `None` deletes it.
    pub async fn save_search(&self, visibility: &Visibility, name: &str, q: Option<String>) -> Result<(), ModelError> {
        let _turn = self.saving_search.lock().await;
        let saved = self.saved_searches(visibility)?;
        let is_new = saved.iter().all(|search| search.name != name);
        match &q {
            None if is_new => return Err(ModelError::Absent("saved search")),
            None => {}
            Some(_) if is_new && saved.len() >= MAX_SAVED => {
                let why = format!("the limit of {MAX_SAVED} is reached: delete another saved search first");
                return Err(ModelError::Refused(why));
            }
            Some(q) => {
                TextRules::name("the name of a search", MAX_NAME).check(name)?;
                SearchTerms::parse(q).map_err(invalid)?;
            }
        }
        let prefix =
            self.saved_search_prefix(visibility).ok_or_else(|| invalid("only people can save searches, not robots"))?;
        Ok(self
            .store
            .meta()
            .put_locals(vec![(SEARCHES.name(format!("{prefix}{name}")), q.map(String::into_bytes))])
            .await?)
    }
}
