//! Tokens that carry the name and password they were issued for. No state.
//!
//! Registry clients delete with a token, and an authority accepts a forwarded delete only with the password. So the token
//! carries it, encrypted under a key that exists only in this process. The site keeps no copy.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

use super::{Authenticator, IssuedToken};
use crate::auth::ClientSecret;

/// Stands between a token and what it carries.
const SEPARATOR: char = '~';

/// A token without what it carries.
pub(super) fn bare(token: &str) -> &str {
    token.split_once(SEPARATOR).map_or(token, |(token, _)| token)
}

impl Authenticator {
    /// Adds a name and password to a token.
    pub fn carry(&self, issued: &mut IssuedToken, name: &str, password: &ClientSecret) {
        let login = format!("{name}:{}", password.reveal());
        if let Some(sealed) = self.carrier.seal(&*self.parts.entropy, &issued.token, login.as_bytes()) {
            issued.token = format!("{}{SEPARATOR}{}", issued.token, URL_SAFE_NO_PAD.encode(sealed));
        }
    }

    /// What a token carries, as the value of an `Authorization` header. The caller has checked the token itself.
    #[must_use]
    pub fn carried(&self, token: &ClientSecret) -> Option<String> {
        let (token, sealed) = token.reveal().split_once(SEPARATOR)?;
        let login = self.carrier.open(token, &URL_SAFE_NO_PAD.decode(sealed).ok()?)?;
        Some(format!("Basic {}", STANDARD.encode(login)))
    }
}
