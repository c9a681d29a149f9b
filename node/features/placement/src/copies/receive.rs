//! The receiver's side of a hand-over: fetches every part of an image.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::backoff::Backoff;
use content::{FetchObstacle, ImageFetch, ImagePart, ImageParts, Purpose};
use model::ModelSnapshot;
use protocol::Digest;
use protocol::identity::NodeKey;
use site::hand_over::{HandOverOutcome, HandOverRequest};
use transfer::{DownloadPace, FetchError, SourceFuture};

use crate::Placement;

/// The time allowed for the records of a just-pushed image to arrive, and the first and longest interval between checks.
const RECORDS_ARRIVE: Duration = Duration::from_secs(10);
const LOOK: Backoff = Backoff::millis(2, 200);

/// Fetches at full speed, from the source first. Unlike a pull, it yields the link to waiting clients.
#[derive(Debug)]
struct HandOverPace {
    source: NodeKey,
    received: Arc<AtomicU64>,
}

impl DownloadPace for HandOverPace {
    fn rank(&self) -> (i32, u64) {
        (i32::MAX, u64::MAX)
    }

    fn allow(&self, range: std::ops::Range<u64>) -> SourceFuture<'_, u64> {
        Box::pin(std::future::ready(Ok(range.end - range.start)))
    }

    fn give_back(&self, _: u64) {}

    fn arrived(&self, _: &Digest, _: u64, bytes: u64) {
        self.received.fetch_add(bytes, Ordering::Relaxed);
    }

    fn halted(&self) -> Pin<Box<dyn Future<Output = String> + Send + '_>> {
        Box::pin(std::future::pending())
    }

    fn preferred(&self) -> Option<NodeKey> {
        Some(self.source)
    }
}

impl Placement {
    /// Completes an image here if the request names a source, and reports whether it is complete. `received` counts the
    /// bytes.
    pub(crate) async fn receive_image(&self, request: HandOverRequest, received: Arc<AtomicU64>) -> HandOverOutcome {
        let is_paced = |snapshot: &ModelSnapshot| {
            snapshot
                .project_of(&request.scope)
                .is_some_and(|it| it.settings.metadata.contains_key(projects::PACED_COPIES))
        };
        let is_paced = !request.records.is_empty() && self.model.read(is_paced);
        let turns =
            if is_paced || request.source.is_none() { &self.copies.receiving_slowly } else { &self.copies.receiving };
        let _turn = turns.acquire().await.map_err(|closed| closed.to_string())?;
        let mut parts = self.requested_parts(&request).await?;
        if request.records.is_empty() {
            // A departing site gives up its copy on this answer. A damaged blob is set aside, and then counts as missing.
            for blob in parts.parts.iter().filter(|part| part.is_here && !part.is_manifest) {
                if !self.is_sound(blob.digest).await && request.source.is_none() {
                    return Err(format!("its copy of {} is damaged", blob.digest));
                }
                received.fetch_add(blob.size, Ordering::Relaxed);
            }
        }
        if let Some(source) = request.source {
            let (end, mut pause) = (self.clock.monotonic() + RECORDS_ARRIVE, LOOK.first);
            while (parts.parts.is_empty() || parts.missing().any(ImagePart::is_unrecorded))
                && self.clock.monotonic() < end
            {
                self.clock.sleep(pause).await;
                pause = LOOK.after(pause);
                parts = self.requested_parts(&request).await?;
            }

            if parts.missing().next().is_some() && is_paced {
                self.fetch_within_limits(
                    (&request.repository, request.image),
                    (&BTreeSet::new(), Purpose::Push),
                    &received,
                    false,
                )
                .await?;
                parts = self.requested_parts(&request).await?;
            } else if !parts.parts.is_empty() {
                let (pace, all) = (Arc::new(HandOverPace { source, received }), BTreeSet::new());
                let purpose = if request.records.is_empty() { Purpose::Copy } else { Purpose::Push };
                let fetch = ImageFetch {
                    purpose,
                    pace: Some(pace),
                    ..ImageFetch::of(&request.repository, request.image, &all)
                };
                match self.content.complete_image(fetch).await.map_err(|error| error.to_string())?.obstacle {
                    None | Some(FetchObstacle::Sites(FetchError::Absent | FetchError::Unreachable(_))) => {}
                    Some(FetchObstacle::DiskFull) => return Err("it has too little disk space".into()),
                    Some(obstacle) => return Err(obstacle.to_string()),
                }
                parts = self.requested_parts(&request).await?;
            }
        }
        match (parts.is_whole(), parts.missing().count()) {
            (true, _) => Ok(()),
            (false, 0) => Err("it has not received the push".into()),
            (false, missing) => Err(format!("it found no source for {missing} of {} parts", parts.parts.len())),
        }
    }

    /// The parts of the image, if this site may keep it. Empty while its project or its records are unknown here.
    async fn requested_parts(&self, request: &HandOverRequest) -> Result<ImageParts, String> {
        let name = &request.repository;
        if self.site.is_leaving() {
            return Err("it is leaving the mesh".into());
        } else if self.model.read(|snapshot| Some(snapshot.project(&name.project())?.scope)) != Some(request.scope) {
            return Ok(ImageParts::default());
        }
        self.projects.check_region(name).map_err(|refusal| refusal.to_string())?;
        let held = self.store.meta().held_records(request.records.clone()).map_err(|error| error.to_string())?;
        // The answer must not tell whether this site has a record of another project.
        let held = held.iter().filter(|held| held.record.scope() == request.scope).count();
        let parts = if request.records.is_empty() {
            self.content.copied_parts(name, request.image).await
        } else if held == request.records.len() {
            self.content.pushed_parts(name, request.image).await
        } else {
            Ok(ImageParts::default())
        };
        parts.map_err(|error| error.to_string())
    }
}
