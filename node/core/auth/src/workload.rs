//! Matching of tokens against workload trusts. It uses only the snapshot, so no request waits for an issuer. State: the
//! trusts for which a token named an unknown key.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use base::cost::Mutex;
use model::{ModelSnapshot, RobotEntry};
use protocol::Timestamp;
use protocol::record::governed::WorkloadTrust;

use crate::authenticator::live_robot;
use crate::jwt::{Jwt, JwtError, KeySet, quoted};

/// The reason that a trust rejects a token.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each has its message")]
pub enum WorkloadRefusal {
    #[error("the trust is disabled")]
    Disabled,
    #[error("the claim {name} is {found:?}, not {wanted:?}")]
    Claim { name: String, found: String, wanted: String },
    #[error("no authority has fetched the issuer's keys yet")]
    NoKeys,
    #[error("the token is refused: {0}")]
    Token(#[from] JwtError),
    #[error("the robot {0} is absent, disabled or expired")]
    NoRobot(String),
}

/// The robot and the keys of a trust, if it can admit any token.
pub fn readiness<'b>(
    snapshot: &'b ModelSnapshot,
    trust: &WorkloadTrust,
    now: Timestamp,
) -> Result<(&'b RobotEntry, KeySet), WorkloadRefusal> {
    let robot = robot_of(snapshot, trust, now)?;
    let keys = snapshot.keys_of_trust(trust).and_then(|keys| KeySet::parse(keys).ok());
    Ok((robot, keys.ok_or(WorkloadRefusal::NoKeys)?))
}

fn robot_of<'b>(
    snapshot: &'b ModelSnapshot,
    trust: &WorkloadTrust,
    now: Timestamp,
) -> Result<&'b RobotEntry, WorkloadRefusal> {
    // No site writes a trust without claims; it would admit every customer of a public issuer.
    if trust.disabled || trust.claims.is_empty() {
        return Err(WorkloadRefusal::Disabled);
    }
    let robot = snapshot.robot_of(&trust.robot).and_then(|robot| live_robot(snapshot, robot.is.is.id, now));
    robot.ok_or_else(|| WorkloadRefusal::NoRobot(trust.robot.clone()))
}

/// Returns the robot as which one trust admits a token, or the reason for rejection, for administrators. Log-ins use
/// `admitting`.
pub fn admit<'b>(
    snapshot: &'b ModelSnapshot,
    trust: &WorkloadTrust,
    token: &Jwt<'_>,
    now: Timestamp,
) -> Result<&'b RobotEntry, WorkloadRefusal> {
    token.check_issuer(&trust.issuer)?;
    for claim in &trust.claims {
        let (name, wanted) = claim.split_once('=').unwrap_or((claim, ""));
        let found = token.claims.values(name);
        if !found.iter().any(|value| value == wanted) {
            let (name, found, wanted) = (name.to_owned(), quoted(&found.join(", ")), wanted.to_owned());
            return Err(WorkloadRefusal::Claim { name, found, wanted });
        }
    }
    let (robot, keys) = readiness(snapshot, trust, now)?;
    token.verify(&keys, &trust.issuer, &trust.audience, now)?;
    Ok(robot)
}

/// The trusts that admit a token, with their robots. Anybody can send a token that names thousands of trusts, so each claim
/// is read once, and a signature is refused once for each key set.
pub(crate) fn admitting<'b>(
    snapshot: &'b ModelSnapshot,
    token: &Jwt<'_>,
    now: Timestamp,
    unknown_keys: &UnknownIssuerKeys,
) -> Vec<(&'b WorkloadTrust, &'b RobotEntry)> {
    let Some(issuer) = token.claims.text("iss") else { return Vec::new() };
    let mut values: HashMap<&str, HashSet<String>> = HashMap::new();
    let mut has_claim = |claim: &'b String| {
        let (name, wanted) = claim.split_once('=').unwrap_or((claim, ""));
        values.entry(name).or_insert_with(|| token.claims.values(name).into_iter().collect()).contains(wanted)
    };
    let mut checked: HashMap<(&str, &str), Result<(), JwtError>> = HashMap::new();
    let mut admitting = Vec::new();
    for trust in
        snapshot.workload_trusts().filter(|trust| trust.issuer == issuer && trust.claims.iter().all(&mut has_claim))
    {
        let (Ok(robot), Some(keys)) = (robot_of(snapshot, trust, now), snapshot.keys_of_trust(trust)) else { continue };
        let verify = || token.verify(&KeySet::parse(keys).unwrap_or_default(), issuer, &trust.audience, now);
        match checked.entry((keys, &trust.audience)).or_insert_with(verify) {
            Ok(()) => admitting.push((trust, robot)),
            Err(JwtError::UnknownKey(_)) => unknown_keys.record(trust.id),
            Err(refusal) => tracing::debug!(trust = trust.name, %refusal, "a workload trust does not admit a token"),
        }
    }
    admitting
}

/// Picks among the trusts that admit a token: the one whose name or robot is the user name, else the one with the most
/// claims, else the oldest.
pub fn preferred<'b>(
    snapshot: &ModelSnapshot,
    admitting: Vec<(&'b WorkloadTrust, &'b RobotEntry)>,
    user_name: &str,
) -> Option<(&'b WorkloadTrust, &'b RobotEntry)> {
    admitting.into_iter().max_by_key(|(trust, robot)| {
        let is_named = trust.name == user_name || crate::full_name(snapshot, robot) == user_name;
        (is_named, trust.claims.len(), std::cmp::Reverse((trust.created, trust.id)))
    })
}

/// The ids of the trusts whose issuers seem to have a new key. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct UnknownIssuerKeys(Arc<Mutex<BTreeSet<u32>>>);

impl UnknownIssuerKeys {
    fn record(&self, trust: u32) {
        self.0.lock().insert(trust);
    }

    /// Whether a trust was flagged since the last call.
    pub fn take(&self, trust: u32) -> bool {
        self.0.lock().remove(&trust)
    }
}
