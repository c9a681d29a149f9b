//! The searches that people saved. They are local values, not records: their texts can name private things.

use wire::search::SavedSearch;

use super::SearchTerms;
use crate::directory::{DirectoryError, Wording};
use crate::policy::{Sight, VisibleDirectory};
use crate::registry::Registry;
use crate::registry::governed::invalid;

/// Most searches of one person, and the longest name.
const MAX_SAVED: usize = 100;
const MAX_NAME: usize = 100;

impl Registry {
    /// What the names of the caller's rows begin with; `None` for a robot. Two sites may have given one id to two people.
    fn saved_search_prefix(&self, sight: &Sight) -> Option<String> {
        self.directory.read(|book| {
            let user = VisibleDirectory { book, sight: *sight }.own_account()?;
            Some(format!("searches.{}.{:?}/", user.is.id, user.name))
        })
    }

    /// The caller's saved searches, by name.
    ///
    /// # Errors
    /// [`DirectoryError`].
    pub async fn saved_searches(&self, sight: &Sight) -> Result<Vec<SavedSearch>, DirectoryError> {
        let Some(prefix) = self.saved_search_prefix(sight) else { return Ok(Vec::new()) };
        let rows = self.store.meta().locals(prefix).await?;
        Ok(rows
            .into_iter()
            .map(|(name, q)| SavedSearch { name, q: String::from_utf8_lossy(&q).into_owned() })
            .collect())
    }

    /// Saves a search under a name, in place of one with that name. `None` deletes it.
    ///
    /// # Errors
    /// [`DirectoryError`].
    pub async fn save_search(&self, sight: &Sight, name: &str, q: Option<String>) -> Result<(), DirectoryError> {
        let saved = self.saved_searches(sight).await?;
        let is_new = saved.iter().all(|search| search.name != name);
        match &q {
            None if is_new => return Err(DirectoryError::Absent("saved search")),
            None => {}
            Some(_) if is_new && saved.len() >= MAX_SAVED => {
                let why = format!("the limit of {MAX_SAVED} is reached: delete another saved search first");
                return Err(DirectoryError::Refused(why));
            }
            Some(q) => {
                Wording::name("the name of a search", MAX_NAME).check(name)?;
                SearchTerms::parse(q).map_err(invalid)?;
            }
        }
        let prefix =
            self.saved_search_prefix(sight).ok_or_else(|| invalid("only people can save searches, not robots"))?;
        Ok(self.store.meta().put_locals(vec![(format!("{prefix}{name}"), q.map(String::into_bytes))]).await?)
    }
}
