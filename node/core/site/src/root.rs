//! Statements that only the root may make, as text that goes to the machine with the root key and comes back signed.
//! Pure.
//!
//! That machine needs no node. The summary that it displays is decoded from the very bytes that it signs, never taken
//! from a description; a request contains nothing else.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use protocol::broadcast::EncodedRecord;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::Entropy;
use protocol::record::value::Value;
use protocol::record::{Incarnation, MalformedRecord, MeshId, RecordKind, ScopeId, StoredRecord, UnverifiedRecord};
use protocol::record::{RecordKey, ValueLayout};
use protocol::trust::{Revocation, RevocationVerdict, RootStatement, Target};
use protocol::{Timestamp, canonical};
use serde::{Deserialize, Serialize};

use crate::ca_escrow;
use crate::enrolment::fingerprint;

/// The prefix of a request.
const ASKED: &str = "portolan-root-request-1.";

/// The prefix of a signed response.
const SIGNED: &str = "portolan-root-signed-1.";

/// Most characters of either.
pub const MAX_TEXT: usize = 1024 * 1024;

/// An invalid request or response text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RootTextError {
    /// The text is not a valid request.
    #[error("this is not a root request: expected the line printed by `portolan mesh root request`")]
    Request,
    /// The text is not a valid signed response.
    #[error("this is not a signed root request: expected the line printed by `portolan mesh root sign`")]
    Signed,
    /// The text is for another root.
    #[error("this is for the root key of another mesh")]
    Root,
}

/// The statements that the root is asked to sign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnsignedRootStatements {
    /// The root.
    pub root: NodeKey,
    /// The time of the request, by the requesting site's clock: an offline machine may have none.
    pub at: Timestamp,
    /// The statements.
    pub words: Vec<RootStatement>,
}

/// The statements that the root has signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedRootStatements(pub Vec<EncodedRecord>);

impl fmt::Display for UnsignedRootStatements {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ASKED}{}", BASE64.encode(canonical::encode(self)))
    }
}

impl fmt::Display for SignedRootStatements {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SIGNED}{}", BASE64.encode(canonical::encode(self)))
    }
}

fn bytes(text: &str, prefix: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    BASE64.decode(text.strip_prefix(prefix).filter(|_| text.len() <= MAX_TEXT)?).ok()
}

impl FromStr for UnsignedRootStatements {
    type Err = RootTextError;

    fn from_str(text: &str) -> Result<Self, RootTextError> {
        let bytes = bytes(text, ASKED).ok_or(RootTextError::Request)?;
        canonical::decode(&bytes).map_err(|_| RootTextError::Request)
    }
}

impl FromStr for SignedRootStatements {
    type Err = RootTextError;

    fn from_str(text: &str) -> Result<Self, RootTextError> {
        let bytes = bytes(text, SIGNED).ok_or(RootTextError::Signed)?;
        canonical::decode(&bytes).map_err(|_| RootTextError::Signed)
    }
}

impl UnsignedRootStatements {
    /// Describes the requested statements, one per line.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.words.iter().map(|word| line(&self.root, word.kind, &word.value)).collect()
    }

    /// Signs all statements with the root key.
    ///
    /// # Errors
    /// [`RootTextError::Root`]; [`RootTextError::Request`] if a statement is invalid.
    pub fn sign(self, root: &NodeSecret, entropy: &dyn Entropy) -> Result<SignedRootStatements, RootTextError> {
        if root.key() != self.root {
            return Err(RootTextError::Root);
        }
        let said = self.words.into_iter().filter_map(|word| with_certificate(word, root, entropy)).map(|word| {
            let mut life = [0; 8];
            entropy.fill(&mut life);
            word.by_root(root, Incarnation(u64::from_le_bytes(life)), self.at)
        });
        let said: Vec<StoredRecord> =
            said.collect::<Result<_, MalformedRecord>>().map_err(|_| RootTextError::Request)?;
        Ok(SignedRootStatements(said.iter().map(EncodedRecord::of).collect()))
    }
}

