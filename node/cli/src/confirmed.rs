//! Questions that follow a preview. The request sends the preview's fingerprint back, so the node does only what was
//! confirmed.

use api_types::fingerprint::Fingerprint;

use crate::Session;
use crate::failure::{Code, Failure};

/// The most times that a command asks.
const MAX_QUESTIONS: usize = 5;

impl Session<'_> {
    /// The fingerprint to send with a request. With `--yes` nobody has seen the preview, so there is none.
    pub(crate) fn confirmed(&self, shown: Option<&Fingerprint>) -> Option<Fingerprint> {
        shown.filter(|_| !self.global.yes).cloned()
    }

    /// Runs a preview, its question and the request, and begins again if the outcome has changed in between.
    pub(crate) fn until_confirmed<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        for _ in 1..MAX_QUESTIONS {
            match attempt(self) {
                Err(failure) if failure.code == Code::PreviewChanged => self.terminal.warn(&failure.cause),
                outcome => return outcome,
            }
        }
        attempt(self)
    }
}
