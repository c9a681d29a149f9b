//! The source of an import: a registry or an image layout. A registry is untrusted: manifests are verified against
//! their digest here, and blobs by the receiving node.

use base::backoff::Backoff;
use bytes::{Buf, Bytes};
use client::{ManifestAnswer, RemoteName, UpstreamBlobStream, UpstreamClient, UpstreamError, UpstreamViolation};
use protocol::io::Clock;
use protocol::{Digest, MediaType, Reference, Tag};

use super::layout::{Layout, Reading};
use super::tally::Trouble;
use super::target::AGAIN;
use crate::connection::speaks_no_tls;
use crate::failure::{Code, Failure, chain};
use crate::format::period;

/// The number of attempts after transient errors, in addition to the upstream client's own retries.
const TRIES: u32 = 5;
/// Its maximum is the longest delay that a user can be expected to wait for.
const BACKOFF: Backoff = Backoff::seconds(1, 180);

/// A source of content.
#[derive(Debug)]
pub(super) enum Source<'a> {
    /// A registry.
    Registry(Registry<'a>),
    /// An image layout.
    Layout(&'a Layout),
}

/// A registry, with the clock for retry delays.
#[derive(Clone, Copy, Debug)]
pub(super) struct Registry<'a> {
    pub(super) upstream: &'a UpstreamClient,
    pub(super) clock: &'a dyn Clock,
}

/// A manifest's exact bytes and media type.
pub(super) type Found = (Bytes, MediaType);

impl<'a> Registry<'a> {
    /// Checks that the registry answers and accepts this process's credentials.
    pub(super) async fn greet(self) -> Result<(), Failure> {
        let Err(error) = self.upstream.ping().await else { return Ok(()) };
        Err(match self.evaluate(&error).await {
            Trouble::All(failure) => failure,
            Trouble::One(cause) | Trouble::Damaged(cause) => {
                Failure::new(Code::Denied, cause).next("--login NAME --secret-file FILE")
            }
        })
    }

    /// Retries a request until it succeeds or fails permanently.
    pub(super) async fn patiently<T, F: Future<Output = Result<T, UpstreamError>>>(
        self,
        mut ask: impl FnMut(&'a UpstreamClient) -> F,
    ) -> Result<T, Trouble> {
        let mut tries = 1;
        loop {
            match ask(self.upstream).await {
                Ok(answer) => return Ok(answer),
                Err(error) => self.pause(&error, tries).await?,
            }
            tries += 1;
        }
    }

    /// Waits before a retry, or fails if there should be none.
    async fn pause(self, error: &UpstreamError, tries: u32) -> Result<(), Trouble> {
        let pause = error.retry_after().unwrap_or(BACKOFF.delay(tries));
        if !error.is_passing() || tries >= TRIES || pause > BACKOFF.max {
            return Err(self.evaluate(error).await);
        }
        self.clock.sleep(pause).await;
        Ok(())
    }

    /// Classifies an error as fatal or as affecting one item.
    async fn evaluate(self, error: &UpstreamError) -> Trouble {
        let cause = chain(error);
        let end = |code, next: String| Trouble::All(Failure::new(code, cause.clone()).next(next));
        match error {
            UpstreamError::Hostile {
                fault: UpstreamViolation::Digest { .. } | UpstreamViolation::Length { .. },
                ..
            } => Trouble::Damaged(cause),
            UpstreamError::Hostile { .. } | UpstreamError::Denied { .. } | UpstreamError::LayersBlocked { .. } => {
                Trouble::One(cause)
            }
            UpstreamError::Terms(_) => end(Code::Usage, "portolan import --help".into()),
            UpstreamError::Credentials { .. } | UpstreamError::LoginRejected { .. } => {
                end(Code::Unreadable, "--login NAME --secret-file FILE".into())
            }
            UpstreamError::Tls { host, source } if speaks_no_tls(source) => {
                let failure = Failure::new(Code::Tls, format!("{host} speaks no TLS"));
                Trouble::All(failure.next("the same command with http://HOST:PORT"))
            }
            UpstreamError::Tls { .. } => end(Code::Tls, "--certificates FILE with the CA certificate to trust".into()),
            UpstreamError::Limited { after, .. } => {
                let later = after.map_or_else(|| "later".into(), |after| format!("in {}", period(after)));
                end(Code::Unreachable, format!("{later}, {AGAIN}"))
            }
            UpstreamError::Unreachable { .. }
            | UpstreamError::Late { .. }
            | UpstreamError::Broken { .. }
            | UpstreamError::Failing { .. }
            | UpstreamError::Resting { .. } => {
                // Some registries fail on one damaged image but otherwise work.
                if self.upstream.ping().await.is_ok() {
                    Trouble::One(cause)
                } else {
                    end(Code::Unreachable, AGAIN.into())
                }
            }
        }
    }
}

impl Source<'_> {
    /// Resolves a tag to a digest.
    pub(super) async fn resolve(&self, from: &RemoteName, tag: &Tag) -> Result<Option<Digest>, Trouble> {
        match self {
            Self::Registry(registry) => {
                let tag = Reference::Tag(tag.clone());
                let described = registry.patiently(|upstream| upstream.head(from, &tag)).await?;
                Ok(described.map(|described| described.digest))
            }
            // Its index names digests.
            Self::Layout(_) => Ok(None),
        }
    }