/// Issues the certificate that a statement requests. An unreadable escrow must not hold up the other statements.
fn with_certificate(word: RootStatement, root: &NodeSecret, entropy: &dyn Entropy) -> Option<RootStatement> {
    let Ok(Value::SealedCa(asked)) = Value::read(word.kind, &word.value) else { return Some(word) };
    let sealed = if asked.recipient == root.key() {
        ca_escrow::open(&asked, root).map(|_| asked)?
    } else {
        ca_escrow::seal(&ca_escrow::issue(&asked, root, entropy)?, asked.recipient, entropy)?
    };
    Some(RootStatement { key: RecordKey::hash(&sealed.recipient.0), value: sealed.to_bytes(), ..word })
}

impl SignedRootStatements {
    /// Returns the records, if each is a trust record signed by this root.
    pub fn open(self, root: &NodeKey) -> Result<Vec<StoredRecord>, RootTextError> {
        let scope = ScopeId::trust(&MeshId::of(root));
        let read = |EncodedRecord { record, value }| {
            let record = UnverifiedRecord::parse(record).ok()?.open().ok()?;
            record.check_value(value.as_deref()).ok()?;
            Some(StoredRecord { record, value: Some(value?.into()) })
        };
        let held: Vec<StoredRecord> =
            self.0.into_iter().map(read).collect::<Option<_>>().ok_or(RootTextError::Signed)?;
        let is_its = |held: &StoredRecord| held.record.author() == *root && held.record.scope() == scope;
        if held.is_empty() || !held.iter().all(is_its) { Err(RootTextError::Root) } else { Ok(held) }
    }
}

/// Describes signed statements, one per line.
#[must_use]
pub fn lines(said: &[StoredRecord]) -> Vec<String> {
    let read =
        |held: &StoredRecord| Some(line(&held.record.author(), held.record.body()?.kind, held.value.as_deref()?));
    said.iter().filter_map(read).collect()
}

/// Describes a statement by decoding its bytes.
fn line(root: &NodeKey, kind: RecordKind, value: &[u8]) -> String {
    match Value::read(kind, value) {
        Ok(Value::Grant(grant)) => {
            let rights: Vec<String> = grant.rights.iter().map(|right| format!("{:?}", right.action)).collect();
            let labels: Vec<String> = grant.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
            let labels = if labels.is_empty() { String::new() } else { format!(", labelled {}", labels.join(", ")) };
            let issues = grant.rights.iter().any(|right| right.action == protocol::record::GrantAction::Issue);
            let role = if issues { " as an authority" } else { "" };
            format!(
                "site {} ({}) is admitted{role} until {} with the rights {}{labels}",
                grant.site,
                fingerprint(&grant.node),
                day(grant.not_after),
                rights.join(", ").to_lowercase()
            )
        }
        Ok(Value::Revocation(Revocation { target, verdict, terms, .. })) => {
            let whom = match target {
                Target::Node(node) => format!("the node {}", fingerprint(&node)),
                Target::Grant(grant) => format!("the grant {grant}"),
            };
            let how = match verdict {
                RevocationVerdict::Retired { .. } => "is retired: its records stay valid".to_owned(),
                RevocationVerdict::Narrowed { .. } => "ends, and only some of its records stay valid".to_owned(),
                RevocationVerdict::Compromised(verdict) => {
                    let by: Vec<String> = verdict.endorsers.iter().map(fingerprint).collect();
                    let corrects = terms.is_some_and(|terms| !terms.replaces.is_empty());
                    format!(
                        "is compromised since {} {:02}:{:02} UTC: only its records endorsed by {} stay valid{}",
                        day(verdict.since),
                        verdict.since.as_secs() / 3600 % 24,
                        verdict.since.as_secs() / 60 % 60,
                        if by.is_empty() { "an authority".into() } else { by.join(", ") },
                        if corrects { "; this replaces earlier revocations" } else { "" },
                    )
                }
            };
            format!("{whom} {how}")
        }
        Ok(Value::Suspension(suspension)) if suspension.lifted => {
            format!("the node {} is no longer suspended", fingerprint(&suspension.node))
        }
        Ok(Value::SealedCa(ca)) if ca.recipient == *root => format!(
            "the mesh gets a new CA for HTTPS, which the requesting site has made: clients need its certificate {}",
            ca.former_until.map_or_else(|| "at once".into(), |until| format!("before {}", day(until)))
        ),
        Ok(Value::SealedCa(ca)) => {
            format!("the node {} may issue HTTPS certificates until {}", fingerprint(&ca.recipient), day(ca.until))
        }
        Ok(_) | Err(_) => format!("a kind of record that this version does not know: {kind}"),
    }
}

