//! `[http.acme]` with the files that it names, read once at the start.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::config;
use base::egress::OutboundProxy;
use base::os::outbound::{HttpClient, OutboundHttp, TrustedRoots};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use instant_acme::ExternalAccountKey;
use protocol::io::{Access, FileSystem};

use super::stored::Subject;

/// The maximum file size, enough for a system's whole bundle of roots.
const MAX_FILE: usize = 1 << 20;

/// A file named in `[http.acme]` can't be used.
#[derive(Debug, thiserror::Error)]
#[error("http.acme.{key}: {path} {problem}")]
pub struct AcmeSettingsError {
    key: &'static str,
    path: PathBuf,
    problem: String,
}

/// The settings of `[http.acme]`, with the files that it names.
pub struct AcmeSettings {
    pub(super) subject: Subject,
    pub(super) contact: Option<String>,
    pub(super) binding: Option<ExternalAccountKey>,
    /// Whether the challenge is HTTP-01, not TLS-ALPN-01.
    pub(super) by_http: bool,
    pub(super) client: Arc<dyn OutboundHttp>,
}

impl AcmeSettings {
    /// The settings of a configuration that has passed its checks.
    pub fn read(
        config: &config::AcmeConfig,
        proxy: Option<OutboundProxy>,
        fs: &dyn FileSystem,
    ) -> Result<Self, AcmeSettingsError> {
        let trust = config.roots.as_deref().map(|path| file(fs, "roots", path, roots)).transpose()?;
        let key = config.eab_key_file.as_deref().map(|path| file(fs, "eab_key_file", path, mac_key)).transpose()?;
        let mut names = config.dns_names().unwrap_or_default();
        names.sort();
        names.dedup();
        Ok(Self {
            subject: Subject { directory: config.directory_url().into(), names },
            contact: config.email.as_ref().map(|email| format!("mailto:{email}")),
            binding: config.eab_id.clone().zip(key).map(|(id, key)| ExternalAccountKey::new(id, &key)),
            by_http: config.http_listen.is_some(),
            client: Arc::new(HttpClient::new(trust.unwrap_or(TrustedRoots::System)).through(proxy).private_directly()),
        })
    }
}

fn file<T>(
    fs: &dyn FileSystem,
    key: &'static str,
    path: &Path,
    parse: fn(&[u8]) -> Result<T, String>,
) -> Result<T, AcmeSettingsError> {
    let mut bytes = vec![0; MAX_FILE + 1];
    let parsed = match fs.open(path, Access::Read).and_then(|file| file.read_full_at(&mut bytes, 0)) {
        Ok(length) if length > MAX_FILE => Err("is larger than 1 MiB".into()),
        Ok(length) => parse(&bytes[..length]),
        Err(error) => Err(format!("can't be read: {error}")),
    };
    parsed.map_err(|problem| AcmeSettingsError { key, path: path.into(), problem })
}

fn roots(pem: &[u8]) -> Result<TrustedRoots, String> {
    let copy = base::pem::clean_copy(pem).map_err(|error| format!("can't be used: {error}"))?;
    Ok(TrustedRoots::Only(copy.into_bytes()))
}

/// Takes both alphabets of base64, with or without padding.
fn mac_key(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let text = config::text::decode_lossy(bytes).trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
    BASE64_URL_SAFE_NO_PAD
        .decode(text)
        .ok()
        .filter(|key| !key.is_empty())
        .ok_or_else(|| "holds no key in base64".into())
}
