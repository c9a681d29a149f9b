//! Tests of saved upstreams, which count as evidence of their health. State: the failed ones, which are repeated until
//! the upstream answers, so that their problem ends with its cause.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::slots::Tenant;
use client::UpstreamError;
use model::UpstreamEntry;

use crate::Inner;
use crate::route::PROBES;

/// At most one entry for each upstream.
#[derive(Debug, Default)]
pub(super) struct FailedTests(Mutex<BTreeMap<u32, FailedTest>>);

#[derive(Debug)]
struct FailedTest {
    upstream: UpstreamEntry,
    repeats: u32,
    /// The monotonic time of the next one.
    due: Duration,
}

/// A rejected login is not sent again, because some registries would lock the account.
const fn may_pass(error: &UpstreamError) -> bool {
    !matches!(error, UpstreamError::LoginRejected { .. } | UpstreamError::Limited { .. })
}

impl Inner {
    /// Records the test of an upstream with its saved settings, unless only other sites fetch from it.
    pub(super) async fn record_test(&self, upstream: &UpstreamEntry, outcome: Result<(), UpstreamError>) {
        if !self.may_contact(upstream) {
            return;
        }
        let Ok(client) = self.client(upstream, Tenant::Operator).await else { return };
        if outcome.is_err() {
            let due = self.parts.clock.monotonic() + PROBES.first;
            let failed = FailedTest { upstream: Arc::clone(upstream), repeats: 0, due };
            self.failed_tests.0.lock().insert(upstream.id, failed);
        }
        client.record_test(outcome).await;
    }

    /// Starts the repeats that are due.
    pub(super) fn repeat_failed_tests(&self) {
        let now = self.parts.clock.monotonic();
        self.failed_tests.0.lock().retain(|id, test| {
            let is_saved = self.parts.model.read(|snapshot| snapshot.upstreams().get(*id) == Some(&test.upstream));
            let client = self.clients.open(&test.upstream).filter(|_| is_saved);
            let Some(client) = client.filter(|it| it.health().failure.as_ref().is_some_and(may_pass)) else {
                return false;
            };
            if now >= test.due {
                test.repeats += 1;
                test.due = now + PROBES.delay(test.repeats + 1);
                let scope = self.parts.scope.clone();
                self.parts.scope.spawn_untraced("repeat the test of an upstream", async move {
                    tokio::select! {
                        outcome = client.ping() => client.record_test(outcome).await,
                        () = scope.stopping() => {}
                    }
                });
            }
            true
        });
    }
}
