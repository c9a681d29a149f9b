//! Browser sessions. State: one bounded table per node, in memory, so the restart of a lone node logs everyone out.
//!
//! A session id is 256 random bits in a cookie; the table holds their hash. Mutating requests also need a CSRF token,
//! derived from the session id, which a page of another origin can't read.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use base::cost::Mutex;
use protocol::io::Entropy;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq;

use crate::ClientSecret;
use crate::token::Key;

/// The maximum number of sessions. Beyond it, the user with the most loses one.
const MOST: usize = 10_000;
/// The maximum number of sessions per user. Beyond it, the least recently used is evicted.
const MOST_OF_ONE: usize = 20;
/// The maximum lifetime of a session, even if it is active.
const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
struct Session {
    user: u32,
    generation: u64,
    made: Duration,
    used: Duration,
}

impl Session {
    fn is_over(&self, idle: Duration, now: Duration) -> bool {
        now.saturating_sub(self.used) >= idle || now.saturating_sub(self.made) >= LONGEST
    }
}

/// All sessions.
#[derive(Debug)]
pub(super) struct Sessions {
    table: Mutex<HashMap<[u8; 32], Session>>,
    key: Key,
}

fn name_of(id: &ClientSecret) -> [u8; 32] {
    Sha256::digest(id.reveal().as_bytes()).into()
}

/// Ends a user's least recently used session.
fn end_oldest(table: &mut HashMap<[u8; 32], Session>, user: u32) {
    let theirs = table.iter().filter(|(_, session)| session.user == user);
    let oldest = theirs.min_by_key(|(_, session)| (session.used, session.made)).map(|(name, _)| *name);
    if let Some(oldest) = oldest {
        table.remove(&oldest);
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Sessions {
    /// Creates an empty table. `key` derives the CSRF tokens.
    pub(super) fn new(key: Key) -> Self {
        Self { table: Mutex::default(), key }
    }

    fn table(&self) -> std::sync::MutexGuard<'_, HashMap<[u8; 32], Session>> {
        self.table.lock()
    }

    /// Starts a session for a user, and returns the cookie value.
    pub(super) fn begin(&self, user: u32, generation: u64, entropy: &dyn Entropy, now: Duration) -> ClientSecret {
        let mut bytes = [0; 32];
        entropy.fill(&mut bytes);
        let id = ClientSecret::new(hex(&bytes));
        let mut table = self.table();
        if table.values().filter(|session| session.user == user).count() >= MOST_OF_ONE {
            end_oldest(&mut table, user);
        } else if table.len() >= MOST {
            let mut counts = HashMap::new();
            table.values().for_each(|session| *counts.entry(session.user).or_insert(0) += 1);
            if let Some((busiest, _)) = counts.into_iter().max_by_key(|(_, count)| *count) {
                end_oldest(&mut table, busiest);
            }
        }
        table.insert(name_of(&id), Session { user, generation, made: now, used: now });
        id
    }

    /// Returns a session's user and the account's generation at its start, unless it has expired.
    pub(super) fn find(&self, id: &ClientSecret, idle: Duration, now: Duration) -> Option<(u32, u64)> {
        let (name, mut table) = (name_of(id), self.table());
        let session = *table.get(&name)?;
        if session.is_over(idle, now) {
            table.remove(&name);
            return None;
        }
        Some((session.user, session.generation))
    }

    /// Restarts the idle time of a session, unless it has expired.
    pub(super) fn mark_used(&self, id: &ClientSecret, idle: Duration, now: Duration) {
        if let Some(session) = self.table().get_mut(&name_of(id)).filter(|session| !session.is_over(idle, now)) {
            session.used = now;
        }
    }

    /// Whether a session is still valid.
    pub(super) fn is_open(&self, id: &ClientSecret, idle: Duration, now: Duration) -> bool {
        self.table().get(&name_of(id)).is_some_and(|session| !session.is_over(idle, now))
    }

    /// Encodes the open sessions, by name.
    pub(super) fn rows(&self, idle: Duration, now: Duration) -> BTreeMap<String, Vec<u8>> {
        let open = self.table().clone().into_iter().filter(|(_, session)| !session.is_over(idle, now));
        open.filter_map(|entry| Some((hex(&entry.0), postcard::to_stdvec(&entry).ok()?))).collect()
    }

    /// Replaces all sessions by those that another node has encoded. Its clock may have been ahead.
    pub(super) fn load<'a>(&self, rows: impl Iterator<Item = &'a Vec<u8>>, now: Duration) {
        let mut table = self.table();
        table.clear();
        for (name, session) in rows.filter_map(|row| postcard::from_bytes::<([u8; 32], Session)>(row).ok()) {
            table.insert(name, Session { made: session.made.min(now), used: session.used.min(now), ..session });
        }
    }

    /// Ends a session.
    pub(super) fn end(&self, id: &ClientSecret) {
        self.table().remove(&name_of(id));
    }

    /// Returns the CSRF token that mutating requests must send with the cookie.
    pub(super) fn second_token(&self, id: &ClientSecret) -> String {
        hex(&self.key.mac(&[b"csrf ", id.reveal().as_bytes()].concat()))
    }

    /// Whether `shown` is the session's CSRF token.
    pub(super) fn is_second_token(&self, id: &ClientSecret, shown: &str) -> bool {
        self.second_token(id).as_bytes().ct_eq(shown.as_bytes()).into()
    }
}

