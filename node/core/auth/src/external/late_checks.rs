//! Deferred checks of stored passwords, after the log-in that they allowed. A slow directory's refusal would otherwise
//! never arrive.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};

use base::cost::Mutex;
use tokio::sync::Notify;

use super::Evidence;
use super::by_directory::FIRST_PATIENCE;
use crate::Authenticator;

/// The most accounts that wait for a check. Others get theirs after a later log-in.
const MAX_WAITING: usize = 256;

/// An account's name, its log-in, and the client's address.
type LateCheck = (Arc<str>, Evidence, Option<IpAddr>);

/// The queue of checks, with one for each account.
#[derive(Debug, Default)]
pub(super) struct LateChecks {
    waiting: Mutex<VecDeque<LateCheck>>,
    added: Notify,
}

impl LateChecks {
    fn waiting(&self) -> MutexGuard<'_, VecDeque<LateCheck>> {
        self.waiting.lock()
    }

    pub(super) fn add(&self, check: LateCheck) {
        let mut waiting = self.waiting();
        if waiting.len() < MAX_WAITING && waiting.iter().all(|(account, ..)| *account != check.0) {
            waiting.push_back(check);
            self.added.notify_one();
        }
    }
}

impl Authenticator {
    /// Runs the queued checks one at a time, for as long as it is polled. The authority that gets the directory's
    /// response renews the stored password, or revokes it and its sessions.
    pub async fn run_late_checks(&self) {
        let Some(reach) = &self.outside else { return };
        loop {
            let next = reach.late_checks.waiting().pop_front();
            match next {
                Some((_, evidence, tenant)) => drop(self.present(&evidence, tenant, FIRST_PATIENCE).await),
                None => reach.late_checks.added.notified().await,
            }
        }
    }
}
