//! Rules no single key's type can say: ranges, and what must fit together.

use std::net::SocketAddr;
use std::time::Duration;

use super::load::Origins;
use super::origin::{ConfigError, ConfigOrigin};
use super::{ByteSize, Config, Period};
use crate::egress::OutboundProxy;

/// The longest a bearer token may live: it can't be taken back before.
const MAX_TOKEN_TTL: Duration = Duration::from_secs(300);
/// A ballast below this frees too little for a delete to commit, above this it is waste.
const BALLAST: (u64, u64) = (1 << 20, 4 << 30);
/// More than this kept free is a mistake in the unit.
const MAX_KEEP_FREE: u64 = 1 << 40;

/// Every rule that `config` breaks.
#[must_use]
pub(super) fn check(config: &Config, origins: &Origins) -> Vec<ConfigError> {
    let mut check = Check { origins, errors: Vec::new() };
    check.listeners(config);
    check.acme(config);
    check.storage(config);
    check.times(config);
    check.limits(config);
    check.scan(config);
    if let Err(problem) = config.backup.location() {
        check.refuse("backup.to", problem, None);
    }
    if config.backup.keep == 0 {
        check.refuse("backup.keep", "must be at least 1", None);
    }
    check.log(config);
    super::cluster::problems(config).for_each(|(key, problem)| check.refuse(key, problem, None));
    if let Err(error) = OutboundProxy::new(config.proxy.through.as_deref(), None, |_| None) {
        check.refuse("proxy.through", error.to_string(), Some("for example http://proxy.example.org:3128"));
    }
    check.errors
}

/// Whether `address` can only be reached from this machine.
#[must_use]
pub fn is_loopback(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

/// The levels of the log, with words that other programs have for them.
const LEVELS: [(&str, &[&str]); 6] = [
    ("off", &["none", "silent", "quiet"]),
    ("error", &["err", "fatal", "critical", "crit", "panic", "emerg", "alert", "severe"]),
    ("warn", &["warning"]),
    ("info", &["information", "notice", "default", "normal"]),
    ("debug", &["dbg", "verbose", "fine"]),
    ("trace", &["all", "finest"]),
];

/// The level that was most likely meant by a word that is none.
fn level_meant(word: &str) -> Option<&'static str> {
    if !word.is_ascii() {
        // Typed in letters that only look like these.
        return Some("info");
    }
    let word = word.to_ascii_lowercase();
    // Numbers are levels, too.
    if word.len() < 3 || LEVELS.iter().any(|(level, _)| *level == word) {
        return None;
    }
    let is_meant = |(level, others): &&(&str, &[&str])| {
        others.contains(&word.as_str()) || strsim::damerau_levenshtein(level, &word) == 1
    };
    LEVELS.iter().find(is_meant).map(|(level, _)| *level)
}

struct Check<'a> {
    origins: &'a Origins,
    errors: Vec<ConfigError>,
}

