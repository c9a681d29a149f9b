//! The `Warning` headers of a node's responses, which report what a successful request left undone.

use std::sync::Arc;

use base::cost::Mutex;
use http::HeaderMap;
use http::header::WARNING;

/// The most warnings that one command shows.
const SHOWN: usize = 20;

/// The warnings of one command, each once. All clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeWarnings(Arc<Mutex<Vec<String>>>);

impl NodeWarnings {
    /// Adds the warnings of a response.
    pub(super) fn add(&self, headers: &HeaderMap) {
        let mut all = self.0.lock();
        let values = headers.get_all(WARNING).iter();
        for text in values.filter_map(|value| value.to_str().ok()?.strip_prefix("299 - \"")?.strip_suffix('"')) {
            if all.len() < SHOWN && !all.iter().any(|known| known == text) {
                all.push(text.to_owned());
            }
        }
    }

    /// Removes and returns them.
    pub(super) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock())
    }
}
