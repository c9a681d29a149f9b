//! A reader that follows a download at its own pace. State: a position in the file, and a view of the download's
//! progress.

use std::sync::Arc;

use protocol::io::File;
use protocol::tree::GROUP;
use storage::blobs::OpenBlob;

use crate::download::State;
use crate::{ContentSource, Download, FetchError, Transfers};

/// A reader of a blob that is being downloaded. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DownloadReader {
    download: Download,
    /// The sources of this reader, for ranges that it wants ahead of the download.
    sources: Option<(Transfers, Vec<Arc<dyn ContentSource>>)>,
    size: u64,
    /// The file its bytes are in, once there is one.
    file: Option<Arc<dyn File>>,
}

impl DownloadReader {
    /// Waits until the length is known and there is a file to read.
    pub(super) async fn begin(mut download: Download) -> Result<Self, FetchError> {
        loop {
            let blob = {
                let state = download.state.borrow_and_update();
                if let State::Failed(why) = &*state {
                    return Err(why.clone());
                }
                state.blob().cloned()
            };
            if let Some(blob) = blob {
                return Ok(Self { file: Some(blob.file), ..Self::early(download, blob.size) });
            }
            download.state.changed().await.map_err(|_| gone())?;
        }
    }

    /// Creates a reader before the first byte arrives, for a blob of known length.
    pub(super) const fn early(download: Download, size: u64) -> Self {
        Self { download, sources: None, size, file: None }
    }

    pub(super) fn with_sources(self, fetch: &Transfers, sources: Vec<Arc<dyn ContentSource>>) -> Self {
        Self { sources: Some((fetch.clone(), sources)), ..self }
    }

    pub(super) const fn sources(&self) -> Option<&(Transfers, Vec<Arc<dyn ContentSource>>)> {
        self.sources.as_ref()
    }

    /// The download that it follows.
    #[must_use]
    pub const fn download(&self) -> &Download {
        &self.download
    }

    /// The bytes that are in the file.
    pub(super) fn written(&self) -> u64 {
        match &*self.download.state.borrow() {
            State::Waiting | State::Failed(_) => 0,
            State::Coming { to, .. } => *to,
            State::Verified(_) | State::Here(_) | State::Unkept(..) => self.size,
        }
    }

    /// Its length in bytes.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// The blob's file, valid up to the offset that [`DownloadReader::beyond`] returned.
    #[must_use]
    pub const fn file(&self) -> Option<&Arc<dyn File>> {
        self.file.as_ref()
    }

    /// Waits until more than the first `at` bytes may be read, and returns how many. The last group is held back until
    /// the digest is verified, so no client ever gets all of a blob that does not match its digest.
    ///
    /// # Errors
    /// [`FetchError`]: no more data will arrive.
    pub async fn beyond(&mut self, at: u64) -> Result<u64, FetchError> {
        let size = self.size;
        loop {
            let to = {
                let state = self.download.state.borrow_and_update();
                if self.file.is_none() {
                    self.file = state.blob().map(|blob| Arc::clone(&blob.file));
                }
                match &*state {
                    State::Waiting => 0,
                    State::Coming { to, .. } => (*to).min(size.saturating_sub(GROUP as u64)),
                    State::Verified(_) | State::Here(_) | State::Unkept(..) => size,
                    State::Failed(why) => return Err(why.clone()),
                }
            };
            if to > at || to == size {
                return Ok(to);
            }
            self.download.state.changed().await.map_err(|_| gone())?;
        }
    }

    /// Waits until the blob is complete, verified and durable.
    pub async fn whole(mut self) -> Result<OpenBlob, FetchError> {
        let size = self.size;
        // An empty blob has no data to wait for, only the end of the download.
        loop {
            match &*self.download.state.borrow_and_update() {
                State::Here(blob) => return Ok(OpenBlob { file: Arc::clone(&blob.file), size }),
                State::Failed(why) | State::Unkept(_, why) => return Err(why.clone()),
                State::Waiting | State::Coming { .. } | State::Verified(_) => {}
            }
            self.download.state.changed().await.map_err(|_| gone())?;
        }
    }
}

fn gone() -> FetchError {
    FetchError::Unreachable("this node is stopping".into())
}
