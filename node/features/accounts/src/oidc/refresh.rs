//! Refreshes users at their providers with the refresh tokens of their last log-ins, so that groups stay current and a
//! user disabled there loses access here. State: the sealed tokens at the authority that redeemed them, and the time
//! each was last used.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use auth::jwt::JwtClaims;
use base::workers::TaskScope;
use model::{ExternalUser, ModelError, ModelTransaction, UserEntry};
use protocol::Timestamp;
use protocol::record::governed::{OidcProvider, SourceId, SourceRefusal};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use storage::secrets::SecretSlot;

use super::OidcError;
use super::client::{Denial, ProviderClient};
use crate::Accounts;

const PURPOSE: &str = "oidc-refresh";
/// The default refresh interval per user.
pub(crate) const EVERY: Duration = Duration::from_secs(3600);
/// The longest pause after a failure.
const RETRY: Duration = Duration::from_secs(120);
/// After this many consecutive failures, a provider's other users wait for that pause too.
const FAILURES: u32 = 3;
/// The longest ID token that is kept; it has to fit into the URL of a log-out.
const MAX_HINT: usize = 6 * 1024;

/// The most bytes of group names that are kept for `portolan identity test`.
const MAX_GROUP_BYTES: usize = 64 * 1024;

/// The ids of a provider and of an account.
type Holder = (u32, u32);

/// The stored data of a user's last grant.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct KeptGrant {
    subject: String,
    refresh_token: Option<String>,
    /// The refresh token's expiry, if the provider states one.
    runs_out: Option<Timestamp>,
    id_token: Option<String>,
    /// The names of the user's groups, which records hold only as hashes.
    groups: Vec<String>,
    received: Timestamp,
}

impl KeptGrant {
    /// Tokens that a grant leaves out stay as they were.
    fn after(old: Option<Self>, subject: &str, granted: &Value, now: Timestamp) -> Self {
        let (text, old) =
            (|name: &str| granted[name].as_str().map(str::to_owned), old.filter(|old| old.subject == subject));
        let life = granted["refresh_expires_in"].as_u64().filter(|seconds| (1..1 << 32).contains(seconds));
        let (refresh_token, runs_out) = match (text("refresh_token"), &old) {
            (None, Some(old)) => (old.refresh_token.clone(), old.runs_out),
            (token, _) => (token, life.map(|seconds| now.plus(Duration::from_secs(seconds)))),
        };
        let groups = old.as_ref().map(|old| old.groups.clone()).unwrap_or_default();
        let id_token = text("id_token").or_else(|| old?.id_token).filter(|token| token.len() <= MAX_HINT);
        Self { subject: subject.to_owned(), refresh_token, runs_out, id_token, groups, received: now }
    }

