//! The connection and credentials for the source registry.

use std::path::PathBuf;
use std::sync::Arc;

use base::egress::OutboundProxy;
use base::os::{Network, RealNetwork};
use base::workers::TaskScope;
use clap::Args;
use client::{
    AddressBlock, RegistryVendor, RemoteOrigin, UpstreamClient, UpstreamConfig, UpstreamCredentials, UpstreamIo,
};

use crate::connection::{Connection, unreadable};
use crate::failure::{Code, Failure};
use crate::login::Login;
use crate::{Session, secret};

/// The connection to the other registry.
#[derive(Debug, Args)]
pub(super) struct Access {
    /// User name at the source; required for Harbor. Default: the login in Docker's config.json, else anonymous.
    #[arg(long, value_name = "NAME")]
    login: Option<String>,
    /// File with the password for --login, or - for stdin; without it you are asked.
    #[arg(long, value_name = "FILE", requires = "login")]
    secret_file: Option<PathBuf>,
    /// Another host that issues tokens for the source.
    #[arg(long, value_name = "HOST")]
    realm: Vec<String>,
    /// PEM file with the CA certificates to trust for the source.
    #[arg(long, value_name = "FILE")]
    certificates: Option<PathBuf>,
    /// Allow redirects to private addresses. A source at a private address does not need this flag.
    #[arg(long)]
    private_address: bool,
}

impl Access {
    /// Returns the credentials, if a user name was given.
    ///
    /// # Errors
    /// [`Failure`] if no password is available.
    pub(super) fn login(&self) -> Result<Option<Login>, Failure> {
        let Some(name) = &self.login else { return Ok(None) };
        let password = secret::given(self.secret_file.as_deref(), name)?;
        Ok(Some(Login {
            user: name.clone(),
            password,
            ca: self.certificates.clone(),
            allow_plain: false,
            key_id: None,
        }))
    }

    /// Creates a client for the registry at `url`, with or without credentials. The registry's own addresses are
    /// allowed, because the user named it; other private addresses only on request.
    ///
    /// # Errors
    /// [`Failure`] if there is no such registry, or a password would be sent in clear text.
    pub(super) fn upstream(
        &self,
        url: &str,
        login: Option<&Login>,
        session: &Session<'_>,
        node: &Connection,
    ) -> Result<UpstreamClient, Failure> {
        let mut terms = terms(url)?;
        terms.through = OutboundProxy::from_environment();
        let is_proxied = terms.through.as_ref().is_some_and(|proxy| proxy.server_for(terms.origin.target()).is_some());
        let found = match node.run(RealNetwork.resolve(terms.origin.host())) {
            Ok(found) => found,
            // The proxy may know the name.
            Err(_) if is_proxied => Vec::new(),
            Err(error) => {
                return Err(Failure::new(
                    Code::Unreachable,
                    format!("{} can't be found: {error}", terms.origin.host()),
                ));
            }
        };
        terms.open = found.iter().filter_map(|address| address.to_string().parse().ok()).collect();
        if self.private_address {
            terms.open.extend(AddressBlock::PRIVATE);
        }
        terms.realms.extend(self.realm.iter().cloned());
        if let Some(path) = &self.certificates {
            terms.trust.authorities =
                base::pem::read_certificates(path).map_err(|error| unreadable(path, &error))?.into();
        }
        let here = !found.is_empty() && found.iter().all(std::net::IpAddr::is_loopback);
        let private = terms.origin.is_secure() || here || session.global.allow_plain;
        terms.credentials = match login {
            Some(_) if !private => {
                let cause = format!("the password would go to {} in clear text", terms.origin.host());
                return Err(Failure::new(Code::Usage, cause).next("an https:// URL, or --allow-plain"));
            }
            Some(Login { user, password, .. }) => {
                let secret = client::UpstreamSecret::new(password.reveal());
                UpstreamCredentials::Fixed(client::Login::Password { name: user.clone(), secret })
            }
            // The caller chose the registry.
            None => docker().filter(|_| private).map_or(UpstreamCredentials::Anonymous, UpstreamCredentials::File),
        };
        terms.given_for = Some(terms.origin.clone());
        let host = session.host;
        let io = UpstreamIo {
            clock: Arc::clone(&host.clock),
            entropy: Arc::clone(&host.entropy),
            fs: Arc::clone(&host.file_system),
            network: Arc::new(RealNetwork),
            scope: TaskScope::new(),
        };
        UpstreamClient::new(terms, io).map_err(|error| Failure::new(Code::Usage, error.to_string()))
    }
}

/// Returns the known settings for the registry at an address.
fn terms(url: &str) -> Result<UpstreamConfig, Failure> {
    let wrong = |error: String| Failure::new(Code::Usage, format!("{url:?}: {error}")).next("https://HOST[:PORT]");
    let origin: RemoteOrigin = url.parse().map_err(|error: client::RemoteOriginError| wrong(error.to_string()))?;
    let known = RegistryVendor::of_host(origin.host());
    // Docker Hub's image names use a host that is not a registry.
    let elsewhere = known.is_some_and(|known| known.namespace() == Some(origin.host()) && origin.is_secure());
    let terms = known.unwrap_or(RegistryVendor::Registry).terms(if elsewhere { None } else { Some(origin) });
    terms.map_err(|error| wrong(error.to_string()))
}

/// Returns the path of Docker's credentials file, if it exists.
fn docker() -> Option<PathBuf> {
    let folder = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
    let folder = folder.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".docker")));
    folder.map(|folder| folder.join("config.json")).filter(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registries_everybody_knows_are_found_by_what_their_images_are_called() {
        let shown = |url: &str| terms(url).map(|terms| (terms.origin.to_string(), terms.library));
        assert_eq!(shown("docker.io").unwrap(), ("https://registry-1.docker.io".into(), true));
        assert_eq!(shown("https://ghcr.io").unwrap(), ("https://ghcr.io".into(), false));
        assert_eq!(shown("http://10.0.0.1:5000").unwrap(), ("http://10.0.0.1:5000".into(), false));
        assert_eq!(shown("https://registry.test/team").unwrap_err().code, Code::Usage);
    }
}
