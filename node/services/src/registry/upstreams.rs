//! Upstreams as administrators see them: which there are, and by what this node logs in there.

use std::sync::Arc;

use protocol::record::governed::Upstream;
use serde::{Deserialize, Serialize};

use super::Registry;
use super::mirror::Exposure;
use crate::auth::Secret;
use crate::directory::{Directory, DirectoryError, Draft, KeptLogin, NewUpstream, UpstreamEntry, origin};
use crate::policy::SystemPermit;
use crate::proxy::Origin;
use storage::Store;
use storage::meta::MetaError;

/// Most bytes of a name or a secret: tokens of cloud registries are long.
const MAX_LOGIN: usize = 16 * 1024;

/// By what this node logs in at an upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpstreamLogin {
    /// The name.
    pub user: String,
    /// The password, or whatever stands in its place.
    pub password: Secret,
}

/// The same as it is sealed. The text of its [`Exposure`] follows it; older versions neither write nor read that.
#[derive(Serialize, Deserialize)]
struct Kept {
    user: String,
    password: String,
}

/// What a client says of the login of an upstream it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoginWish {
    /// Another name; empty: nobody logs in any more.
    pub user: Option<String>,
    /// Another secret.
    pub password: Option<Secret>,
}

/// For what a login is sealed: the place it was given for, and no other.
fn purpose(url: &str) -> Result<String, DirectoryError> {
    Ok(format!("log in at {}", origin(url)?))
}

/// Whether a login that was given for `old` may be used with `new`.
fn keeps_login(old: &Upstream, new: &NewUpstream) -> bool {
    origin(&new.url).is_ok_and(|url| url == old.url)
        && Exposure::of(new.clone()).beyond(&Exposure::of(old).text()).is_empty()
}

/// By what this node logs in at an upstream; `None`: it was told nothing, or not for the upstream as it is now.
pub(super) async fn login_at(
    store: &Store,
    directory: &Directory,
    upstream: &Upstream,
) -> Result<Option<UpstreamLogin>, MetaError> {
    let sealed = directory.kept_login(upstream).await?;
    Ok(sealed.zip(purpose(&upstream.url).ok()).and_then(|(sealed, purpose)| {
        let opened = store.meta().sealer().open(&purpose, &sealed)?;
        let (Kept { user, password }, rest) = postcard::take_from_bytes::<Kept>(&opened).ok()?;
        // The upstream may have been changed at another site.
        if !rest.is_empty() && !Exposure::of(upstream).beyond(postcard::from_bytes::<&str>(rest).ok()?).is_empty() {
            return None;
        }
        Some(UpstreamLogin { user, password: Secret::new(password) })
    }))
}

impl Registry {
    /// All upstreams, by id.
    #[must_use]
    pub fn upstreams(&self, _permit: &SystemPermit) -> Vec<UpstreamEntry> {
        self.directory.read(|book| book.upstreams().all().cloned().collect())
    }

    /// One upstream.
    ///
    /// # Errors
    /// [`DirectoryError::Absent`].
    pub fn upstream(&self, _permit: &SystemPermit, id: u32) -> Result<UpstreamEntry, DirectoryError> {
        self.directory.read(|book| book.upstreams().get(id).cloned()).ok_or(DirectoryError::Absent("registry"))
    }

    /// By what this node logs in at an upstream.
    ///
    /// # Errors
    /// [`DirectoryError::Meta`].
    pub async fn upstream_login(&self, upstream: &Upstream) -> Result<Option<UpstreamLogin>, DirectoryError> {
        Ok(login_at(&self.store, &self.directory, upstream).await?)
    }

    /// The name this node logs in by, for show.
    ///
    /// # Errors
    /// [`DirectoryError::Meta`].
    pub async fn upstream_user(
        &self,
        _permit: &SystemPermit,
        upstream: &Upstream,
    ) -> Result<Option<String>, DirectoryError> {
        Ok(self.upstream_login(upstream).await?.map(|login| login.user))
    }

    fn sealed(&self, new: &NewUpstream, login: &UpstreamLogin) -> Result<KeptLogin, DirectoryError> {
        let invalid = |text: &str| DirectoryError::Invalid(text.to_owned());
        let UpstreamLogin { user, password } = login;
        let password = password.reveal().to_owned();
        if user.contains([':', '\n']) || user.len() + password.len() > MAX_LOGIN || password.contains(['\r', '\n']) {
            return Err(invalid(
                "access_key has no colon, access_secret is one line; both together have at most 16 KiB",
            ));
        }
        let kept = postcard::to_stdvec(&(Kept { user: user.clone(), password }, Exposure::of(new.clone()).text()));
        let sealed =
            kept.ok().and_then(|kept| self.store.meta().sealer().seal(&*self.entropy, &purpose(&new.url).ok()?, &kept));
        sealed.map(KeptLogin::Sealed).ok_or_else(|| invalid("these credentials can't be kept"))
    }

    /// Whether a new or changed upstream gets a name that leads to private addresses alone and that no certificate proves.
    /// The name is looked up this once: who controls a public name can't lead the node into a private network later.
    ///
    /// # Errors
    /// [`DirectoryError::Absent`].
    pub async fn moves_to_private_network(
        &self,
        permit: &SystemPermit,
        known: Option<u32>,
        url: Option<&str>,
        insecure: Option<bool>,
    ) -> Result<bool, DirectoryError> {
        let old = known.map(|id| self.upstream(permit, id)).transpose()?;
        let (old_url, was_insecure) = old.as_ref().map_or(("", false), |old| (old.url.as_str(), old.insecure));
        let insecure = insecure.unwrap_or(was_insecure);
        let Ok(url) = origin(url.unwrap_or(old_url)) else { return Ok(false) };
        let Ok(place) = url.parse::<Origin>() else { return Ok(false) };
        let is_new = url != old_url || insecure != was_insecure;
        Ok(is_new && (insecure || !place.is_secure()) && self.mirror.is_private_name(place.host()).await)
    }