    fn with_groups(self, user: &ExternalUser) -> Self {
        let mut bytes = 0;
        let fits = |group: &&String| {
            bytes += group.len() + 3;
            bytes <= MAX_GROUP_BYTES
        };
        Self { groups: user.groups.iter().take_while(fits).cloned().collect(), ..self }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct LastTry {
    at: Timestamp,
    failed: bool,
}

/// The refresh schedule of users and providers.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    /// Whether the names of the sealed tokens have been read since the start.
    is_loaded: bool,
    holders: BTreeMap<Holder, LastTry>,
    /// The end of each provider's backoff.
    paused: HashMap<u32, Timestamp>,
}

fn slot((provider, user): Holder) -> SecretSlot {
    SecretSlot::new(PURPOSE, &format!("{provider}.{user}"))
}

/// A token is sent only to the issuer and client that it came from.
fn bound_slot(provider: &OidcProvider, user: u32) -> SecretSlot {
    let issuer = provider.issuer.trim_end_matches('/');
    slot((provider.id, user)).bound_to(format!("token of {user} for {issuer} as {}", provider.client_id))
}

pub(crate) fn period(provider: &OidcProvider) -> Duration {
    if provider.refresh == 0 { EVERY } else { Duration::from_secs(provider.refresh) }
}

/// Whether the provider rejects the user, rather than this client or this request. Dex has a code of its own, and Entra
/// ID asks for an interaction when a policy or a lost assignment blocks the user.
fn is_refusal(denial: &Denial) -> bool {
    matches!(denial.code.as_str(), "invalid_grant" | "access_denied" | "interaction_required")
        || (denial.code == "invalid_request" && denial.description.starts_with("Refresh token"))
}

impl Accounts {
    fn kept_grant(&self, provider: &OidcProvider, user: u32) -> Result<Option<KeptGrant>, ModelError> {
        Ok(self.store.secrets().get(&bound_slot(provider, user))?.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    async fn keep_grant(&self, provider: &OidcProvider, user: u32, grant: &KeptGrant) -> Result<(), OidcError> {
        let (slot, bytes) = (bound_slot(provider, user), serde_json::json!(grant).to_string());
        let stored = self.store.secrets().put(&*self.entropy, &slot, bytes.as_bytes()).await;
        stored.map_err(|error| OidcError::Unavailable(format!("the provider's tokens could not be stored: {error}")))
    }

    async fn forget_grant(&self, renewals: &mut Renewals, holder: Holder) -> Result<(), ModelError> {
        renewals.holders.remove(&holder);
        Ok(self.store.secrets().remove(&slot(holder)).await?)
    }

    /// The last ID token of a user, if this site has it.
    pub(super) fn last_id_token(&self, provider: &OidcProvider, user: u32) -> Option<String> {
        self.kept_grant(provider, user).ok()??.id_token
    }

    /// Returns the groups that the provider last reported to this site for a user, and whether this site can refresh
    /// them.
    pub(super) fn last_groups(&self, provider: &OidcProvider, user: u32) -> Option<(Vec<String>, bool)> {
        let kept = self.kept_grant(provider, user).ok()??;
        Some((kept.groups, kept.refresh_token.is_some() && kept.runs_out.is_none_or(|end| end > self.clock.now())))
    }

    async fn confirm_at_provider(&self, user: &ExternalUser) -> Result<UserEntry, ModelError> {
        let act = self.model.source_act(user.source);
        let name = self.model.change(&act, |draft| draft.confirm_user(user, None)).await?;
        self.model.read(|snapshot| snapshot.user(&name).cloned()).ok_or(ModelError::Absent("user"))
    }

    /// Refreshes the users who are due. Without refresh tokens it does nothing. A stop of `scope` waits for the request
    /// in flight, because a provider that rotates tokens responds only once.
    pub async fn refresh_provider_users(&self, scope: &TaskScope) {
        let mut failures: HashMap<u32, u32> = HashMap::new();
        let due = self.due_holders().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "the refresh tokens of providers could not be read");
            Vec::new()
        });
        for (id, user) in due.into_iter().take_while(|_| !scope.is_stopping()) {
            let provider = self.model.read(|snapshot| snapshot.oidc_provider(id).cloned());
            let Some(provider) = provider.filter(|_| failures.get(&id).is_none_or(|count| *count < FAILURES)) else {
                continue;
            };
            let Err(error) = self.refresh_user(&provider, user).await else {
                failures.remove(&id);
                continue;
            };
            tracing::warn!(provider = provider.name, user, %error, "a person was not confirmed; their keys work for the offline period");
            let (count, mut renewals) = (failures.entry(id).or_default(), self.oidc.renewals.lock().await);
            renewals
                .holders
                .entry((id, user))
                .and_modify(|last| *last = LastTry { at: self.clock.now(), failed: true });
            *count += 1;
            if *count == FAILURES {
                renewals.paused.insert(id, self.clock.now().plus(RETRY.min(period(&provider))));
            }
        }
    }

    /// Whether a provider exists, or tokens of a former one may be left.
    pub(crate) async fn may_have_provider_users(&self) -> bool {
        let renewals = self.oidc.renewals.lock().await;
        let has_providers = self.model.read(|snapshot| snapshot.oidc_providers().next().is_some());
        has_providers || !renewals.is_loaded || !renewals.holders.is_empty()
    }

    /// Returns the holders to refresh, the longest waiting first. Deletes the tokens of deleted accounts and providers.
    async fn due_holders(&self) -> Result<Vec<Holder>, ModelError> {
        let (mut renewals, now) = (self.oidc.renewals.lock().await, self.clock.now());
        if !renewals.is_loaded {
            let read =
                |name: &String| name.split_once('.').and_then(|(one, other)| one.parse().ok().zip(other.parse().ok()));
            for holder in self.store.secrets().names(PURPOSE)?.iter().filter_map(read) {
                renewals.holders.entry(holder).or_default();
            }
            renewals.is_loaded = true;
        }
        renewals.paused.retain(|_, until| *until > now);
        let (mut due, mut gone) = (Vec::new(), Vec::new());
        self.model.read(|snapshot| {
            for (&(id, user), last) in &renewals.holders {
                let source = snapshot.user_by_id(user).and_then(|user| Some(user.is.outside.as_ref()?.source));
                let Some(provider) = snapshot.oidc_provider(id).filter(|_| source == Some(SourceId::Oidc(id))) else {
                    gone.push((id, user));
                    continue;
                };
                let pause = if last.failed { RETRY.min(period(provider)) } else { period(provider) };
                if !provider.disabled
                    && !renewals.paused.contains_key(&id)
                    && (now.since(last.at) >= pause || last.at > now)
                {
                    due.push((last.at, (id, user)));
                }
            }
        });
        for holder in gone {
            self.forget_grant(&mut renewals, holder).await?;
        }
        due.sort_unstable();
        Ok(due.into_iter().map(|(_, holder)| holder).collect())
    }

