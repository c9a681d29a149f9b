//! The content of `identity/acme`, JSON. It is one file, so a crash can't separate a certificate from its key.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Timestamp;
use rustls::client::verify_server_name;
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls_pki_types::ServerName;
use serde::{Deserialize, Serialize};

use super::schedule::Budget;
use crate::{Validity, validity_of};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Stored {
    /// By directory URL. The account at an earlier CA stays, since its binding may have been good for one use.
    pub(super) accounts: BTreeMap<String, Account>,
    pub(super) certificate: Option<Certificate>,
    /// The subject that the budget was spent on.
    pub(super) subject: Subject,
    pub(super) budget: Budget,
}

/// The CA and the sorted names of a certificate. A change requires a new certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subject {
    pub(super) directory: String,
    pub(super) names: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) url: String,
    /// PKCS #8 in base64.
    pub(super) key: String,
    pub(super) contact: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Certificate {
    pub(super) subject: Subject,
    pub(super) obtained: Timestamp,
    /// PEM.
    pub(super) chain: String,
    /// PEM.
    pub(super) key: String,
}

impl Certificate {
    /// The certificate ready for handshakes, if it fits its key and covers its names.
    pub(super) fn load(&self) -> Result<(Arc<CertifiedKey>, Validity), String> {
        self.parse().map_err(|error| format!("the certificate is not the one that was ordered: {error}"))
    }

    fn parse(&self) -> Result<(Arc<CertifiedKey>, Validity), Box<dyn std::error::Error>> {
        let chain = base::pem::certificates(self.chain.as_bytes())?;
        let key = base::pem::private_key(self.key.as_bytes())?;
        let key = CertifiedKey::from_der(chain, key, &rustls::crypto::ring::default_provider())?;
        let parsed = ParsedCertificate::try_from(key.end_entity_cert()?)?;
        for name in &self.subject.names {
            verify_server_name(&parsed, &ServerName::try_from(name.as_str())?)?;
        }
        let validity = validity_of(&key).filter(|dates| !dates.lifetime().is_zero()).ok_or("it has no lifetime")?;
        Ok((Arc::new(key), validity))
    }
}
