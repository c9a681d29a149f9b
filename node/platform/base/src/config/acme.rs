//! The keys of `[http.acme]`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::HostPattern;

/// The directory that is used when none is set.
const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// The most names of one certificate.
const MAX_NAMES: usize = 100;

/// A certificate from an ACME CA.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[serde(rename = "Acme")]
pub struct AcmeConfig {
    /// The DNS names of the certificate, with commas between them.
    #[schemars(example = "registry.example.org", transform = super::keys::or_list)]
    pub names: String,
    /// The directory URL of the CA. Unset: Let's Encrypt.
    #[schemars(example = "https://ca.example.org/acme/directory")]
    pub directory: Option<String>,
    /// The address at which the CA can contact you.
    #[schemars(example = "ops@example.org")]
    pub email: Option<String>,
    /// A plain HTTP listener for the challenge HTTP-01, which the CA expects at port 80. Unset: the challenge is TLS-ALPN-01 on
    /// `http.listen`, which the CA expects at port 443.
    #[schemars(example = "0.0.0.0:80")]
    pub http_listen: Option<String>,
    /// A PEM file with the root certificates for the connection to the CA. Unset: those of the system.
    #[schemars(example = "/etc/portolan/acme-roots.pem")]
    pub roots: Option<PathBuf>,
    /// The key ID for external account binding, if the CA requires it.
    #[schemars(example = "kid-1")]
    pub eab_id: Option<String>,
    /// A file with the HMAC key for external account binding, in base64.
    #[schemars(example = "/etc/portolan/acme-eab.key")]
    pub eab_key_file: Option<PathBuf>,
}

impl AcmeConfig {
    /// The directory URL in effect.
    #[must_use]
    pub fn directory_url(&self) -> &str {
        self.directory.as_deref().unwrap_or(LETS_ENCRYPT)
    }

    /// The names, in lower case.
    ///
    /// # Errors
    /// Why no certificate can be ordered for them.
    pub fn dns_names(&self) -> Result<Vec<String>, String> {
        if self.names.split(',').count() > MAX_NAMES {
            return Err(format!("has more than {MAX_NAMES} names"));
        }
        let read = |text: &str| match text.parse() {
            Ok(HostPattern::Name(name)) if name.contains('.') || self.directory.is_some() => Ok(name),
            Ok(HostPattern::Name(_)) => Err(format!("{text:?} is not a public name, so it needs http.acme.directory")),
            Err(_) if text.starts_with("*.") => {
                Err(format!("{text:?} is a wildcard, which needs the challenge DNS-01: use http.tls for it"))
            }
            Ok(HostPattern::Address(..)) | Err(_) => Err(format!("{text:?} is not a DNS name")),
        };
        self.names.split(',').map(str::trim).map(read).collect()
    }
}
