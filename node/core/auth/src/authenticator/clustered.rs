//! Authentication in a site with several nodes.
//!
//! State: the leader stores the browser sessions, so that the next leader continues them. A row has the hash of a cookie,
//! never the cookie.

use std::collections::BTreeMap;
use std::time::Duration;

use model::USER_ADMIN;
use protocol::identity::NodeSecret;
use storage::local_table;
use storage::meta::MetaError;
use storage::sealed::Sealer;

use super::{AuthError, Authenticator, OpenAuth, damaged, robot_name};
use crate::session::Sessions;
use crate::token::Key;
use crate::{ClientCredentials, scanner_pass};

local_table!(SESSIONS: Vec<u8> = "auth.session.", RAW, Fail);

/// The guesses at one account that a follower checks. The leader checks further ones, so its limits hold for the site.
const FOLLOWER_GUESSES: u32 = 5;

/// The rows of the stored sessions.
pub(super) type StoredSessions = tokio::sync::Mutex<BTreeMap<String, Vec<u8>>>;

impl Authenticator {
    /// Opens the authenticator of a follower, which writes nothing.
    ///
    /// # Errors
    /// [`MetaError::Unavailable`] until the leader of a new site has created the token key and the administrator.
    pub async fn open_follower(parts: OpenAuth) -> Result<Self, AuthError> {
        let has_admin = parts.model.read(|snapshot| snapshot.user_by_id(USER_ADMIN).is_some());
        if !has_admin && parts.store.meta().membership().is_founder() {
            return Err(MetaError::Unavailable("the site's leader has not created the administrator yet".into()).into());
        }
        Self::with_keys(parts).await
    }

    /// Derives the keys of sessions from the site's key, so that all nodes have the same, and loads the stored sessions.
    pub async fn share_sessions(&mut self, site: &NodeSecret) -> Result<(), AuthError> {
        let derive = |context| blake3::derive_key(context, &site.seed());
        self.carrier = Sealer::of(&NodeSecret::from_seed(derive("portolan carried passwords 1")));
        self.sessions =
            Sessions::new(Key::new(&derive("portolan csrf tokens 1")).ok_or_else(|| damaged("the site's key"))?);
        self.session_epoch =
            Duration::from_millis(self.parts.clock.now().0).saturating_sub(self.parts.clock.monotonic());
        self.stored_sessions = Some(StoredSessions::default());
        Ok(self.load_sessions().await?)
    }

    /// Replaces the sessions in memory by the stored ones.
    pub async fn load_sessions(&self) -> Result<(), MetaError> {
        let Some(stored) = &self.stored_sessions else { return Ok(()) };
        let mut stored = stored.lock().await;
        *stored = SESSIONS.list(self.parts.store.meta(), "")?.into_iter().collect();
        self.sessions.load(stored.values(), self.session_time());
        Ok(())
    }

    /// Stores the sessions that began, ended or were used since the last call. A lone node stores none.
    pub async fn save_sessions(&self) -> Result<(), MetaError> {
        let Some(stored) = &self.stored_sessions else { return Ok(()) };
        let mut stored = stored.lock().await;
        let open = self.sessions.rows(self.session_timeout(), self.session_time());
        let names = stored.keys().filter(|name| !open.contains_key(*name)).chain(open.keys());
        let changed: Vec<String> = names.filter(|name| stored.get(*name) != open.get(*name)).cloned().collect();
        if !changed.is_empty() {
            let rows = changed.iter().map(|name| (SESSIONS.name(name), open.get(name).cloned())).collect();
            // A write that fails or is dropped may still be committed, so the next call repeats it.
            stored.extend(changed.into_iter().map(|name| (name, Vec::new())));
            self.parts.store.meta().put_locals(rows).await?;
            *stored = open;
        }
        Ok(())
    }

    /// Whether a follower leaves these credentials to the leader, which runs the scans, fetches the keys of issuers, and
    /// records the answers of directories.
    #[must_use]
    pub fn needs_leader(&self, credentials: &ClientCredentials) -> bool {
        if let Some(outcome) = self.by_delegation(credentials) {
            return outcome.is_err();
        }
        if let ClientCredentials::Bearer(token) = credentials {
            return token.reveal().starts_with(scanner_pass::PREFIX);
        }
        let ClientCredentials::Basic { name, .. } = credentials else { return false };
        let now = self.parts.clock.monotonic();
        let is_guessed = |account: &str| self.failures().guesses(account, now) >= FOLLOWER_GUESSES;
        name == scanner_pass::BEARER
            || is_guessed(&name.to_ascii_lowercase())
            || self.parts.model.read(|snapshot| match robot_name(snapshot, name) {
                Some(robot) if is_guessed(&format!("ROBOT {robot}")) => true,
                Some(_) if snapshot.user_called(name).is_none() => false,
                Some(_) | None => snapshot.directory_login(name).is_some(),
            })
    }
}
