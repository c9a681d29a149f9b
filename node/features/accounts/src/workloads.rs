//! The keys of workload token issuers, and the test of a token. Authorities fetch keys in the background, and records
//! carry them to the other sites. State: the time and error of each issuer's last fetch.

use std::collections::{BTreeMap, HashMap};
use std::sync::MutexGuard;
use std::time::Duration;

use api_types::workloads::{WorkloadTest, WorkloadVerdict};
use auth::jwt::Jwt;
use auth::policy::AdminPermit;
use auth::{UnknownIssuerKeys, full_name, workload};
use base::cost::Mutex;
use model::{ModelError, ModelTransaction};
use protocol::record::governed::WorkloadTrust;
use resources::invalid;

use crate::Accounts;
use crate::oidc::issuer::IssuerClient;
use crate::workload_trust_kind::MAX_KEY_SET;

/// The interval between fetches of an issuer's keys.
const EVERY: Duration = Duration::from_secs(300);
/// The least time between two fetches for unknown keys, which anybody can cause; and the pause after a failure.
const AGAIN: Duration = Duration::from_secs(60);

/// An issuer, and the further certificates that are trusted for it.
type KeyOrigin = (String, String);

#[derive(Clone, Debug, Default)]
struct LastFetch {
    /// The time of the fetch. This and the next field are monotonic times.
    at: Duration,
    for_unknown_key: Option<Duration>,
    failure: Option<String>,
    /// The ids of the trusts that it was for.
    trusts: Vec<u32>,
}

/// The last key fetch of each issuer.
#[derive(Debug, Default)]
pub(super) struct KeyFetches(Mutex<HashMap<KeyOrigin, LastFetch>>);

impl KeyFetches {
    fn all(&self) -> MutexGuard<'_, HashMap<KeyOrigin, LastFetch>> {
        self.0.lock()
    }
}

fn origin_of(trust: &WorkloadTrust) -> Option<KeyOrigin> {
    (trust.keys.is_empty() && !trust.disabled).then(|| (trust.issuer.clone(), trust.certificates.clone()))
}

impl Accounts {
    /// Fetches the key sets that are due. Without trusts that need it, or at a site that is no authority, it does nothing.
    pub async fn fetch_issuer_keys(&self, unknown: &UnknownIssuerKeys) {
        if !self.model.may_govern() {
            return;
        }
        let mut origins: BTreeMap<KeyOrigin, Vec<u32>> = BTreeMap::new();
        self.model.read(|snapshot| {
            for (origin, id) in snapshot.workload_trusts().filter_map(|trust| Some((origin_of(trust)?, trust.id))) {
                origins.entry(origin).or_default().push(id);
            }
        });
        self.key_fetches.all().retain(|origin, _| origins.contains_key(origin));
        for (origin, trusts) in origins {
            let (now, last) =
                (self.clock.monotonic(), self.key_fetches.all().get(&origin).cloned().unwrap_or_default());
            let may_hurry = last.for_unknown_key.is_none_or(|at| now >= at + AGAIN);
            let hurries = may_hurry && trusts.iter().filter(|id| unknown.take(**id)).count() > 0;
            let pause = if last.failure.is_some() { AGAIN } else { EVERY };
            if !hurries && now < last.at + pause && trusts.iter().all(|id| last.trusts.contains(id)) {
                continue;
            }
            let failure = self.fetch_keys_of(&origin).await.err();
            if let Some(why) = failure.as_ref().filter(|_| failure != last.failure) {
                tracing::warn!(
                    issuer = origin.0,
                    why,
                    "the keys of an issuer were not fetched; the known ones stay valid"
                );
            }
            let for_unknown_key = if hurries { Some(now) } else { last.for_unknown_key };
            self.key_fetches.all().insert(origin, LastFetch { at: now, for_unknown_key, failure, trusts });
        }
    }

    async fn fetch_keys_of(&self, origin: &KeyOrigin) -> Result<(), String> {
        let client = IssuerClient::new(&origin.0, &origin.1, false);
        let (discovery, keys) = client.discover(self).await.map_err(|error| error.to_string())?;
        let (text, ids) = (keys.to_json(), keys.ids());
        if text.len() > MAX_KEY_SET {
            return Err(format!("its key set has {} bytes, and at most {MAX_KEY_SET} are accepted", text.len()));
        }
        let store = |draft: &mut ModelTransaction<'_>| {
            let snapshot = draft.snapshot;
            for trust in snapshot.workload_trusts().filter(|trust| origin_of(trust).as_ref() == Some(origin)) {
                draft.set_fetched_keys(trust, &text, &ids);
            }
            Ok::<_, ModelError>(())
        };
        self.model.change(&self.model.own_context("issuer keys"), store).await.map_err(|error| error.to_string())?;
        // Discovery ignores a final slash, but the issuer of a token is compared exactly.
        if discovery.issuer != origin.0 {
            return Err(format!(
                "the issuer calls itself {:?}: use exactly that, or its tokens are refused",
                discovery.issuer
            ));
        }
        Ok(())
    }

    /// The error of this site's last fetch of a trust's keys, if it failed.
    pub(super) fn key_fetch_failure(&self, trust: &WorkloadTrust) -> Option<String> {
        self.key_fetches.all().get(&origin_of(trust)?)?.failure.clone()
    }

    /// Evaluates a token against each trust. Trusts of other issuers are listed only if none has the token's issuer.
    ///
    /// # Errors
    /// `ModelError::Invalid` for a text that is not a token.
    pub fn test_workload(&self, _: &AdminPermit, token: &str) -> Result<WorkloadTest, ModelError> {
        let token = Jwt::parse(token.trim()).map_err(|why| invalid(format!("the token can't be read: {why}")))?;
        self.model.read(|snapshot| {
            let is_of_issuer = |trust: &WorkloadTrust| token.check_issuer(&trust.issuer).is_ok();
            let is_known = snapshot.workload_trusts().any(is_of_issuer);
            let (mut admitting, mut trusts) = (Vec::new(), Vec::new());
            for trust in snapshot.workload_trusts().filter(|trust| !is_known || is_of_issuer(trust)) {
                let outcome = workload::admit(snapshot, trust, &token, self.clock.now());
                admitting.extend(outcome.as_ref().ok().map(|robot| (trust, *robot)));
                let accepts = outcome.is_ok();
                let reason = outcome.map_or_else(
                    |why| why.to_string(),
                    |robot| format!("it logs in as {}", full_name(snapshot, robot)),
                );
                trusts.push(WorkloadVerdict { name: trust.name.clone(), accepts, reason });
            }
            let robot = workload::preferred(snapshot, admitting, "").map(|(_, robot)| full_name(snapshot, robot));
            Ok(WorkloadTest { robot, claims: token.claims.lines(), trusts })
        })
    }
}
