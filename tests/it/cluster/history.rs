//! A history of pushes and pulls, and its checker.
//!
//! Each tag has one writer, whose versions rise. Two rules must hold: a pull gives no lower version than any push or pull
//! that ended before it began, and every version that a client was told of stays whole.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tests::engines::Cluster;
use tests::wait;
use tests::web::Web;

use super::RECOVERY;
use super::clients::{Image, ImageClient};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Push,
    Pull,
}

#[derive(Debug)]
struct Operation {
    kind: Kind,
    tag: &'static str,
    began: u64,
    ended: u64,
    /// The version that was acknowledged or seen.
    outcome: Result<u64, String>,
}

#[derive(Default)]
pub(super) struct History {
    /// A logical clock. The time at which a push begins is its version.
    clock: AtomicU64,
    operations: Mutex<Vec<Operation>>,
}

impl History {
    fn record(
        &self,
        kind: Kind,
        tag: &'static str,
        act: impl FnOnce(u64) -> Result<u64, String>,
    ) -> Result<u64, String> {
        let tick = || self.clock.fetch_add(1, Ordering::SeqCst) + 1;
        let began = tick();
        let outcome = act(began);
        let operation = Operation { kind, tag, began, ended: tick(), outcome: outcome.clone() };
        self.operations.lock().unwrap().push(operation);
        outcome
    }

    /// Moves a tag to a new image.
    pub(super) fn push(&self, client: &impl ImageClient, tag: &'static str) -> Result<u64, String> {
        self.record(Kind::Push, tag, |version| client.push(tag, &Image::new(tag, version)).map(|()| version))
    }

    pub(super) fn pull(&self, client: &impl ImageClient, tag: &'static str) -> Result<u64, String> {
        self.record(Kind::Pull, tag, |_| client.pull(tag))
    }

    /// Pushes until one push is acknowledged.
    pub(super) fn insist(&self, client: &impl ImageClient, tag: &'static str) {
        wait::until("a push", RECOVERY, || self.push(client, tag).inspect_err(|error| println!("{error}")).ok());
    }

    /// Pulls at each node, and panics if one fails.
    #[track_caller]
    pub(super) fn pull_everywhere(&self, site: &Cluster, tag: &'static str) {
        for node in &site.nodes {
            self.pull(&node.web(), tag).unwrap();
        }
    }

    /// The numbers of operations that succeeded and that failed.
    pub(super) fn count(&self, kind: Kind, tag: &str) -> [usize; 2] {
        let all = self.operations.lock().unwrap();
        [true, false]
            .map(|is_ok| all.iter().filter(|it| (it.kind, it.tag, it.outcome.is_ok()) == (kind, tag, is_ok)).count())
    }

    /// Describes the first pull that gave an older version after a newer one.
    pub(super) fn stale_pull(&self) -> Option<String> {
        let all = self.operations.lock().unwrap();
        let done = || all.iter().filter(|it| it.outcome.is_ok());
        done().filter(|it| it.kind == Kind::Pull).find_map(|pull| {
            let newer = done().find(|it| it.ended < pull.began && it.tag == pull.tag && it.outcome > pull.outcome)?;
            Some(format!("stale: {pull:?} after {newer:?}"))
        })
    }

    /// Describes the first part of a known version that a node has lost. Waits for a node that is unavailable.
    pub(super) fn loss_at(&self, node: &Web) -> Option<String> {
        let known: BTreeSet<_> = self
            .operations
            .lock()
            .unwrap()
            .iter()
            .filter_map(|it| Some((it.tag, *it.outcome.as_ref().ok()?)))
            .collect();
        known.into_iter().filter(|(_, version)| *version > 0).find_map(|(tag, version)| {
            Image::new(tag, version).parts().into_iter().find_map(|(path, bytes)| {
                let answer =
                    wait::until(&path, RECOVERY, || Some(node.get(&path)).filter(|answer| answer.status != 503));
                (answer.body != bytes).then(|| format!("lost: version {version} of {tag}: {} to {path}", answer.status))
            })
        })
    }

    /// Panics unless both rules hold at every node.
    #[track_caller]
    pub(super) fn check(&self, site: &Cluster) {
        let tags: BTreeSet<_> = self.operations.lock().unwrap().iter().map(|it| it.tag).collect();
        assert_eq!(site.nodes.iter().find_map(|node| self.loss_at(&node.web())), None);
        for tag in tags {
            self.pull_everywhere(site, tag);
            println!(
                "{tag}, done and failed: pushes {:?}, pulls {:?}",
                self.count(Kind::Push, tag),
                self.count(Kind::Pull, tag)
            );
        }
        assert_eq!(self.stale_pull(), None);
    }
}

#[test]
fn a_pull_is_stale_only_after_a_newer_version_was_known() {
    for (kind, tag, ended, outcome, is_stale) in [
        (Kind::Push, "a", 4, Ok(2), true),
        (Kind::Pull, "a", 4, Ok(2), true),
        (Kind::Push, "a", 4, Ok(1), false),
        (Kind::Push, "a", 6, Ok(2), false),
        (Kind::Push, "b", 4, Ok(2), false),
        (Kind::Push, "a", 4, Err("503".to_owned()), false),
    ] {
        let pull = Operation { kind: Kind::Pull, tag: "a", began: 5, ended: 7, outcome: Ok(1) };
        let operations = Mutex::new(vec![Operation { kind, tag, began: 2, ended, outcome }, pull]);
        let history = History { operations, ..History::default() };
        assert_eq!(history.stale_pull().is_some(), is_stale, "{:?}", history.operations);
    }
}
