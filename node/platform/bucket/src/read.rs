//! Reads and lists objects.

use std::ops::Range;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectMeta};
use protocol::Timestamp;

use crate::health::Access;
use crate::{Bucket, BucketError};

/// The number of times that one download is resumed.
const RESUMES: u32 = 8;

/// An object without its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    /// Its name below the prefix.
    pub name: String,
    /// Its length in bytes.
    pub size: u64,
    /// The time of its upload, by the server's clock.
    pub modified: Timestamp,
}

impl From<ObjectMeta> for ObjectInfo {
    fn from(meta: ObjectMeta) -> Self {
        let modified = Timestamp(meta.last_modified.timestamp_millis().try_into().unwrap_or_default());
        Self { name: meta.location.into(), size: meta.size, modified }
    }
}

impl Bucket {
    /// Reads a whole object of at most `limit` bytes.
    pub async fn get(&self, name: &str, limit: u64) -> Result<Bytes, BucketError> {
        let mut reader = self.read(name, None).await?;
        let size = usize::try_from(reader.size).ok().filter(|_| reader.size <= limit);
        let size = size.ok_or_else(|| BucketError::Invalid(format!("{name} is larger than {limit} bytes")))?;
        let mut bytes = Vec::with_capacity(size);
        while let Some(piece) = reader.next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.into())
    }

    /// Starts to download an object, or a range of it that is not empty.
    pub async fn read(&self, name: &str, range: Option<Range<u64>>) -> Result<ObjectReader, BucketError> {
        let found = self.request(name, GetOptions { range: range.map(Into::into), ..GetOptions::default() }).await?;
        Ok(ObjectReader {
            bucket: self.clone(),
            name: name.into(),
            size: found.meta.size,
            e_tag: found.meta.e_tag.clone(),
            left: found.range.clone(),
            resumes: 0,
            has_advanced: false,
            body: found.into_stream(),
        })
    }

    /// Looks an object up. A missing bucket also gives `None`: the answer has no body to tell the two apart.
    pub async fn head(&self, name: &str) -> Result<Option<ObjectInfo>, BucketError> {
        match self.request(name, GetOptions { head: true, ..GetOptions::default() }).await {
            Err(BucketError::NotFound(_)) => Ok(None),
            found => Ok(Some(ObjectInfo { name: name.into(), ..found?.meta.into() })),
        }
    }

    /// Lists all objects below a folder; `""` is the whole prefix.
    #[must_use]
    pub fn list(&self, folder: &str) -> ObjectList {
        ObjectList {
            bucket: self.clone(),
            objects: self.0.backend.objects.list(Some(&Path::from(folder))).fuse().boxed(),
        }
    }

    async fn request(&self, name: &str, options: GetOptions) -> Result<GetResult, BucketError> {
        self.0.health.watch(Access::Read, self.0.backend.objects.get_opts(&Path::from(name), options)).await
    }
}

/// A download. After a broken connection it goes on where it was.
pub struct ObjectReader {
    bucket: Bucket,
    name: String,
    size: u64,
    e_tag: Option<String>,
    left: Range<u64>,
    resumes: u32,
    /// Whether the present request has brought any bytes.
    has_advanced: bool,
    body: BoxStream<'static, object_store::Result<Bytes>>,
}

impl ObjectReader {
    /// The length of the whole object.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Returns the next bytes, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BucketError> {
        while !self.left.is_empty() {
            let error = match self.body.try_next().await {
                Ok(Some(piece)) if piece.len() as u64 <= self.left.end - self.left.start => {
                    self.left.start += piece.len() as u64;
                    self.has_advanced = true;
                    return Ok(Some(piece));
                }
                Ok(_) => BucketError::Unavailable("an answer does not have its announced length".into()),
                Err(error) => error.into(),
            };
            // The library resumes only during the first seconds of a request.
            self.resumes += 1;
            let is_stuck = !std::mem::take(&mut self.has_advanced) && self.resumes > 1;
            if is_stuck || self.resumes > RESUMES {
                return self.bucket.0.health.record(Access::Read, Err(error));
            }
            let (range, if_match) = (Some(self.left.clone().into()), self.e_tag.clone());
            let rest = GetOptions { range, if_match, ..GetOptions::default() };
            self.body = self.bucket.request(&self.name, rest).await?.into_stream();
        }
        Ok(None)
    }
}

/// A listing, fetched page by page.
pub struct ObjectList {
    bucket: Bucket,
    objects: BoxStream<'static, object_store::Result<ObjectMeta>>,
}

impl ObjectList {
    /// Returns the next object, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<ObjectInfo>, BucketError> {
        Ok(self.bucket.0.health.watch(Access::Read, self.objects.try_next()).await?.map(Into::into))
    }
}
