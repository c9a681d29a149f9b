//! Passes with which an external scanner pulls the image that it scans. State: the passes of running scans.
//!
//! A pass is valid for pulls from one repository of one project, until its scan ends. For everything else its bearer is
//! anonymous.

use std::collections::HashMap;
use std::sync::Arc;

use base::cost::Mutex;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use protocol::RepositoryName;
use protocol::io::Entropy;
use protocol::record::ScopeId;
use sha2::{Digest as _, Sha256};

use crate::{ClientCredentials, ClientSecret};

/// The name of a pass's bearer, in Basic credentials and in the audit log.
pub(super) const BEARER: &str = "scanner$adapter";

/// The prefix of a pass's secret.
pub(super) const PREFIX: &str = "scan.";

/// The access that a pass allows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Admission {
    pub(super) secret: ClientSecret,
    pub(super) project: ScopeId,
    pub(super) repository: RepositoryName,
}

/// The valid passes, by the hash of their secret. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ScannerPasses(Arc<Mutex<HashMap<[u8; 32], Arc<Admission>>>>);

/// A pass, revoked on drop.
#[derive(Debug)]
pub struct ScannerPass {
    secret: ClientSecret,
    passes: ScannerPasses,
}

fn hash(secret: &ClientSecret) -> [u8; 32] {
    Sha256::digest(secret.reveal()).into()
}

impl ScannerPasses {
    /// Issues a pass for a repository of the project with this scope.
    pub fn issue(&self, entropy: &dyn Entropy, project: ScopeId, repository: &RepositoryName) -> ScannerPass {
        let mut random = [0; 32];
        entropy.fill(&mut random);
        let secret = ClientSecret::new(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(random)));
        let admission = Admission { secret: secret.clone(), project, repository: repository.clone() };
        self.0.lock().insert(hash(&secret), Arc::new(admission));
        ScannerPass { secret, passes: self.clone() }
    }

    /// Returns the access that these credentials allow, if they are a pass.
    pub(super) fn find(&self, credentials: &ClientCredentials) -> Option<Arc<Admission>> {
        let secret = match credentials {
            ClientCredentials::Bearer(secret) => secret,
            ClientCredentials::Basic { name, password } if name == BEARER => password,
            ClientCredentials::Basic { .. }
            | ClientCredentials::None
            | ClientCredentials::Session(_)
            | ClientCredentials::LocalOperator
            | ClientCredentials::Vouched(_) => return None,
        };
        let hash = secret.reveal().starts_with(PREFIX).then(|| hash(secret))?;
        self.0.lock().get(&hash).cloned()
    }
}

impl ScannerPass {
    /// The pass as a token.
    pub fn token(&self) -> &str {
        self.secret.reveal()
    }

    /// The pass as name and password, encoded for `Authorization: Basic`.
    pub fn login(&self) -> String {
        STANDARD.encode(format!("{BEARER}:{}", self.token()))
    }
}

impl Drop for ScannerPass {
    fn drop(&mut self) {
        self.passes.0.lock().remove(&hash(&self.secret));
    }
}
