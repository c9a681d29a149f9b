//! Presents a download from the site's bucket as any other download, so that its readers need no second way to follow.

use std::sync::Arc;

use protocol::{Digest, RepositoryName};
use storage::store::{ObjectDownload, ObjectProgress};
use tokio::sync::watch;

use crate::download::State;
use crate::{Download, DownloadReader, FetchBasis, FetchError, Transfers, WantedContent};

impl From<ObjectProgress> for State {
    fn from(progress: ObjectProgress) -> Self {
        match progress {
            ObjectProgress::Waiting => Self::Waiting,
            ObjectProgress::Arriving(blob, to) => Self::Coming { blob, to },
            // The durable copy is the one in the bucket.
            ObjectProgress::Verified(blob) | ObjectProgress::Stored(blob) => Self::Here(blob),
            ObjectProgress::Lost => Self::Failed(FetchError::Wrong("its object in the bucket is damaged".into())),
            ObjectProgress::Failed(cause) => Self::Failed(FetchError::Unreachable(cause)),
        }
    }
}

impl Transfers {
    /// Returns a reader of a blob that is arriving from the bucket.
    #[must_use]
    pub fn follow_object(
        &self,
        repository: RepositoryName,
        (digest, size): (Digest, u64),
        ObjectDownload(mut progress): ObjectDownload,
    ) -> DownloadReader {
        let (tell, state) = watch::channel(State::Waiting);
        self.0.parts.scope.spawn("reader of an object", async move {
            loop {
                tell.send_replace(progress.borrow_and_update().clone().into());
                tokio::select! {
                    changed = progress.changed() => if changed.is_err() { return },
                    () = tell.closed() => return,
                }
            }
        });
        let basis = FetchBasis::Upstream("bucket".into());
        let wanted =
            WantedContent { repository, project: None, digest, size: Some(size), root: None, image: None, basis };
        DownloadReader::early(Download { state, wanted: Arc::new(wanted), sharing: Arc::default() }, size)
    }
}
