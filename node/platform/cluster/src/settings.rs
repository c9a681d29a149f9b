//! The settings of the connection to PostgreSQL, read from a URL as libpq reads it.

use std::net::IpAddr;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio_postgres::config::{Config, Host, SslMode, TargetSessionAttrs};

use crate::connection::describe;
use crate::tls::Verification;

/// Connection timeout for each host, unless the URL sets one.
const CONNECT: Duration = Duration::from_secs(2);

/// A parsed `cluster.database`.
#[derive(Debug)]
pub(crate) struct DatabaseSettings {
    pub(crate) config: Config,
    /// The same for each host by itself, in the order of the URL.
    pub(crate) hosts: Vec<Config>,
    pub(crate) verification: Verification,
    /// File of trusted CA certificates. `None`: the system's.
    pub(crate) roots: Option<String>,
}

impl DatabaseSettings {
    /// Parses a URL. `password` applies if it has none. An error never repeats the password.
    pub(crate) fn parse(url: &str, password: Option<String>) -> Result<Self, String> {
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let rest = base.strip_prefix("postgres://").or_else(|| base.strip_prefix("postgresql://"));
        if rest.ok_or("expected postgres://USER:PASSWORD@HOST/DATABASE")?.matches('@').count() > 1
            || query.contains('@')
        {
            return Err("write @ as %40 and ? as %3F in names, passwords and parameters".into());
        }
        // The client library knows neither the verifying modes nor `sslrootcert`.
        let (mut mode, mut roots, mut others) = (None, None, Vec::new());
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            match parameter.split_once('=') {
                Some(("sslmode", value)) => mode = Some(value),
                Some(("sslrootcert", value)) => {
                    roots = Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
                }
                // A node always needs the primary and UTF-8, and has no GSSAPI.
                Some(
                    ("target_session_attrs", "primary") | ("client_encoding", _) | ("gssencmode", "disable" | "prefer"),
                ) => {}
                Some(("keepalives_count", value)) => others.push(format!("keepalives_retries={value}")),
                Some(_) | None => others.push(parameter.to_owned()),
            }
        }
        let default_mode = if roots.take_if(|roots| roots == "system").is_some() { "verify-full" } else { "prefer" };
        let if_roots = if roots.is_some() { Verification::Issuer } else { Verification::None };
        let (mode, verification) = match mode.unwrap_or(default_mode) {
            "disable" => (SslMode::Disable, Verification::None),
            "allow" | "prefer" => (SslMode::Prefer, if_roots),
            "require" => (SslMode::Require, if_roots),
            "verify-ca" if roots.is_none() => return Err("sslmode=verify-ca needs sslrootcert=FILE".into()),
            "verify-ca" => (SslMode::Require, Verification::Issuer),
            "verify-full" => (SslMode::Require, Verification::IssuerAndName),
            _ => return Err("sslmode must be disable, prefer, require, verify-ca or verify-full".into()),
        };
        let configure = |base: &str| -> Result<Config, String> {
            let mut config =
                format!("{base}?{}", others.join("&")).parse::<Config>().map_err(|error| describe(&error))?;
            if config.get_hosts().is_empty() {
                return Err("the URL names no host".into());
            }
            config.ssl_mode(mode);
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
            if config.get_connect_timeout().is_none() {
                config.connect_timeout(CONNECT);
            }
            if config.get_application_name().is_none() {
                config.application_name("portolan");
            }
            if let (None, Some(password)) = (config.get_password(), &password) {
                config.password(password);
            }
            Ok(config)
        };
        let (before, after) =
            base.split_at(base.find('@').map_or(base.len() - rest.unwrap_or_default().len(), |at| at + 1));
        let (hosts, path) = after.split_at(after.find('/').unwrap_or(after.len()));
        let hosts = hosts.split(',').map(|host| configure(&format!("{before}{host}{path}")));
        // `hostaddr` lists the addresses of all hosts, so the library has to try them.
        let config = configure(base)?;
        let hosts =
            if config.get_hostaddrs().is_empty() { hosts.collect::<Result<_, _>>()? } else { vec![config.clone()] };
        Ok(Self { config, hosts, verification, roots })
    }

    /// The time for connecting to one of [`Self::hosts`], and logging in.
    pub(crate) fn connect_timeout(&self) -> Duration {
        let each = self.config.get_connect_timeout().copied().unwrap_or(CONNECT);
        each.saturating_mul((self.config.get_hosts().len() / self.hosts.len().max(1)) as u32 + 1)
    }

    /// Hosts and database, without credentials.
    pub(crate) fn shown(&self) -> String {
        let ports = self.config.get_ports();
        let hosts = self.config.get_hosts().iter().enumerate().map(|(at, host)| match host {
            Host::Tcp(name) => format!("{name}:{}", ports.get(at).or(ports.first()).unwrap_or(&5432)),
            Host::Unix(path) => path.display().to_string(),
        });
        format!("{}/{}", hosts.collect::<Vec<_>>().join(","), self.config.get_dbname().unwrap_or_default())
    }

    /// Whether a machine on the network could pose as the database.
    pub(crate) fn is_unverified(&self) -> bool {
        let is_local = |host: &Host| match host {
            Host::Tcp(name) => name == "localhost" || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback()),
            Host::Unix(_) => true,
        };
        let is_verified = self.config.get_ssl_mode() == SslMode::Require && self.verification != Verification::None;
        !is_verified && !self.config.get_hosts().iter().all(is_local)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_libpq_reads_them() {
        for (rest, shown, verification, is_unverified) in [
            ("db/site", "db:5432/site", Verification::None, true),
            ("127.0.0.1:6/site?sslmode=disable", "127.0.0.1:6/site", Verification::None, false),
            ("a:1,b:2/site?sslmode=require&connect_timeout=9", "a:1,b:2/site", Verification::None, true),
            ("db/site?target_session_attrs=primary&gssencmode=disable", "db:5432/site", Verification::None, true),
            ("db/site?keepalives_count=3&client_encoding=utf8", "db:5432/site", Verification::None, true),
            ("db/site?sslrootcert=ca.pem", "db:5432/site", Verification::Issuer, true),
            ("db/site?sslmode=require&sslrootcert=ca.pem", "db:5432/site", Verification::Issuer, false),
            ("db/site?sslrootcert=system", "db:5432/site", Verification::IssuerAndName, false),
            ("db/site?sslmode=verify-full", "db:5432/site", Verification::IssuerAndName, false),
        ] {
            let read = DatabaseSettings::parse(&format!("postgres://me:s3cret@{rest}"), Some("other".into())).unwrap();
            assert_eq!((&*read.shown(), read.verification, read.is_unverified()), (shown, verification, is_unverified));
            assert_eq!(read.config.get_password(), Some(&b"s3cret"[..]));
            assert!(read.hosts.iter().map(Config::get_hosts).eq(read.config.get_hosts().chunks(1)));
            assert!(!format!("{read:?}").contains("s3cret"));
        }
    }

    #[test]
    fn a_bad_url_is_refused_without_its_password() {
        for (url, advice) in [
            ("mysql://me:s3cret@db/site", "postgres://"),
            ("postgres://me:a@s3cret@db/site", "%40"),
            ("postgres://me:a?s3cret=@db/site", "%3F"),
            ("postgres://me:s3cret@/site", "no host"),
            ("postgres://me:s3cret@db:port/site", "port"),
            ("postgres://me:s3cret@db/site?sslmode=on", "verify-full"),
            ("postgres://me:s3cret@db/site?sslmode=verify-ca", "sslrootcert"),
            ("postgres://me:s3cret@db/site?colour=red", "colour"),
        ] {
            let error = DatabaseSettings::parse(url, None).unwrap_err();
            assert!(error.contains(advice) && !error.contains("s3cret"), "{url}: {error}");
        }
    }
}
