//! Errors, reduced to what may be shown. A server's answer can repeat the request's token, so only its status and code are kept.

use std::error::Error;
use std::{io, iter};

use base::redact::redact;
use http::StatusCode;
use object_store::RetryError;
use object_store::client::HttpError;

/// The most characters of a cause.
const MAX_CAUSE: usize = 300;

/// The codes of a 404 that do not mean an absent object.
const NOT_THE_OBJECT: [&str; 3] = ["NoSuchBucket", "ContainerNotFound", "NoSuchUpload"];

/// A failed operation on a bucket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The object with this name does not exist.
    #[error("the bucket has no object {0}")]
    NotFound(String),
    /// The credentials are wrong, or lack a permission.
    #[error("the bucket denies access: {0}")]
    Denied(String),
    /// The server can't be reached, fails, or has no such bucket.
    #[error("the bucket is unavailable: {0}")]
    Unavailable(String),
    /// A setting or an object is unusable.
    #[error("the bucket can't be used: {0}")]
    Invalid(String),
    /// The file to upload can't be read.
    #[error("a file for the bucket can't be read: {0}")]
    Disk(String),
}

impl From<object_store::Error> for BucketError {
    fn from(error: object_store::Error) -> Self {
        let answer = find::<RetryError>(&error);
        let code = answer.and_then(RetryError::body).and_then(error_code);
        if let object_store::Error::NotFound { path, .. } = &error
            && !code.is_some_and(|code| NOT_THE_OBJECT.contains(&code))
        {
            return Self::NotFound(path.clone());
        }
        let Some(status) = answer.and_then(RetryError::status) else {
            return Self::Unavailable(cause(find::<HttpError>(&error).and_then(Error::source).unwrap_or(&error)));
        };
        let cause = code.map_or_else(|| status.to_string(), |code| format!("{status} ({code})"));
        if code == Some("AuthorizationHeaderMalformed") {
            return Self::Denied(format!("{cause}; check AWS_REGION"));
        }
        let is_denied = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status);
        if is_denied { Self::Denied(cause) } else { Self::Unavailable(cause) }
    }
}

impl From<BucketError> for io::Error {
    fn from(error: BucketError) -> Self {
        let is_absent = matches!(error, BucketError::NotFound(_));
        Self::new(if is_absent { io::ErrorKind::NotFound } else { io::ErrorKind::Other }, error)
    }
}

/// An error and its sources.
pub(crate) fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |error| (*error).source())
}

/// An error's text as one short line, without the paths and queries of URLs.
pub(crate) fn cause(error: &dyn Error) -> String {
    redact(&error.to_string()).replace(char::is_control, " ").chars().take(MAX_CAUSE).collect()
}

fn find<E: Error + 'static>(error: &object_store::Error) -> Option<&E> {
    chain(error).find_map(|error| error.downcast_ref())
}

pub(crate) fn error_code(body: &str) -> Option<&str> {
    let (code, _) = body.split_once("<Code>")?.1.split_once('<')?;
    (code.len() <= 64 && code.chars().all(|c| c.is_ascii_alphanumeric())).then_some(code)
}
