//! One connection to a directory: dialling, TLS, binds and searches, each within a time limit.

use std::sync::Arc;
use std::time::Duration;

use base::os::{Network, socket_addresses};
use base::workers::TaskScope;
use ldap3::{
    Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope, SearchOptions, SearchResult, StdStream,
};
use protocol::io::Clock;
use protocol::record::governed::{LdapDirectory, LdapScope};
use rustls::ClientConfig;
use tokio::sync::oneshot;

use super::{LdapFailure, LdapServer};
use crate::ClientSecret;

pub(super) const SUCCESS: u32 = 0;
pub(super) const INVALID_CREDENTIALS: u32 = 49;

/// The dependencies for opening connections.
#[derive(Clone, Debug)]
pub struct LdapTransport {
    /// Name resolution and sockets.
    pub network: Arc<dyn Network>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The scope in which connections run.
    pub tasks: TaskScope,
}

/// Everything needed to query one directory.
#[derive(Clone, Debug)]
pub struct LdapAccess {
    /// Its settings.
    pub model: LdapDirectory,
    /// The password of its search account; empty for anonymous searches.
    pub password: ClientSecret,
    /// The TLS configuration, with the trusted CAs.
    pub tls: Arc<ClientConfig>,
    /// The server that answered last.
    pub preferred: Option<LdapServer>,
    /// The timeout for one step.
    pub patience: Duration,
    /// The dependencies for opening connections.
    pub transport: LdapTransport,
}

/// A connection that searches as the search account.
pub(super) struct LdapConnection {
    pub(super) server: LdapServer,
    ldap: Ldap,
    /// Whether the next search has to bind as the search account first.
    must_rebind: bool,
    /// Dropping it closes the socket.
    _open: oneshot::Sender<()>,
}

impl LdapAccess {
    async fn within<T>(
        &self,
        server: &LdapServer,
        step: impl Future<Output = Result<T, LdapError>>,
    ) -> Result<T, LdapFailure> {
        let late = || LdapFailure(format!("{server} did not answer within {} s", self.patience.as_secs_f32()));
        let outcome = self.transport.clock.within(self.patience, step).await.ok_or_else(late)?;
        outcome.map_err(|error| LdapFailure(format!("{server}: {}", explained(&error))))
    }

    /// Connects to the first server that is ready. Each gets a head start, so that a healthy one is the only one tried.
    pub(super) async fn connect(&self, servers: &[LdapServer]) -> Result<LdapConnection, LdapFailure> {
        let mut race = dialler::Race::new(&*self.transport.clock);
        for server in servers {
            race.add(self.open(server.clone()));
        }
        // Each step of an attempt has its own timeout.
        race.run(std::future::pending()).await.map_err(|failures| {
            let causes: Vec<_> = failures.into_iter().map(|LdapFailure(cause)| cause).collect();
            LdapFailure(if causes.is_empty() { "no server gave a usable answer".into() } else { causes.join("; ") })
        })
    }

    async fn open(&self, server: LdapServer) -> Result<LdapConnection, LdapFailure> {
        let opening = Box::pin(async {
            let socket = self.dial(&server).await?.into_std()?;
            let settings = LdapConnSettings::new().set_std_stream(StdStream::Tcp(socket));
            let settings = settings.set_config(Arc::clone(&self.tls)).set_starttls(!self.model.plain);
            LdapConnAsync::with_settings(settings, &server.to_string()).await
        });
        let (driver, ldap) = self.within(&server, opening).await?;
        let (open, closed) = oneshot::channel();
        let serving = async move {
            tokio::select! {
                _ = driver.drive() => {}
                _ = closed => {}
            }
        };
        self.transport.tasks.spawn("connection to a directory", Box::pin(serving));
        let mut connection = LdapConnection { server, ldap, must_rebind: false, _open: open };
        if !self.model.bind_dn.is_empty() {
            connection.bind_searcher(self).await?;
        }
        Ok(connection)
    }