#[cfg(test)]
mod tests {

    use base::os::RealEntropy;

    use super::*;

    const IDLE: Duration = Duration::from_secs(60);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_session_lives_while_it_is_used_and_no_longer_than_a_day() {
        let sessions = Sessions::new(Key::new(&[1; 32]).unwrap());
        let id = sessions.begin(7, 3, &RealEntropy, at(0));
        sessions.mark_used(&id, IDLE, at(59));
        sessions.mark_used(&id, IDLE, at(118));
        assert_eq!(sessions.find(&id, IDLE, at(170)), Some((7, 3)));
        sessions.mark_used(&id, IDLE, at(178));
        assert!(sessions.is_open(&id, IDLE, at(177)) && !sessions.is_open(&id, IDLE, at(178)));
        assert_eq!(sessions.find(&id, IDLE, at(178)), None, "unused for a minute");
        assert_eq!(sessions.find(&ClientSecret::new("guess"), IDLE, at(0)), None);
        let id = sessions.begin(7, 3, &RealEntropy, at(0));
        assert_eq!(sessions.find(&id, LONGEST * 2, LONGEST), None);
        let id = sessions.begin(7, 3, &RealEntropy, at(0));
        sessions.end(&id);
        assert_eq!(sessions.find(&id, IDLE, at(1)), None);
    }

    #[test]
    fn the_second_token_is_of_one_session() {
        let sessions = Sessions::new(Key::new(&[1; 32]).unwrap());
        let (one, two) = (sessions.begin(1, 1, &RealEntropy, at(0)), sessions.begin(1, 1, &RealEntropy, at(0)));
        assert!(sessions.is_second_token(&one, &sessions.second_token(&one)));
        assert!(!sessions.is_second_token(&one, &sessions.second_token(&two)));
        assert!(!sessions.is_second_token(&one, ""));
    }

    #[test]
    fn a_person_who_logs_in_for_ever_ends_nobody_elses_session() {
        let sessions = Sessions::new(Key::new(&[1; 32]).unwrap());
        let begin = |user, second| sessions.begin(user, 1, &RealEntropy, at(second));
        let (other, first, second) = (begin(2, 0), begin(1, 0), begin(1, 1));
        for n in 0..MOST_OF_ONE as u64 - 1 {
            begin(1, 2 + n);
        }
        assert_eq!(sessions.find(&first, IDLE, at(2)), None, "the oldest of theirs made room");
        assert!(sessions.find(&second, IDLE, at(2)).is_some() && sessions.find(&other, IDLE, at(2)).is_some());
        assert_eq!(sessions.table().len(), MOST_OF_ONE + 1);
    }

    #[test]
    fn there_are_only_so_many_and_who_has_most_makes_room() {
        let sessions = Sessions::new(Key::new(&[1; 32]).unwrap());
        let lone = sessions.begin(0, 1, &RealEntropy, at(0));
        for n in 0..MOST as u32 + 50 {
            sessions.begin(1 + n / MOST_OF_ONE as u32, 1, &RealEntropy, at(1));
        }
        assert_eq!(sessions.table().len(), MOST);
        assert!(sessions.find(&lone, IDLE, at(2)).is_some(), "the oldest of all, and the only one of its person");
    }
}