    async fn refresh_user(&self, provider: &OidcProvider, user: u32) -> Result<(), OidcError> {
        let (holder, now, mut renewals) = ((provider.id, user), self.clock.now(), self.oidc.renewals.lock().await);
        let owner = |subject: &str| {
            self.model.read(|snapshot| Some(snapshot.user_of(SourceId::Oidc(provider.id), subject)?.is.id))
        };
        let Some(kept) = self.kept_grant(provider, user)?.filter(|kept| owner(&kept.subject) == Some(user)) else {
            return Ok(self.forget_grant(&mut renewals, holder).await?);
        };
        // After a restart, no user is refreshed early.
        let is_early = kept.received <= now && now.since(kept.received) < period(provider);
        let was_failure = renewals.holders.get(&holder).is_some_and(|last| last.failed);
        let waits = is_early && !was_failure;
        renewals.holders.insert(holder, LastTry { at: if waits { kept.received } else { now }, failed: false });
        drop(renewals);
        // An expired token is not a rejection: the user's keys then work for the offline period.
        match kept.refresh_token.as_deref().filter(|_| !waits && kept.runs_out.is_none_or(|end| end > now)) {
            Some(token) => self.provider_client(provider.clone()).await?.renew(user, &kept, token).await,
            None => Ok(()),
        }
    }
}

impl ProviderClient<'_> {
    /// Writes the account of a user who has logged in, and stores their tokens.
    pub(super) async fn take_login(&self, person: &ExternalUser, granted: &Value) -> Result<UserEntry, OidcError> {
        let Self { accounts, provider, .. } = self;
        let mut renewals = accounts.oidc.renewals.lock().await;
        let user = accounts.confirm_at_provider(person).await?;
        let grant = KeptGrant::after(
            accounts.kept_grant(provider, user.is.id)?,
            &person.subject,
            granted,
            accounts.clock.now(),
        );
        let grant = grant.with_groups(person);
        accounts.keep_grant(provider, user.is.id, &grant).await?;
        renewals.holders.insert((provider.id, user.is.id), LastTry { at: grant.received, failed: false });
        Ok(user)
    }

    async fn renew(&self, user: u32, kept: &KeptGrant, token: &str) -> Result<(), OidcError> {
        let Self { accounts, provider, .. } = self;
        let (source, answer) = (
            SourceId::Oidc(provider.id),
            self.grant(&[("grant_type", "refresh_token"), ("refresh_token", token)]).await?,
        );
        let mut renewals = accounts.oidc.renewals.lock().await;
        // A log-in in the meantime is newer and wins.
        if accounts.kept_grant(provider, user)?.as_ref() != Some(kept) {
            return Ok(());
        }
        let granted = match answer {
            Ok(granted) => granted,
            Err(denial) if is_refusal(&denial) => {
                tracing::info!(
                    provider = provider.name,
                    user,
                    reason = denial.description,
                    "a provider refuses a person"
                );
                let refuse = |draft: &mut ModelTransaction<'_>| {
                    if let Some(person) = draft.snapshot.user_of(source, &kept.subject) {
                        draft.refuse_user(person, SourceRefusal::SessionEnded);
                    }
                    Ok::<_, ModelError>(())
                };
                accounts.model.change(&accounts.model.source_act(source), refuse).await?;
                return Ok(accounts.forget_grant(&mut renewals, (provider.id, user)).await?);
            }
            Err(denial) => return Err(denial.into_error()),
        };
        // Store it at once, whatever fails later: a provider that rotates tokens has just invalidated the old one.
        let renewed = KeptGrant::after(Some(kept.clone()), &kept.subject, &granted, accounts.clock.now());
        accounts.keep_grant(provider, user, &renewed).await?;
        drop(renewals);
        let person = self.renewed_user(kept, &granted).await?;
        let _renewals = accounts.oidc.renewals.lock().await;
        let is_same_account =
            accounts.model.read(|snapshot| snapshot.user_of(source, &kept.subject).is_some_and(|it| it.is.id == user));
        if is_same_account && accounts.kept_grant(provider, user)?.as_ref() == Some(&renewed) {
            accounts.confirm_at_provider(&person).await?;
            let named = renewed.clone().with_groups(&person);
            if named != renewed {
                accounts.keep_grant(provider, user, &named).await?;
            }
        }
        Ok(())
    }

    /// A refresh need not return an ID token. The user info endpoint then has the claims.
    async fn renewed_user(&self, kept: &KeptGrant, granted: &Value) -> Result<ExternalUser, OidcError> {
        let claims = match granted["id_token"].as_str() {
            Some(token) => self.verified(token).await?,
            None => JwtClaims([("sub".to_owned(), Value::from(kept.subject.as_str()))].into_iter().collect()),
        };
        let user = self.user(claims, granted).await?.person;
        if user.subject == kept.subject {
            return Ok(user);
        }
        Err(OidcError::Refused("the provider answered a refresh with another person".into()))
    }
}
