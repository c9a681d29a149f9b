//! Reading along: one who follows a download at its own pace. Owns a place in the file and a view of how far that goes.

use std::sync::Arc;

use protocol::seam::File;
use protocol::tree::GROUP;

use super::download::State;
use super::{ContentSource, Download, Fetch, FetchError};
use storage::blobs::OpenBlob;

/// A blob while it comes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DownloadReader {
    download: Download,
    /// The sources of this reader, for ranges that it wants ahead of the download.
    sources: Option<(Fetch, Vec<Arc<dyn ContentSource>>)>,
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

    /// One that begins before the first byte, of a blob whose length is known.
    pub(super) const fn early(download: Download, size: u64) -> Self {
        Self { download, sources: None, size, file: None }
    }

    pub(super) fn with_sources(self, fetch: &Fetch, sources: Vec<Arc<dyn ContentSource>>) -> Self {
        Self { sources: Some((fetch.clone(), sources)), ..self }
    }

    pub(super) const fn sources(&self) -> Option<&(Fetch, Vec<Arc<dyn ContentSource>>)> {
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

    /// The file its bytes are in, up to where [`DownloadReader::beyond`] said.
    #[must_use]
    pub const fn file(&self) -> Option<&Arc<dyn File>> {
        self.file.as_ref()
    }

    /// Waits until more than the first `at` bytes may be read, and says how many. The last group is held back until the
    /// digest is verified, so nobody ever has the whole of a blob that is not what its name says.
    ///
    /// # Errors
    /// [`FetchError`]: no more will come.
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

    /// Waits until all of it is here, verified and durable.
    pub async fn whole(mut self) -> Result<OpenBlob, FetchError> {
        let size = self.size;
        // Of an empty blob there is nothing to wait for but the end.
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