fn day(at: Timestamp) -> String {
    let moment = api_types::utc::to_civil(at);
    moment.map_or_else(|| "for ever".into(), |moment| moment.date().to_string())
}

#[cfg(test)]
mod tests {

    use base::os::RealEntropy;
    use protocol::trust::{Grant, Handshake, MeshTrust, Suspension};

    use super::*;

    const NOW: Timestamp = Timestamp(1_795_000_000_000);

    fn request(root: &NodeSecret) -> (UnsignedRootStatements, NodeKey) {
        let node = NodeSecret::from_seed([2; 32]).key();
        let grant = Grant::of_first_site(node, "harbour".into(), NOW);
        let words = vec![RootStatement::grant(&grant, Vec::new())];
        (UnsignedRootStatements { root: root.key(), at: NOW, words }, node)
    }

    #[test]
    fn what_the_root_signs_is_shown_travels_as_text_and_counts() {
        let root = NodeSecret::from_seed([1; 32]);
        let (request, node) = request(&root);
        let carried: UnsignedRootStatements = format!("{request}\n").parse().unwrap();
        assert_eq!(carried, request);
        let lines = carried.lines();
        assert!(
            lines[0].contains("site harbour") && lines[0].contains("issue") && lines[0].contains("2027-"),
            "{lines:?}"
        );
        let signed = carried.sign(&root, &RealEntropy).unwrap().to_string();
        let held = signed.parse::<SignedRootStatements>().unwrap().open(&root.key()).unwrap();
        assert!(matches!(MeshTrust::from_records(root.key(), &held).handshake(&node, NOW, false), Handshake::Full(_)));
        assert_eq!(super::lines(&held), request.lines());
        assert_eq!(signed.parse::<UnsignedRootStatements>(), Err(RootTextError::Request));
    }

    #[test]
    fn another_roots_word_and_a_changed_one_are_refused() {
        let (root, other) = (NodeSecret::from_seed([1; 32]), NodeSecret::from_seed([3; 32]));
        let (request, _) = request(&root);
        assert_eq!(request.clone().sign(&other, &RealEntropy), Err(RootTextError::Root));
        let signed = request.sign(&root, &RealEntropy).unwrap();
        assert_eq!(signed.clone().open(&other.key()).unwrap_err(), RootTextError::Root);
        let mut changed = signed.clone();
        *changed.0[0].value.as_mut().unwrap().last_mut().unwrap() ^= 1;
        assert_eq!(changed.open(&root.key()).unwrap_err(), RootTextError::Signed);
        assert_eq!(SignedRootStatements(Vec::new()).open(&root.key()).unwrap_err(), RootTextError::Root);
    }

    #[test]
    fn each_act_is_told_in_words() {
        let node = NodeKey([7; 32]);
        let lifted = canonical::encode(&Suspension { node, lifted: true, last: Vec::new() });
        assert!(line(&NodeKey([0; 32]), RecordKind::SUSPENSION, &lifted).ends_with("is no longer suspended"));
        let verdict = RevocationVerdict::Retired { farewell: None };
        let retired = Value::Revocation(Revocation::new(Target::Node(node), verdict)).encode();
        assert_eq!(
            line(&NodeKey([0; 32]), RecordKind::REVOCATION, &retired),
            "the node 0707-0707-0707-0707-0707 is retired: its records stay valid"
        );
        assert!(line(&NodeKey([0; 32]), RecordKind::GRANT, b"?").starts_with("a kind of record"));
    }
}
