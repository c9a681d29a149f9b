//! Tokens and session cookies that carry the name and password they were issued for.
//!
//! Registry clients delete with a token and browsers have a session, but an authority accepts a forwarded change only
//! with the password. So the token or cookie carries it, encrypted under a key that exists only in this process. The
//! site keeps no copy. Several nodes of one site derive that key from the site's key.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

use super::{Authenticator, IssuedToken};
use crate::ClientSecret;

/// The separator between a token and its encrypted credentials.
const SEPARATOR: char = '~';

/// Returns a token without its encrypted credentials.
pub(super) fn bare(token: &str) -> &str {
    token.split_once(SEPARATOR).map_or(token, |(token, _)| token)
}

/// Returns a session's name: its cookie without the encrypted credentials.
pub(super) fn session_name(cookie: &ClientSecret) -> ClientSecret {
    ClientSecret::new(bare(cookie.reveal()))
}

impl Authenticator {
    /// Adds a name and password to a token.
    pub fn carry(&self, issued: &mut IssuedToken, name: &str, password: &ClientSecret) {
        issued.token = self.carrying(&issued.token, name, password);
    }

    /// Adds a name and password to the cookie of a new session.
    pub fn carry_in_session(&self, cookie: &mut ClientSecret, name: &str, password: &ClientSecret) {
        *cookie = ClientSecret::new(self.carrying(cookie.reveal(), name, password));
    }

    /// The sealed part opens only behind this very token or session name.
    fn carrying(&self, bare: &str, name: &str, password: &ClientSecret) -> String {
        let login = format!("{name}:{}", password.reveal());
        match self.carrier.seal(&*self.parts.entropy, bare, login.as_bytes()) {
            Some(sealed) => format!("{bare}{SEPARATOR}{}", URL_SAFE_NO_PAD.encode(sealed)),
            None => bare.to_owned(),
        }
    }

    /// Decrypts the credentials in a token or cookie into an `Authorization` header value. The caller must have checked
    /// its bare part.
    #[must_use]
    pub fn carried(&self, token: &ClientSecret) -> Option<String> {
        let (token, sealed) = token.reveal().split_once(SEPARATOR)?;
        let login = self.carrier.open(token, &URL_SAFE_NO_PAD.decode(sealed).ok()?)?;
        Some(format!("Basic {}", STANDARD.encode(login)))
    }
}
