//! Client for object storage: S3, Google Cloud Storage and Azure.
//!
//! `object_store` speaks the clouds' APIs, over the node's own connections. Every wait has a timeout, all uploads share one
//! memory budget, and no error holds a credential. State: idle connections and the bucket's health, in memory.

mod clouds;
mod error;
mod health;
mod read;
mod retry;
#[cfg(test)]
mod tests;
mod transport;
mod upload;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::egress::OutboundProxy;
use base::workers::TaskScope;
use bytes::Bytes;
use futures::{StreamExt, stream};
use object_store::ObjectStoreExt;
use object_store::path::Path;
use protocol::io::Clock;
use tokio::sync::Semaphore;

use clouds::{Backend, Variables};
use health::{Access, Health};

pub use base::config::BucketUrl;
pub use error::BucketError;
pub use health::BucketStatus;
pub use read::{ObjectInfo, ObjectList, ObjectReader};
pub use upload::PartUpload;

/// The name and the content of the object that [`Bucket::probe`] writes.
const PROBE: &str = "probe";

/// The most objects that S3 deletes in one request.
const DELETE_BATCH: usize = 1000;

/// The environment of a bucket client.
#[derive(Clone, Debug)]
pub struct BucketIo {
    /// The clock for the times in [`BucketStatus`].
    pub clock: Arc<dyn Clock>,
    /// The HTTP proxy. Private addresses are reached without it.
    pub proxy: Option<OutboundProxy>,
    /// The scope in which files are read.
    pub scope: TaskScope,
}

/// The objects below one prefix of a bucket. Clones share connections, memory budget and health.
#[derive(Clone)]
pub struct Bucket(Arc<Inner>);

struct Inner {
    url: BucketUrl,
    backend: Backend,
    health: Arc<Health>,
    /// The bytes that uploads may still read into memory.
    budget: Semaphore,
    probe_day: AtomicU64,
    scope: TaskScope,
}

impl Bucket {
    /// Creates a client with the endpoint and credentials in this process's variables. It does not connect yet.
    ///
    /// # Errors
    /// [`BucketError::Invalid`] if the variables can't be used.
    pub fn open(url: &BucketUrl, io: BucketIo) -> Result<Self, BucketError> {
        let variables =
            std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let variables = &Variables::of(url.cloud, variables)?;
        let health = Arc::new(Health::new(io.clock));
        let transport = transport::Transport::new(variables.roots()?, io.proxy, Arc::clone(&health));
        let transport = retry::Retrying { transport, clock: Arc::clone(&health.clock) };
        Ok(Self::new(url.clone(), Backend::open(url, variables, transport)?, health, io.scope))
    }

    fn new(url: BucketUrl, backend: Backend, health: Arc<Health>, scope: TaskScope) -> Self {
        Self(Arc::new(Inner {
            url,
            backend,
            health,
            budget: Semaphore::new(upload::BUDGET as usize),
            probe_day: 0.into(),
            scope,
        }))
    }

    /// Creates an empty bucket in memory. It can't sign URLs.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn in_memory(clock: Arc<dyn Clock>) -> Self {
        let url = BucketUrl { cloud: base::config::Cloud::S3, name: "memory".into(), prefix: String::new() };
        let store = Arc::new(object_store::memory::InMemory::new());
        let backend = Backend { objects: Arc::clone(&store) as _, parts: store, signer: None, plain_http: false };
        Self::new(url, backend, Arc::new(Health::new(clock)), TaskScope::new())
    }

    /// Makes all operations fail, or work again.
    #[cfg(any(test, feature = "testing"))]
    pub fn set_away(&self, away: bool) {
        self.0.health.is_away.store(away, Ordering::Relaxed);
    }

    /// The bucket and prefix.
    #[must_use]
    pub fn url(&self) -> &BucketUrl {
        &self.0.url
    }

    /// The health and the traffic since the start.
    #[must_use]
    pub fn status(&self) -> BucketStatus {
        BucketStatus { plain_http: self.0.backend.plain_http, ..self.0.health.status() }
    }

    /// Sets or clears a problem with the bucket's content. The status shows it as a failure even while requests succeed.
    pub fn set_problem(&self, cause: Option<String>) {
        self.0.health.set_problem(cause);
    }

    /// Writes and reads a small object, so that the status is current.
    pub async fn probe(&self) -> Result<(), BucketError> {
        // A name for each day, since some servers limit the versions of one object.
        let (day, name) = (self.0.health.clock.now().as_secs() / 86_400, |day| format!("{PROBE}-{day}"));
        self.put(&name(day), Bytes::from_static(PROBE.as_bytes())).await?;
        self.get(&name(day), PROBE.len() as u64).await?;
        let before = self.0.probe_day.swap(day, Ordering::Relaxed);
        if (1..day).contains(&before) {
            drop(self.0.backend.objects.delete(&Path::from(name(before))).await);
        }
        Ok(())
    }

    /// Deletes objects in batches. An absent object is no error.
    pub async fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        for batch in names.chunks(DELETE_BATCH) {
            let paths: Vec<_> = batch.iter().map(|name| Ok(Path::from(name.as_str()))).collect();
            let mut outcomes = self.0.backend.objects.delete_stream(stream::iter(paths).boxed());
            loop {
                match self.0.health.watch(Access::Write, async { outcomes.next().await.transpose() }).await {
                    Ok(None) => break,
                    Ok(Some(_)) | Err(BucketError::NotFound(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// Returns a URL at which anybody can read an object for a time. Never log it.
    pub async fn signed_url(&self, name: &str, valid: Duration) -> Result<String, BucketError> {
        let signer = self.0.backend.signer.as_ref().ok_or_else(|| BucketError::Invalid("it signs no URLs".into()))?;
        Ok(signer.signed_url(http::Method::GET, &Path::from(name), valid).await?.into())
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({})", self.0.url)
    }
}
