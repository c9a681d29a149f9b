//! A site of several nodes under faults. Clients record a history, and one checker judges it.

mod clients;
mod collection;
mod cuts;
mod faults;
mod fence;
mod history;
mod kills;
mod ownership;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The timeout for a site to recover on a busy machine.
const RECOVERY: Duration = Duration::from_secs(120);

/// The pause between two steps of a client in the background.
const PACE: Duration = Duration::from_millis(100);

type Step<'a> = Box<dyn FnMut() + Send + 'a>;

/// Runs `story` while each step is repeated on a thread of its own.
fn beside<T>(steps: Vec<Step<'_>>, story: impl FnOnce() -> T) -> T {
    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for mut step in steps {
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    step();
                    std::thread::sleep(PACE);
                }
            });
        }
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(story));
        is_over.store(true, Ordering::Relaxed);
        outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
