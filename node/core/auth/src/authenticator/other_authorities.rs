//! Tokens that are valid at all authorities, so that one host name can lead to any of them.
//!
//! An authority may already vouch for any account at another one, so its tokens give it no new power. Rights are checked
//! at each use, by the site that serves the request.

use std::time::Duration;

use protocol::Timestamp;
use protocol::identity::{NodeKey, NodeSecret};

use super::{AuthError, Authenticator};
use crate::token::Claims;

/// The time by which another authority's token may outlast one of this site. Its clock or its setting may differ.
const LONGER_BY: Duration = Duration::from_secs(3600);

/// The site's key.
pub(super) struct TokenSigner {
    secret: NodeSecret,
    key: NodeKey,
}

impl std::fmt::Debug for TokenSigner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.key.fmt(f)
    }
}

impl Authenticator {
    /// Gives it the key with which it signs tokens while this site is one of several authorities.
    pub fn sign_tokens_with(&mut self, secret: NodeSecret) {
        self.node_secret = Some(TokenSigner { key: secret.key(), secret });
    }

    pub(super) fn for_other_authorities(&self, claims: Claims) -> Option<Claims> {
        match self.node_secret.as_ref().filter(|_| self.site().is_some_and(site::Site::is_one_of_several_authorities)) {
            Some(signer) => claims.issued_by(&signer.secret),
            None => Some(claims),
        }
    }

    pub(super) fn accepts_tokens_of(&self, issuer: &NodeKey) -> bool {
        self.site().is_some_and(|site| site.is_fellow_authority(issuer))
    }

    /// Returns whether another authority has issued the token, and refuses it if that one is no longer trusted.
    pub(super) fn check_issuer(&self, claims: &Claims, now: Timestamp) -> Result<bool, AuthError> {
        let own = self.node_secret.as_ref().map(|signer| signer.key);
        let Some(issuer) = claims.issuer.as_ref().filter(|issuer| Some(issuer.node) != own) else { return Ok(false) };
        let is_in_time = claims.expires <= now.plus(self.token_ttl() + LONGER_BY);
        if is_in_time && self.accepts_tokens_of(&issuer.node) { Ok(true) } else { Err(AuthError::Invalid) }
    }
}
