//! The file with the last trusted time, from which a machine without a clock battery starts.

use base::os::SavedTime;
use protocol::{Timestamp, canonical};

use super::*;

/// The most time that a power cut loses. A running node writes no more often, to spare its flash.
const SAVE_EVERY: Duration = Duration::from_secs(2 * 3600);

fn is_outdated(written: Option<Timestamp>, trusted: Timestamp) -> bool {
    written.is_none_or(|at| !(at..at.plus(SAVE_EVERY)).contains(&trusted))
}

pub(super) struct TimeFile {
    pub(super) clock: Arc<CorrectedClock>,
    file: StateFile,
    written: Mutex<Option<Timestamp>>,
}

impl TimeFile {
    /// Makes the node's clock, from the machine's and the file.
    pub(super) fn open(config: &Config, env: &Environment) -> Arc<Self> {
        let file = StateFile::at(Arc::clone(&env.fs), &config.storage.data, storage::layout::CLOCK);
        let saved = file.read().ok().flatten().and_then(|bytes| canonical::decode(&bytes).ok());
        let saved = saved.map(|(trusted, seconds)| SavedTime { trusted, probation: Duration::from_secs(seconds) });
        let clock = Arc::new(CorrectedClock::new(Arc::clone(&env.clock)));
        clock.resume(saved);
        clock.tick();
        Arc::new(Self { clock, file, written: Mutex::new(saved.map(|saved| saved.trusted)) })
    }

    /// Advances the trusted time, and returns whether it has to be written.
    pub(super) fn advance(&self) -> bool {
        self.clock.tick().is_some_and(|saved| is_outdated(*self.written.lock(), saved.trusted))
    }

    /// Advances the trusted time, and writes it if that is due. Blocks on the disk.
    pub(super) fn save(&self, is_last: bool) {
        let Some(SavedTime { trusted, probation }) = self.clock.tick() else { return };
        let mut written = self.written.lock();
        let is_due = is_last || is_outdated(*written, trusted);
        if is_due && self.file.write(&canonical::encode(&(trusted, probation.as_secs()))).is_ok() {
            *written = Some(trusted);
        }
    }
}
