//! Authentication by access key or workload token. Both are checked in memory, without waiting.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::io::Entropy;
use storage::meta::Credential;
use subtle::ConstantTimeEq as _;

use super::{AuthError, Authenticator, live_user, robot_secret_kept};
use crate::delegation::Delegation;
use crate::jwt::Jwt;
use crate::workload::UnknownIssuerKeys;
use crate::{ClientCredentials, ClientSecret, Principal, workload};

/// The prefix of a generated key, so that secret scanners can find a leaked one.
const KEY_PREFIX: &str = "ptl_key_";
/// The characters after that: 256 bits.
const KEY_RANDOM: usize = 43;
/// The minimum length of a user-chosen key, because every site has its plain hash.
pub const SHORTEST_KEY: usize = 32;

/// A new access key.
pub fn new_access_key(entropy: &dyn Entropy) -> ClientSecret {
    let mut random = [0; 32];
    entropy.fill(&mut random);
    ClientSecret::new(format!("{KEY_PREFIX}{}", URL_SAFE_NO_PAD.encode(random)))
}

impl ClientSecret {
    /// Whether it has the form of the token of a workload.
    #[must_use]
    pub fn is_jwt(&self) -> bool {
        Jwt::resembles(self.reveal())
    }

    /// The subject that the token of a workload claims, shortened for a log. The signature is not checked here.
    #[must_use]
    pub fn subject(&self) -> Option<String> {
        let token = Jwt::parse(self.reveal()).ok().filter(|_| self.is_jwt())?;
        token.claims.text("sub").map(crate::jwt::quoted)
    }

    /// Whether it has the form of a generated access key.
    #[must_use]
    pub fn is_access_key(&self) -> bool {
        self.reveal().strip_prefix(KEY_PREFIX).is_some_and(|random| random.len() == KEY_RANDOM)
    }
}

impl Authenticator {
    /// The outcome for an access key or a workload's token; `None` for other credentials. A wrong one ends here, so it is
    /// never sent to a directory as a password.
    pub(super) fn by_delegation(&self, credentials: &ClientCredentials) -> Option<Result<Principal, AuthError>> {
        let found = match credentials {
            ClientCredentials::Bearer(token) if token.is_jwt() => self.by_workload("", token),
            ClientCredentials::Basic { name, password } if password.is_jwt() => self.by_workload(name, password),
            ClientCredentials::Basic { name, password } if password.is_access_key() => self.by_key(name, password),
            // A CLI secret is a key that has no form of its own.
            ClientCredentials::Basic { name, password } if password.reveal().len() >= SHORTEST_KEY => {
                Some(self.by_key(name, password)?)
            }
            ClientCredentials::Basic { .. }
            | ClientCredentials::Bearer(_)
            | ClientCredentials::None
            | ClientCredentials::Session(_)
            | ClientCredentials::LocalOperator
            | ClientCredentials::Vouched(_) => return None,
        };
        Some(found.ok_or(AuthError::Invalid))
    }

    fn by_key(&self, name: &str, secret: &ClientSecret) -> Option<Principal> {
        let (shown, now) = (robot_secret_kept(secret), self.parts.clock.now());
        self.parts.model.read(|snapshot| {
            let user = live_user(snapshot, snapshot.user_called(name)?.is.id)?;
            let (id, key) = snapshot.access_keys_of(user).find(|(_, key)| key.secret.ct_eq(&shown).into())?;
            let delegation = Some(Delegation::Key(id.number, key.clone()));
            let is_here = self.site().is_none_or(|site| site.takes_keys_of(snapshot, user));
            (key.expires > now && snapshot.is_confirmed(user, now) && is_here)
                .then(|| Principal { delegation, ..self.user(user, Credential::AccessKey) })
        })
    }

    fn by_workload(&self, name: &str, token: &ClientSecret) -> Option<Principal> {
        let (token, now) = (Jwt::parse(token.reveal()).ok()?, self.parts.clock.now());
        self.parts.model.read(|snapshot| {
            let admitting = workload::admitting(snapshot, &token, now, &self.unknown_keys);
            let (trust, robot) = workload::preferred(snapshot, admitting, name)?;
            let delegation = Some(Delegation::Workload(trust.id, trust.updated));
            Some(Principal { delegation, ..self.robot(snapshot, robot, Credential::Workload) })
        })
    }

    /// Returns the user that an authority admitted after a provider login, if the account is unchanged.
    pub fn by_provider(&self, user: u32, stamp: u64) -> Option<Principal> {
        self.parts.model.read(|snapshot| {
            let user = live_user(snapshot, user).filter(|user| user.stamp() == stamp && user.is.outside.is_some())?;
            Some(self.user(user, Credential::Provider))
        })
    }

    /// The trusts for which tokens named unknown keys, for the task that fetches keys.
    #[must_use]
    pub fn unknown_issuer_keys(&self) -> UnknownIssuerKeys {
        self.unknown_keys.clone()
    }
}