    /// Makes an upstream; gives back its id. This node alone learns by what it logs in there.
    ///
    /// # Errors
    /// [`DirectoryError`].
    pub async fn create_upstream(
        &self,
        permit: &SystemPermit,
        new: &NewUpstream,
        login: Option<&UpstreamLogin>,
        request: &Arc<str>,
    ) -> Result<u32, DirectoryError> {
        let act = self.act(permit.actor(), request);
        origin(&new.url)?;
        let login = login.map_or(Ok(KeptLogin::Gone), |login| self.sealed(new, login))?;
        self.directory.change(&act, |draft| draft.create_upstream(new, login.clone())).await
    }

    /// Changes an upstream: `change` says how, on what it is then.
    ///
    /// # Errors
    /// [`DirectoryError`]; [`DirectoryError::Invalid`] when it is to log in at another place by a secret that was given for
    /// the old one.
    pub async fn change_upstream(
        &self,
        permit: &SystemPermit,
        id: u32,
        change: impl Fn(&mut NewUpstream),
        wish: LoginWish,
        request: &Arc<str>,
    ) -> Result<(), DirectoryError> {
        let (act, old) = (self.act(permit.actor(), request), self.upstream(permit, id)?);
        let mut new = NewUpstream::from(&*old);
        change(&mut new);
        origin(&new.url)?;
        let keeps = keeps_login(&old, &new);
        self.mirror.settle_login(&old).await;
        let before = self.upstream_login(&old).await?.filter(|_| keeps);
        let login = match (wish.user, wish.password) {
            (None, None) if keeps => KeptLogin::AsItIs,
            (None, None) => KeptLogin::Gone,
            (Some(user), _) if user.is_empty() => KeptLogin::Gone,
            (user, password) => {
                let user = user.or_else(|| before.as_ref().map(|login| login.user.clone())).unwrap_or_default();
                let Some(password) = password.or_else(|| before.map(|login| login.password)) else {
                    let why = "say access_secret as well: none is kept for that URL, realms and certificates";
                    return Err(DirectoryError::Invalid(why.into()));
                };
                self.sealed(&new, &UpstreamLogin { user, password })?
            }
        };
        let decide = |draft: &mut Draft<'_>| {
            let now = draft.book.upstreams().get(id).ok_or(DirectoryError::Absent("registry"))?;
            // What was sealed is for the place that was seen.
            if now.url != old.url || Exposure::of(&**now) != Exposure::of(&*old) {
                return Err(DirectoryError::Contended);
            }
            let mut new = NewUpstream::from(&**now);
            change(&mut new);
            draft.change_upstream(id, &new, login.clone())
        };
        self.directory.change(&act, decide).await?;
        self.mirror.close(id);
        Ok(())
    }

    /// Whether an upstream answers this node: a known one, changed for the trial, or one that is only described.
    ///
    /// # Errors
    /// [`DirectoryError::Invalid`] with the reason, [`DirectoryError::Absent`].
    pub async fn ping_upstream(
        &self,
        permit: &SystemPermit,
        known: Option<u32>,
        change: impl Fn(&mut NewUpstream),
        wish: LoginWish,
    ) -> Result<(), DirectoryError> {
        let old = known.map(|id| self.upstream(permit, id)).transpose()?;
        let mut new = old.as_deref().map(NewUpstream::from).unwrap_or_default();
        change(&mut new);
        let url = origin(&new.url)?;
        // What is kept is shown to the place it was given for, and to no other; nor is it shown with less care.
        let old = old.as_deref().filter(|old| new.name == old.name && keeps_login(old, &new));
        let kept = match old {
            Some(old) => {
                self.mirror.settle_login(old).await;
                self.upstream_login(old).await?
            }
            None => None,
        };
        let login = match (wish.user, wish.password) {
            (None, None) => kept,
            (user, password) => {
                let user = user.or_else(|| kept.as_ref().map(|kept| kept.user.clone())).unwrap_or_default();
                let password = password.or_else(|| kept.map(|kept| kept.password));
                password.map(|password| UpstreamLogin { user, password })
            }
        };
        let now = self.clock.now();
        let trial = Upstream { url, ..new.into_record(0, now, now) };
        let answer = self.mirror.ping(&trial, login, old.is_some()).await;
        answer.map_err(|error| DirectoryError::Invalid(format!("the registry can't be used: {error}")))
    }

    /// Deletes an upstream that no project takes from.
    ///
    /// # Errors
    /// [`DirectoryError`].
    pub async fn delete_upstream(
        &self,
        permit: &SystemPermit,
        id: u32,
        request: &Arc<str>,
    ) -> Result<(), DirectoryError> {
        let act = self.act(permit.actor(), request);
        if let Ok(old) = self.upstream(permit, id) {
            self.mirror.settle_login(&old).await;
        }
        self.directory.change(&act, |draft| draft.delete_upstream(id)).await?;
        self.mirror.close(id);
        Ok(())
    }
}
