//! The keys of `[cluster]`.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use protocol::url::UrlParts;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use super::Config;

/// Several nodes as one site. All have the same configuration, and the same key in `storage.key`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[serde(rename = "Cluster")]
pub struct ClusterConfig {
    /// The PostgreSQL database that orders the site's changes and elects its leader. Needs `storage.bucket`. Unset: this
    /// node is the whole site.
    #[schemars(with = "Option<String>", example = "postgres://portolan@db.example.org/portolan?sslmode=verify-full")]
    pub database: Option<DatabaseUrl>,
    /// Address and TCP port for the site's other nodes. The connections are encrypted, and need the site's key.
    pub listen: String,
    /// The host, with or without a port, at which the other nodes reach this one. Unset: `cluster.listen`, or for a wildcard
    /// this machine's address on its route to the database.
    #[schemars(example = "10.0.2.5")]
    pub advertise: Option<String>,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self { database: None, listen: "0.0.0.0:5003".into(), advertise: None }
    }
}

impl ClusterConfig {
    /// Returns `advertise` as `HOST:PORT`, with `port` if it names none. `None`: it is unset or invalid.
    #[must_use]
    pub fn advertised(&self, port: u16) -> Option<String> {
        with_port(self.advertise.as_deref()?, port)
    }
}

fn with_port(host: &str, port: u16) -> Option<String> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Some(SocketAddr::new(address, port).to_string());
    }
    let parsed = host.parse::<http::uri::Authority>().ok().filter(|it| !host.contains('@') && !it.host().is_empty())?;
    Some(format!("{}:{}", parsed.host(), if parsed.host() == host { port } else { parsed.port_u16()? }))
}

/// Returns the rules of a cluster that the configuration breaks, each as a key and its problem.
pub(super) fn problems(config: &Config) -> impl Iterator<Item = (&'static str, &'static str)> {
    let Config { cluster, http, mesh, storage, .. } = config;
    let is_url = |url: &DatabaseUrl| ["postgres://", "postgresql://"].iter().any(|scheme| url.0.starts_with(scheme));
    let rules = [
        (!cluster.database.as_ref().is_some_and(is_url), "cluster.database", "is not postgres://USER@HOST/DATABASE"),
        (storage.bucket.is_none(), "cluster.database", "needs storage.bucket, from which all nodes read the blobs"),
        (cluster.listen.parse::<SocketAddr>().is_err(), "cluster.listen", "is not ADDRESS:PORT"),
        (
            cluster.listen == http.listen && !http.listen.ends_with(":0"),
            "cluster.listen",
            "is the address of http.listen",
        ),
        (
            cluster.advertise.is_some() && cluster.advertised(1).is_none(),
            "cluster.advertise",
            "is not HOST or HOST:PORT",
        ),
        (
            mesh.peers.is_some(),
            "mesh.peers",
            "makes each node a site, and cluster.database makes them one: set only one",
        ),
        (config.upgrade.keys.is_some(), "upgrade.keys", "needs a lone node: upgrade the nodes of a site one by one"),
        (mesh.join_with_data, "mesh.join_with_data", "needs a lone node: join first, then set cluster.database"),
        (
            http.acme.as_ref().is_some_and(|acme| acme.http_listen.is_none()),
            "http.acme.http_listen",
            "is needed with cluster.database: only challenges by HTTP reach the leader from any node",
        ),
    ];
    let is_cluster = cluster.database.is_some();
    rules.into_iter().filter_map(move |(is_broken, key, problem)| (is_cluster && is_broken).then_some((key, problem)))
}

/// The URL of a database. It is shown and serialized without its login and parameters, where a password may be.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct DatabaseUrl(String);

impl DatabaseUrl {
    /// The whole URL.
    #[must_use]
    pub fn reveal(&self) -> &str {
        self.0.trim_end()
    }

    /// The servers, each as `HOST:PORT`.
    pub fn servers(&self) -> impl Iterator<Item = String> {
        self.location().split('/').take(1).flat_map(|hosts| hosts.split(',')).filter_map(|host| with_port(host, 5432))
    }

    /// The hosts and the path; empty if they can't be told from a password.
    fn location(&self) -> &str {
        let UrlParts { scheme: Some(_), rest, .. } = UrlParts::of(self.reveal()) else { return "" };
        let (before, parameters) = rest.split_once('?').unwrap_or((rest, ""));
        if parameters.contains('@') { "" } else { before.rsplit('@').next().unwrap_or_default() }
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "postgres://{}@{}", crate::redact::MASK, self.location())
    }
}

impl Serialize for DatabaseUrl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{self:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_password_is_shown() {
        for (url, location, servers) in [
            ("postgres://me:secret@a,[::1]:6/db", "a,[::1]:6/db", "a:5432 [::1]:6"),
            ("postgres://me:s@e/cret@a/db", "a/db", "a:5432"),
            ("postgres://a/db?password=secret", "a/db", "a:5432"),
            ("postgres://me:se?cret@a/db", "", ""),
            ("host=a password=secret", "", ""),
        ] {
            let url = DatabaseUrl(url.into());
            assert_eq!(serde_json::to_value(&url).unwrap(), format!("postgres://*****@{location}"));
            assert_eq!(url.servers().collect::<Vec<_>>().join(" "), servers);
        }
    }
}