    async fn dial(&self, server: &LdapServer) -> std::io::Result<tokio::net::TcpStream> {
        let LdapTransport { network, clock, .. } = &self.transport;
        let addresses = socket_addresses(&**network, &server.host, server.port).await?;
        dialler::connect(&**clock, addresses, |address| network.connect(address)).await
    }
}

impl LdapConnection {
    /// Binds. A wrong password is a result, not an error.
    pub(super) async fn bind(
        &mut self,
        access: &LdapAccess,
        dn: &str,
        password: &str,
    ) -> Result<LdapResult, LdapFailure> {
        // A failed bind leaves the connection anonymous (RFC 4511, 4.2.1).
        self.must_rebind = true;
        access.within(&self.server, Box::pin(self.ldap.simple_bind(dn, password))).await
    }

    /// Binds as the search account, or anonymously if there is none.
    async fn bind_searcher(&mut self, access: &LdapAccess) -> Result<(), LdapFailure> {
        let dn = &access.model.bind_dn;
        let result = self.bind(access, dn, access.password.reveal()).await?;
        self.must_rebind = result.rc != SUCCESS;
        let (server, said) = (&self.server, in_words(&result));
        match result.rc {
            SUCCESS => Ok(()),
            INVALID_CREDENTIALS => Err(LdapFailure(format!(
                "{server} refuses the search account {dn}: {said}. Check --bind-dn and --bind-password-file"
            ))),
            _ => Err(LdapFailure(format!("{server} refuses the search account: {said}"))),
        }
    }

    /// Searches for at most `most` entries.
    pub(super) async fn search(
        &mut self,
        access: &LdapAccess,
        (base, scope): (&str, LdapScope),
        filter: &str,
        attributes: &[&str],
        most: i32,
    ) -> Result<SearchResult, LdapFailure> {
        if self.must_rebind {
            self.bind_searcher(access).await?;
        }
        let scope = match scope {
            LdapScope::Subtree => Scope::Subtree,
            LdapScope::One => Scope::OneLevel,
            LdapScope::Base => Scope::Base,
        };
        let attributes: Vec<String> = attributes.iter().map(|name| (*name).to_owned()).collect();
        let ldap = self.ldap.with_search_options(SearchOptions::new().sizelimit(most));
        access.within(&self.server, Box::pin(ldap.search(base, scope, filter, attributes))).await
    }
}

/// Formats a result code with its meaning and the server's message.
pub(super) fn in_words(result: &LdapResult) -> String {
    let meaning = match result.rc {
        1 => "operations error (Active Directory says this to anonymous searches: set --bind-dn)",
        2 => "protocol error",
        8 | 13 => "the server requires TLS",
        32 => "no such entry, or the search account may not read it",
        34 => "invalid distinguished name",
        INVALID_CREDENTIALS => "invalid credentials",
        48 | 50 => "insufficient rights",
        51 | 52 => "the server is busy or unavailable",
        53 => "the server is unwilling",
        _ => "error",
    };
    let text: String = result.text.chars().filter(|c| !c.is_control()).take(200).collect();
    format!("{meaning} (code {}{}{text})", result.rc, if text.is_empty() { "" } else { ": " })
}

fn explained(error: &LdapError) -> String {
    if let LdapError::LdapResult { result } = error {
        return format!(
            "StartTLS is refused: {}. Use ldaps://, or --plain to send passwords unencrypted",
            in_words(result)
        );
    }
    if let LdapError::Io { source } = error {
        return match source.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(tls @ rustls::Error::InvalidCertificate(_)) => {
                format!("{tls}. Use the name that is in the certificate, and give its authority with --certificates")
            }
            Some(tls) => format!("TLS failed: {tls}"),
            None => source.to_string(),
        };
    }
    if matches!(error, LdapError::ResultRecv { .. } | LdapError::OpSend { .. } | LdapError::EndOfStream) {
        return "the server closed the connection: check the port, and whether it takes ldap:// or ldaps://".into();
    }
    error.to_string()
}
