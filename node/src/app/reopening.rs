//! Reopens a store that has failed: the node stops, and its process starts the program again. So no state of the failed
//! engine is left, and the usual start repairs what it finds.

use super::*;

/// The variable with the number of reopenings in a row.
const COUNT: &str = "PORTOLAN_REOPENED";
/// The interval between checks, and the pause before the first reopening. It doubles with each further one.
const PAUSE: Duration = Duration::from_secs(5);
const MAX_DOUBLINGS: u32 = 9;
/// A store that has worked for this long starts from the first pause again.
const STABLE: Duration = Duration::from_secs(3600);

/// The number of reopenings that led to this process.
pub(super) fn count() -> u32 {
    std::env::var(COUNT).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Returns when the store has failed and its disk takes writes. Until then the node serves what it can.
pub(super) async fn until_due(storage: &NodeStorage) -> u32 {
    let (Environment { fs, clock, .. }, data, health) =
        (&storage.env, &storage.config.storage.data, storage.store.health());
    let began = clock.monotonic();
    while health.read_only().is_none() {
        clock.sleep(PAUSE).await;
        // The engine would go on with its cache, and write to a file that no start finds.
        if matches!(fs.file_len(&data.join(METADATA)), Ok(None | Some(0))) {
            health.fail(format!("{METADATA} is missing or empty"));
        }
    }
    let count = if clock.monotonic() < began + STABLE { count().min(MAX_DOUBLINGS) } else { 0 };
    loop {
        clock.sleep(PAUSE * (1 << count)).await;
        let probe = StateFile::at(Arc::clone(fs), data, "lock.probe");
        if matches!(storage.scope.run_blocking("probe the disk", move || probe.write(&[])).await, Ok(Ok(()))) {
            tracing::warn!("the disk takes writes: reopening the store");
            return count + 1;
        }
    }
}

/// Replaces this process, or has the launcher do that. Returns only on failure.
pub(super) fn start_again(process: &dyn Process, count: u32) -> ServeError {
    if count == 0 && upgrade::launcher::is_launched() {
        std::process::exit(upgrade::launcher::RESTART);
    }
    ServeError::Process(process.start_again(COUNT, &count.to_string()))
}
