//! The client for LDAP directories and Active Directory: connections, people, and their groups. It writes nothing. State: a
//! [`LdapSession`] lives for one log-in, one test or one refresh.

mod connection;
mod entry;
mod groups;
mod people;
mod server;
mod session;

pub use connection::{LdapAccess, LdapTransport};
pub use groups::{GroupParents, LdapGroup};
pub use people::{LdapPerson, PasswordVerdict, name_attribute};
pub use server::LdapServer;
pub use session::LdapSession;

/// Why a directory gave no usable answer, in words for its administrator. It never says anything about a person's standing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LdapFailure(pub String);

/// A filter as people type it, in the parentheses that it may lack.
#[must_use]
pub fn enclosed(filter: &str) -> String {
    let filter = filter.trim();
    if filter.is_empty() || filter.starts_with('(') { filter.to_owned() } else { format!("({filter})") }
}

/// Whether a text is a search filter, or empty.
#[must_use]
pub fn is_filter(filter: &str) -> bool {
    // The parser is recursive.
    filter.trim().is_empty() || (filter.matches('(').count() <= 128 && ldap3::parse_filter(enclosed(filter)).is_ok())
}
