//! Runs independent requests side by side, so that their round trips overlap. Commands block, so each takes a thread.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

/// The number of requests in flight. A site forwards as many for one account.
pub(crate) const CONCURRENCY: usize = 16;

/// The number of requests in flight that may wait for all sites. A node runs as many for one account.
pub(crate) const ALL_SITES_CONCURRENCY: usize = 4;

/// The stack of a main thread, for which the commands are written.
const STACK_BYTES: usize = 8 << 20;

/// Calls `work` for each item, at most `concurrency` at a time. The results are in the order of the items.
pub(crate) fn map<'a, T: Sync, R: Send>(
    items: &'a [T],
    concurrency: usize,
    work: impl Fn(&'a T) -> R + Sync,
) -> Vec<R> {
    map_until(items, concurrency, |_| false, work)
}

/// As [`map`], but begins no further item once a result `stops`. Items begin in order, so all before that one finish.
pub(crate) fn map_until<'a, T: Sync, R: Send>(
    items: &'a [T],
    concurrency: usize,
    stops: fn(&R) -> bool,
    work: impl Fn(&'a T) -> R + Sync,
) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let has_stopped = AtomicBool::new(false);
    let worker = || {
        let mut results = Vec::new();
        while !has_stopped.load(Ordering::SeqCst) {
            let index = next.fetch_add(1, Ordering::SeqCst);
            let Some(item) = items.get(index) else { break };
            let result = work(item);
            has_stopped.fetch_or(stops(&result), Ordering::SeqCst);
            results.push((index, result));
        }
        results
    };
    let mut results = thread::scope(|scope| {
        // The calling thread works too, so the work is done even if the system grants no further thread.
        let spawn = |_| thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, worker).ok();
        let threads: Vec<_> = (1..concurrency.min(items.len())).map_while(spawn).collect();
        let mut results = worker();
        for thread in threads {
            results.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        results
    });
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn items_overlap_up_to_the_limit_and_keep_their_order() {
        let items = Vec::from_iter(0..12);
        let all_running = Barrier::new(4);
        let running = AtomicUsize::new(0);
        let results = map(&items, 4, |item| {
            assert!(running.fetch_add(1, Ordering::SeqCst) < 4);
            all_running.wait();
            running.fetch_sub(1, Ordering::SeqCst);
            *item
        });
        assert_eq!(results, items);
    }

    #[test]
    fn stop_leaves_no_gap_before_its_item() {
        let items = Vec::from_iter(0..100);
        assert_eq!(map_until(&items, 1, |item| *item == 5, |item| *item), items[..6]);
        let results = map_until(&items, 4, |item| *item >= 5, |item| *item);
        assert!((6..10).contains(&results.len()) && items.starts_with(&results), "{results:?}");
    }
}
