//! Copies of images across the mesh: counting them, and keeping the last one when a site goes.
//!
//! Copies are counted for each manifest and blob, so platforms and signatures may be at different sites. Only a site's
//! answer counts as a copy; hints decide who is asked first.
//!
//! - `survey`: walks the images, and asks sites for their parts;
//! - `count`: the background count for `status`, `doctor`, the list of problems and the metrics;
//! - `sole_holders`: the part of that which tells what the loss of a site or a region would cost;
//! - `second_copies`: authorities fetch the images that have only one;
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
pub(crate) mod second_copies;
mod sole_holders;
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
    second: second_copies::SecondCopies,
    /// The uploads for second copies that this site has agreed to lately: their monotonic times and bytes.
    granted_uploads: Mutex<Vec<(Duration, u64)>>,
    receiving: Semaphore,
    /// The same for paced copies and for readings, which must not hold up the others.
    receiving_slowly: Semaphore,
    /// Held from the check of a site until its removal, so that two removals do not rely on each other's copies.
    removal: tokio::sync::Mutex<()>,
    /// The departing site whose images other sites have last read, and the monotonic time of that.
    last_reading: Mutex<Option<(NodeKey, Duration)>>,
}

impl CopiesState {
    pub(super) fn new(config: &base::config::Config) -> Self {
        Self {
            second: second_copies::SecondCopies::new(config.storage.second_copy),
            granted_uploads: Mutex::default(),
            counts: Mutex::default(),
            metered_answers: Mutex::default(),
            receiving: Semaphore::new(RECEIVING),
            receiving_slowly: Semaphore::new(RECEIVING),
            removal: tokio::sync::Mutex::default(),
            last_reading: Mutex::default(),
        }
    }
}