    /// A manifest by its digest.
    pub(super) async fn manifest(&self, from: &RemoteName, digest: &Digest) -> Result<Option<Found>, Trouble> {
        match self {
            Self::Registry(registry) => {
                let named = Reference::Digest(*digest);
                let answer = registry.patiently(|upstream| upstream.manifest(from, &named, None)).await?;
                Ok(match answer {
                    ManifestAnswer::Here(here) => Some((here.bytes, here.media_type)),
                    ManifestAnswer::Absent | ManifestAnswer::NotModified => None,
                })
            }
            Self::Layout(layout) => layout.manifest(digest),
        }
    }

    /// Lists a manifest's referrers, such as signatures and SBOMs. A layout lists them beside the images instead.
    pub(super) async fn referrers(&self, from: &RemoteName, digest: &Digest) -> Result<Vec<Digest>, Trouble> {
        match self {
            Self::Registry(registry) => {
                let listed = registry.patiently(|upstream| upstream.referrers(from, digest, None)).await?;
                Ok(listed.into_iter().map(|one| one.digest).collect())
            }
            Self::Layout(_) => Ok(Vec::new()),
        }
    }

    /// Opens a blob for streaming. `size` is the length that the manifest declares.
    pub(super) async fn blob<'b>(
        &'b self,
        from: &'b RemoteName,
        digest: &'b Digest,
        size: u64,
    ) -> Result<Option<Blob<'b>>, Trouble> {
        match self {
            Self::Registry(registry) => {
                let incoming = registry.patiently(|upstream| upstream.blob(from, digest, Some(size), 0)).await?;
                Ok(incoming.map(|incoming| {
                    let coming = Coming { registry: *registry, from, digest, incoming, at: 0, rest: None };
                    Blob::Coming(Box::new(coming))
                }))
            }
            Self::Layout(layout) => Ok(layout.blob(digest)?.map(Blob::Lying)),
        }
    }
}

/// A blob being read.
pub(super) enum Blob<'a> {
    /// From a registry.
    Coming(Box<Coming<'a>>),
    /// From a file.
    Lying(Reading<'a>),
}

/// A resumable blob download from a registry.
pub(super) struct Coming<'a> {
    registry: Registry<'a>,
    from: &'a RemoteName,
    digest: &'a Digest,
    incoming: UpstreamBlobStream,
    at: u64,
    /// Data received beyond the point where the last connection broke.
    rest: Option<Bytes>,
}

impl Blob<'_> {
    /// Its length, as the source reports it.
    pub(super) const fn size(&self) -> u64 {
        match self {
            Self::Coming(coming) => coming.incoming.size(),
            Self::Lying(reading) => reading.size(),
        }
    }

    /// The next bytes; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Trouble> {
        match self {
            Self::Coming(coming) => coming.next().await,
            Self::Lying(reading) => reading.next(),
        }
    }
}

impl Coming<'_> {
    async fn next(&mut self) -> Result<Option<Bytes>, Trouble> {
        let mut tries = 1;
        loop {
            let next = match self.rest.take() {
                Some(rest) => Ok(Some(rest)),
                None => self.incoming.next().await,
            };
            let error = match next {
                Ok(bytes) => {
                    self.at += bytes.as_ref().map_or(0, |bytes| bytes.len() as u64);
                    return Ok(bytes);
                }
                Err(error) => error,
            };
            self.registry.pause(&error, tries).await?;
            tries += 1;
            self.go_on().await?;
        }
    }

    /// Requests the rest, or the whole blob again if the registry does not support ranges.
    async fn go_on(&mut self) -> Result<(), Trouble> {
        let (from, digest, at, size) = (self.from, self.digest, self.at, self.incoming.size());
        let again = self.registry.patiently(|upstream| upstream.blob(from, digest, Some(size), at)).await?;
        self.incoming =
            again.ok_or_else(|| Trouble::One(format!("the blob {digest} disappeared during the transfer")))?;
        let mut known = at.saturating_sub(self.incoming.offset());
        while known > 0 {
            let mut bytes = match self.incoming.next().await {
                Ok(Some(bytes)) => bytes,
                Ok(None) => return Err(Trouble::Damaged(format!("the blob {digest} is shorter than it was"))),
                Err(error) => return Err(self.registry.evaluate(&error).await),
            };
            let seen = usize::try_from(known).unwrap_or(usize::MAX).min(bytes.len());
            known -= seen as u64;
            bytes.advance(seen);
            self.rest = Some(bytes).filter(|rest| !rest.is_empty());
        }
        Ok(())
    }
}
