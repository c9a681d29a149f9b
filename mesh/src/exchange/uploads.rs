//! The upload of this site as a whole: drives [`UploadSlots`] with the bytes that its links have delivered.

use std::sync::{Mutex, MutexGuard, PoisonError};

use protocol::transfer::{Admission, Referral, SlotRequest, UploadSlots};

use crate::link::{Link, WeakLink};

/// The upload slots shared by all links.
pub(super) struct Uploads(Mutex<State>);

struct State {
    slots: UploadSlots,
    /// The open links that have carried blobs, each with its count of delivered bytes at the last reading.
    links: Vec<(WeakLink, u64)>,
    delivered: u64,
}

impl Uploads {
    pub(super) fn new(seed: [u8; 32]) -> Self {
        Self(Mutex::new(State { slots: UploadSlots::new(seed), links: Vec::new(), delivered: 0 }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`UploadSlots::upload`].
    pub(super) fn rate(&self) -> u64 {
        self.state().slots.upload()
    }

    /// Waits while a request is held; `None`: it is served. See [`UploadSlots::admit`].
    pub(super) async fn admit(&self, link: &Link, request: &SlotRequest) -> Option<Referral> {
        loop {
            match self.decide(link, request) {
                Admission::Serve => return None,
                Admission::Hold(time) => link.clock().sleep(time).await,
                Admission::Refer(referral) => return Some(referral),
            }
        }
    }

    fn decide(&self, link: &Link, request: &SlotRequest) -> Admission {
        let State { slots, links, delivered } = &mut *self.state();
        if !links.iter().any(|(known, _)| known.is(link)) {
            links.retain(|(known, _)| known.is_open());
            links.push((link.loose(), link.delivered()));
        }
        let before = *delivered;
        let admission = slots.admit(request, link.clock().monotonic(), || {
            let mut most = 0;
            for (link, before) in links.iter_mut().filter_map(|(link, before)| Some((link.open_link()?, before))) {
                let now = link.delivered();
                let bytes = now.saturating_sub(std::mem::replace(before, now));
                (*delivered, most) = (*delivered + bytes, most.max(bytes));
            }
            (*delivered, most)
        });
        if *delivered > before {
            let (slots, capacity) = slots.estimate();
            tracing::debug!(bytes = *delivered - before, capacity, slots, "upload measured");
        }
        admission
    }
}

impl std::fmt::Debug for Uploads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Uploads")
    }
}
