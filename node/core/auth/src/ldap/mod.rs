//! The read-only client for LDAP directories and Active Directory: connections, users and their groups. State: a
//! [`LdapSession`] lives for one login, one test or one refresh.

mod connection;
mod entry;
mod groups;
mod server;
mod session;
mod users;

pub use connection::{LdapAccess, LdapTransport};
pub use groups::{GroupParents, LdapGroup};
pub use server::LdapServer;
pub use session::LdapSession;
pub use users::{LdapPerson, PasswordVerdict, name_attribute};

/// The reason a directory gave no usable answer, as a message for its administrator. It never implies anything about a
/// user's account status.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LdapFailure(pub String);

/// Adds the enclosing parentheses to a filter if they are missing.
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