impl Check<'_> {
    fn refuse(&mut self, key: &str, problem: impl Into<String>, hint: Option<&str>) {
        self.errors.push(ConfigError {
            origin: self.origins.get(key).cloned().unwrap_or(ConfigOrigin::Default),
            key: Some(key.into()),
            problem: problem.into(),
            hint: hint.map(Into::into),
        });
    }

    fn listeners(&mut self, config: &Config) {
        let http = &config.http;
        self.address("http.listen", &http.listen);
        if let Some(telemetry) = &http.telemetry_listen {
            self.address("http.telemetry_listen", telemetry);
            if *telemetry == http.listen && !telemetry.ends_with(":0") {
                self.refuse(
                    "http.telemetry_listen",
                    "is the address of http.listen",
                    Some("omit it to share that listener"),
                );
            }
        }
        let open = http.listen.parse::<SocketAddr>().is_ok() && !is_loopback(&http.listen);
        if open && !http.is_secure() && !http.plain {
            self.refuse(
                "http.listen",
                "an address that other machines can reach needs TLS",
                Some("set http.acme, http.names or http.tls, or http.plain = true (PORTOLAN__HTTP__PLAIN=true) in a network you trust or behind a proxy that adds TLS"),
            );
        }
        match http.hosts() {
            Err(error) => {
                self.refuse("http.names", error.to_string(), Some("for example registry.example.org,10.0.2.5"))
            }
            Ok(_) if http.names.is_some() && http.tls.is_some() => {
                self.refuse(
                    "http.names",
                    "asks for a certificate from the mesh's CA, and http.tls names another certificate",
                    Some("set only one of them"),
                );
            }
            Ok(_) => {}
        }
        if let Some(url) = &http.public_url {
            self.public_url(url);
        }
        for text in http.alias_hosts() {
            if text.parse::<http::uri::Authority>().is_err() || text.contains(['@', '*']) {
                let hint = Some("for example registry.example.org,10.0.2.5:5000");
                self.refuse("http.aliases", format!("{text:?} is not HOST or HOST:PORT"), hint);
            }
        }
        if let Err(text) = http.proxies() {
            let hint = Some("for example 127.0.0.1,10.0.0.0/8");
            self.refuse("http.trusted_proxies", format!("{text:?} is neither an address nor a network"), hint);
        }
        if let Some(listen) = &config.mirror.listen {
            self.address("mirror.listen", listen);
            if *listen == http.listen && !listen.ends_with(":0") {
                self.refuse("mirror.listen", "is the address of http.listen", Some("it needs a port of its own"));
            }
        }
        if let Some(listen) = &config.mesh.listen {
            self.address("mesh.listen", listen);
            if *listen == http.listen && !listen.ends_with(":0") {
                self.refuse("mesh.listen", "is the address of http.listen", Some("it needs a port of its own"));
            }
        }
        if let Some(https) = &config.mesh.https {
            if https.parse::<SocketAddr>().is_err() && config.mesh.https_name().is_none() {
                let hint = Some("for example 203.0.113.7:443 or hub.example.org:443");
                self.refuse("mesh.https", format!("{https:?} is not ADDRESS:PORT or NAME:PORT"), hint);
            }
            if !http.is_secure() {
                self.refuse("mesh.https", "needs an HTTPS listener", Some("set http.acme, http.names or http.tls"));
            }
        }
        if let Err(text) = config.mesh.discovers() {
            let hint = Some("for example 192.168.7.20, this machine's address on the LAN");
            self.refuse("mesh.discover", format!("{text:?} is neither \"off\" nor an IPv4 address"), hint);
        }
        match config.mesh.peer_group() {
            Err(fault) => self.refuse("mesh.peers", fault, None),
            Ok(None) if config.mesh.secret_file.is_some() => self.refuse("mesh.secret_file", "needs mesh.peers", None),
            Ok(_) => {}
        }
        match config.mesh.addresses() {
            Err(text) => self.refuse(
                "mesh.advertise",
                format!("{text:?} is not ADDRESS:PORT or NAME:PORT"),
                Some("for example 203.0.113.7:7420 or hub.example.org:7420, with commas between several"),
            ),
            Ok(addresses) if addresses.len() + config.mesh.names().len() > 4 => {
                self.refuse("mesh.advertise", "has more than 4 addresses", None);
            }
            Ok(_) => {}
        }
    }

    fn acme(&mut self, config: &Config) {
        let http = &config.http;
        let Some(acme) = &http.acme else { return };
        if let Err(problem) = acme.dns_names() {
            self.refuse("http.acme.names", problem, Some("for example registry.example.org,images.example.org"));
        }
        for (other, is_set) in [("http.names", http.names.is_some()), ("http.tls", http.tls.is_some())] {
            if is_set {
                let problem = format!("asks for a certificate by ACME, and {other} names another certificate");
                self.refuse("http.acme.names", problem, Some("set only one of them"));
            }
        }
        let url = acme.directory_url();
        if !url.parse::<http::Uri>().is_ok_and(|url| url.scheme_str() == Some("https")) {
            let hint = Some("for example https://ca.example.org/acme/directory");
            self.refuse("http.acme.directory", format!("{url:?} is not an HTTPS URL"), hint);
        }
        if let Some(email) = &acme.email {
            let is_part = |part: &str| !part.is_empty() && !part.contains([' ', ',', ':', '@']);
            if !email.split_once('@').is_some_and(|(user, host)| is_part(user) && is_part(host)) {
                let hint = Some("for example ops@example.org");
                self.refuse("http.acme.email", format!("{email:?} is not one e-mail address"), hint);
            }
        }
        match (&acme.eab_id, &acme.eab_key_file) {
            (Some(_), None) => self.refuse("http.acme.eab_id", "needs http.acme.eab_key_file too", None),
            (None, Some(_)) => self.refuse("http.acme.eab_key_file", "needs http.acme.eab_id too", None),
            _ => {}
        }
        if let Some(listen) = &acme.http_listen {
            self.address("http.acme.http_listen", listen);
            let others = [&http.telemetry_listen, &config.mirror.listen, &config.mesh.listen];
            if !listen.ends_with(":0")
                && others.into_iter().flatten().chain([&http.listen]).any(|other| other == listen)
            {
                let hint = Some("it needs a port of its own");
                self.refuse("http.acme.http_listen", "is the address of another listener", hint);
            }
        }
    }

    fn address(&mut self, key: &str, text: &str) {
        if text.parse::<SocketAddr>().is_err() {
            self.refuse(key, format!("{text:?} is not ADDRESS:PORT"), Some("for example 127.0.0.1:5000 or [::]:5000"));
        }
    }

    fn public_url(&mut self, text: &str) {
        let good = text.parse::<http::Uri>().is_ok_and(|url| {
            matches!(url.scheme_str(), Some("http" | "https")) && url.path() == "/" && url.query().is_none()
        });
        if !good {
            let hint = Some("for example https://registry.example.org");
            self.refuse("http.public_url", format!("{text:?} is not a URL without a path"), hint);
        }
    }

    fn storage(&mut self, config: &Config) {
        let storage = &config.storage;
        if storage.data.as_os_str().is_empty() {
            self.refuse("storage.data", "is empty", None);
        }
        if !(1..=100).contains(&storage.refuse_uploads_at) {
            self.refuse("storage.refuse_uploads_at", "takes a percentage from 1 to 100", None);
        }
        if !(BALLAST.0..=BALLAST.1).contains(&storage.ballast.0) {
            let (least, most) = (ByteSize(BALLAST.0), ByteSize(BALLAST.1));
            self.refuse("storage.ballast", format!("takes a size from {least} to {most}"), None);
        }
        if storage.keep_free.0 > MAX_KEEP_FREE {
            self.refuse("storage.keep_free", format!("takes a size up to {}", ByteSize(MAX_KEEP_FREE)), None);
        }
        self.size("storage.metadata_cache", storage.metadata_cache);
        self.period("storage.snapshot_every", storage.snapshot_every);
        self.number("storage.snapshots_kept", storage.snapshots_kept);
        self.size("scrub.rate", config.scrub.rate);
    }

    fn times(&mut self, config: &Config) {
        let (gc, auth) = (&config.gc, &config.auth);
        self.period("gc.every", gc.every);
        self.period("gc.history", gc.history);
        self.period("gc.blob_lease", gc.blob_lease);
        self.period("gc.exists_lease", gc.exists_lease);
        self.period("auth.token_ttl", auth.token_ttl);
        if auth.token_ttl.0 > MAX_TOKEN_TTL {
            self.refuse("auth.token_ttl", format!("takes at most {}", Period(MAX_TOKEN_TTL)), None);
        }
    }

    fn scan(&mut self, config: &Config) {
        let scan = &config.scan;
        if scan.trivy.is_empty() {
            self.refuse("scan.trivy", "is empty", Some("give a name or a path, or \"off\""));
        }
        if !(1..=64).contains(&scan.at_once) {
            self.refuse("scan.at_once", "takes a number from 1 to 64", None);
        }
        self.period("scan.timeout", scan.timeout);
        self.size("scan.disk", scan.disk);
        self.period("scan.turn", scan.turn);
    }

    fn limits(&mut self, config: &Config) {
        let limits = &config.limits;
        self.number("limits.connections", limits.connections);
        self.number("limits.connections_per_address", limits.connections_per_address);
        self.period("limits.head_timeout", limits.head_timeout);
        self.period("limits.idle_timeout", limits.idle_timeout);
        self.size("limits.blob", limits.blob);
        self.number("limits.uploads", limits.uploads);
        self.number("limits.uploads_per_principal", limits.uploads_per_principal);
        self.period("limits.upload_idle", limits.upload_idle);
        self.period("limits.upload_age", limits.upload_age);
        self.number("limits.page", limits.page);
        self.number("limits.password_checks", limits.password_checks);
    }

    fn log(&mut self, config: &Config) {
        // A word that is no level is the name of a part of the program, and all others fall silent.
        for word in config.log.filter.split(',').map(str::trim) {
            if let Some(level) = level_meant(word) {
                let problem = format!("{word:?} is not a log level, and would silence the log");
                self.refuse("log.filter", problem, Some(&format!("did you mean `{level}`?")));
            }
        }
        if let Err(error) = crate::telemetry::logs::parse_filter(&config.log.filter) {
            let hint = Some("for example info, or info,node::storage=debug");
            self.refuse("log.filter", format!("{:?}: {error}", config.log.filter), hint);
        }
    }

    fn number(&mut self, key: &str, value: u32) {
        if value == 0 {
            self.refuse(key, "must not be zero", None);
        }
    }

    fn size(&mut self, key: &str, value: ByteSize) {
        if value.0 == 0 {
            self.refuse(key, "must not be zero", None);
        }
    }

    fn period(&mut self, key: &str, value: Period) {
        if value.0.is_zero() {
            self.refuse(key, "must not be zero", None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broken(change: impl FnOnce(&mut Config)) -> Vec<String> {
        let mut config = Config::default();
        change(&mut config);
        check(&config, &Origins::new()).into_iter().filter_map(|error| error.key).collect()
    }

    #[test]
    fn the_defaults_break_no_rule() {
        assert!(broken(|_| {}).is_empty());
    }

    #[test]
    fn an_open_listener_wants_tls_or_a_word() {
        assert_eq!(broken(|config| config.http.listen = "0.0.0.0:5000".into()), ["http.listen"]);
        assert!(broken(|config| config.http.listen = "[::1]:5000".into()).is_empty());
        assert!(
            broken(|config| {
                config.http.listen = "0.0.0.0:5000".into();
                config.http.plain = true;
            })
            .is_empty()
        );
        assert_eq!(broken(|config| config.http.listen = "localhost".into()), ["http.listen"]);
    }

    #[test]
    fn a_filter_that_names_no_level_is_refused_with_the_one_meant() {
        let said = |filter: &str| {
            let mut config = Config::default();
            config.log.filter = filter.into();
            check(&config, &Origins::new()).into_iter().next().map(|error| error.hint.unwrap_or_default())
        };
        for (filter, level) in [
            ("warning", "warn"),
            ("err", "error"),
            ("fatal", "error"),
            ("info.", "info"),
            ("node=info,Warning", "warn"),
            ("ｗａｒｎ", "info"),
        ] {
            assert_eq!(said(filter), Some(format!("did you mean `{level}`?")), "{filter}");
        }
        for filter in ["warn", "INFO", "off", "2", "info,node::storage=debug", "node", "mesh", "warn,hyper=off"] {
            assert_eq!(said(filter), None, "{filter}");
        }
    }

    #[test]
    fn the_mesh_vouches_for_names_and_for_no_other_certificate() {
        let named = |names: &str, change: fn(&mut Config)| {
            broken(|config| {
                (config.http.listen, config.http.names) = ("0.0.0.0:5000".into(), Some(names.into()));
                change(config);
            })
        };
        assert!(named("registry.example.org,10.0.2.5", |_| {}).is_empty());
        assert_eq!(named("https://registry.example.org", |_| {}), ["http.names"]);
        let files = |config: &mut Config| {
            config.http.tls = Some(crate::config::TlsConfig { cert: "c".into(), key: "k".into() });
        };
        assert_eq!(named("registry.example.org", files), ["http.names"]);
    }

    #[test]
    fn mistakes_in_the_acme_table_are_named() {
        let load = |keys: &str| crate::config::load::parse_text(&format!("[http]\nlisten = '0.0.0.0:443'\n{keys}"));
        assert!(load("acme.names = 'a.test, B.test'").is_ok());
        assert!(load("acme.names = 'shop'\nacme.directory = 'https://ca.test/dir'").is_ok());
        for (names, more, expected) in [
            ("*.a.test", "", "is a wildcard"),
            ("10.0.2.5", "", "is not a DNS name"),
            ("a.test:443", "", "is not a DNS name"),
            ("", "", "is not a DNS name"),
            ("shop", "", "is not a public name"),
            ("a.test", "names = 'a.test'", "http.names names another"),
            ("a.test", "tls = { cert = 'c', key = 'k' }", "http.tls names another"),
            ("a.test", "acme.directory = 'http://ca.test/dir'", "is not an HTTPS URL"),
            ("a.test", "acme.email = 'mailto:ops@a.test'", "is not one e-mail address"),
            ("a.test", "acme.eab_id = 'kid'", "needs http.acme.eab_key_file"),
            ("a.test", "acme.eab_key_file = 'key'", "needs http.acme.eab_id"),
            ("a.test", "acme.http_listen = '80'", "is not ADDRESS:PORT"),
            ("a.test", "acme.http_listen = '0.0.0.0:443'", "of another listener"),
        ] {
            let errors = load(&format!("acme.names = '{names}'\n{more}")).unwrap_err();
            assert!(errors.len() == 1 && errors[0].problem.contains(expected), "{names} {more}: {errors:?}");
        }
    }

    #[test]
    fn ranges_hold() {
        assert_eq!(broken(|config| config.auth.token_ttl = Period(Duration::from_secs(301))), ["auth.token_ttl"]);
        assert_eq!(broken(|config| config.storage.refuse_uploads_at = 101), ["storage.refuse_uploads_at"]);
        assert_eq!(broken(|config| config.storage.refuse_uploads_at = 0), ["storage.refuse_uploads_at"]);
        assert_eq!(broken(|config| config.storage.ballast = ByteSize(1)), ["storage.ballast"]);
        assert_eq!(broken(|config| config.storage.keep_free = ByteSize(u64::MAX)), ["storage.keep_free"]);
        assert_eq!(broken(|config| config.gc.blob_lease = Period(Duration::ZERO)), ["gc.blob_lease"]);
        assert_eq!(broken(|config| config.limits.page = 0), ["limits.page"]);
        assert_eq!(broken(|config| config.http.public_url = Some("example.org".into())), ["http.public_url"]);
        assert_eq!(broken(|config| config.http.aliases = Some("a:5000, https://b".into())), ["http.aliases"]);
        for text in ["10.0.0.0/33", "localhost", "10.0.0.1,,::1", ""] {
            assert_eq!(broken(|config| config.http.trusted_proxies = Some(text.into())), ["http.trusted_proxies"]);
        }
        assert!(broken(|config| config.http.trusted_proxies = Some("10.0.0.0/8, ::1,fd00::/8".into())).is_empty());
        assert_eq!(broken(|config| config.log.filter = "info,=,".into()), ["log.filter"]);
    }

    #[test]
    fn what_may_be_zero_may() {
        assert!(
            broken(|config| {
                config.scrub.every = Period(Duration::ZERO);
                config.gc.trash_ttl = Period(Duration::ZERO);
                config.auth.credential_cache = Period(Duration::ZERO);
                config.storage.keep_free = ByteSize(0);
                config.http.drain = Period(Duration::ZERO);
            })
            .is_empty()
        );
    }
}
