//! Copies of images across the mesh: counting them, and keeping the last one when a site goes.
//!
//! Copies are counted for each manifest and blob, so platforms and signatures may be at different sites. Only a site's
//! answer counts as a copy; hints decide who is asked first.
//!
//! - `survey`: walks the images, and asks sites for their parts;
//! - `count`: the background count for `status`, `doctor`, the list of problems and the metrics;
//! - `departure`: the last copies of a site, and the refusal to let it go; `dependents`: what else needs it;
//! - `hand_over`: the job that moves them to other sites;
//! - `receive`: the receiver's side of that, and of a push that waits for copies.
//!
//! State: [`CopiesState`].

mod count;
mod departure;
mod dependents;
pub(crate) mod hand_over;
mod metered_answers;
mod receive;
mod survey;

use std::time::Duration;

use api_types::copies::CopyCounts;
use base::cost::Mutex;
use protocol::identity::NodeKey;
use tokio::sync::Semaphore;

/// Images that this site receives at the same time.
const RECEIVING: usize = 4;

/// The last count, and the limits on concurrent work.
#[derive(Debug)]
pub(super) struct CopiesState {
    counts: Mutex<Option<CopyCounts>>,
    metered_answers: Mutex<metered_answers::MeteredAnswers>,
    receiving: Semaphore,
    /// The same for paced copies and for readings, which must not hold up the others.
    receiving_slowly: Semaphore,
    /// Held from the check of a site until its removal, so that two removals do not rely on each other's copies.
    removal: tokio::sync::Mutex<()>,
    /// The departing site whose images other sites have last read, and the monotonic time of that.
    last_reading: Mutex<Option<(NodeKey, Duration)>>,
}

impl Default for CopiesState {
    fn default() -> Self {
        Self {
            counts: Mutex::default(),
            metered_answers: Mutex::default(),
            receiving: Semaphore::new(RECEIVING),
            receiving_slowly: Semaphore::new(RECEIVING),
            removal: tokio::sync::Mutex::default(),
            last_reading: Mutex::default(),
        }
    }
}
