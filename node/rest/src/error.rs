//! Errors of the REST API, with the codes that Harbor's clients expect, and strict parsing of bodies.

use std::borrow::Cow;
use std::fmt::Display;

use accounts::UserError;
use artifacts::RecordsError;
use auth::AuthError;
use auth::policy::Permission;
use http::header::ALLOW;
use http::{HeaderName, HeaderValue, StatusCode};
use registry::CopyError;
use serde::de::DeserializeOwned;
use server::challenge::Challenge;
use server::error::Error as HttpError;

/// An error response. It wraps the server's, so that this crate can convert the errors of the features.
#[derive(Clone, Debug)]
pub(crate) struct Error(pub(crate) HttpError);

impl std::ops::Deref for Error {
    type Target = HttpError;

    fn deref(&self) -> &HttpError {
        &self.0
    }
}

/// Forwards constructors to the server's error.
macro_rules! constructors {
    ($($name:ident($($argument:ident: $type:ty),*);)+) => {
        $(pub(crate) fn $name($($argument: $type),*) -> Self {
            Self(HttpError::$name($($argument),*))
        })+
    };
}

impl Error {
    constructors! {
        new(status: StatusCode, code: &'static str, message: impl Into<Cow<'static, str>>);
        bad(code: &'static str, message: impl Into<Cow<'static, str>>);
        absent(code: &'static str, message: impl Into<Cow<'static, str>>);
        no_route();
        method(allow: &'static str);
        unauthorized(challenge: Challenge, message: impl Into<Cow<'static, str>>);
        authentication(error: AuthError, challenge: Challenge);
        internal(cause: impl Display);
        unavailable(after: u32, message: impl Into<Cow<'static, str>>);
        too_many(after: u32, message: impl Into<Cow<'static, str>>);
    }

    pub(crate) fn header(self, name: HeaderName, value: HeaderValue) -> Self {
        Self(self.0.header(name, value))
    }

    pub(crate) fn cause(self, cause: impl Display) -> Self {
        Self(self.0.cause(cause))
    }

    pub(crate) const fn status(&self) -> StatusCode {
        self.0.status()
    }
}

/// Takes over the server's conversions.
macro_rules! conversions {
    ($($error:ty,)+) => {
        $(impl From<$error> for Error {
            fn from(error: $error) -> Self {
                Self(HttpError::from(error))
            }
        })+
    };
}

impl From<HttpError> for Error {
    fn from(error: HttpError) -> Self {
        Self(error)
    }
}

conversions! {
    model::ModelError,
    registry::ArtifactError,
    registry::BlobError,
    registry::ManifestError,
    server::query::QueryError,
    site::MeshError,
    storage::error::InternalError,
    storage::meta::MetaError,
    transfer::FetchError,
}

/// Longest body of a request, in bytes.
pub(crate) const MAX_BODY: usize = 64 * 1024;

/// 404: no route has this path. Its code differs from that of a missing resource.
pub(crate) fn no_route() -> Error {
    Error::no_route()
}

/// 404: the resource does not exist, or is hidden from this account.
pub(crate) fn not_found(what: &str) -> Error {
    Error::absent("NOT_FOUND", format!("{what} not found"))
}

/// 405, with the allowed methods.
pub(crate) fn method(allow: &str) -> Error {
    let message = format!("this path does not take that method; it takes {allow}");
    let error = Error::new(StatusCode::METHOD_NOT_ALLOWED, "METHOD_NOT_ALLOWED", message);
    match HeaderValue::try_from(allow) {
        Ok(allow) => error.header(ALLOW, allow),
        Err(_) => error,
    }
}

/// 400.
pub(crate) fn bad_request(message: impl Into<String>) -> Error {
    Error::bad("BAD_REQUEST", message.into())
}

/// 403 for an account that may not do something with the system.
pub(crate) fn forbidden_by_system() -> Error {
    Error::new(StatusCode::FORBIDDEN, "FORBIDDEN", "this account may not do this; ask an administrator of the system")
}

/// 403 for an account that may not do something with a project.
pub(crate) fn forbidden() -> Error {
    Error::new(StatusCode::FORBIDDEN, "FORBIDDEN", "this account may not do this; ask an administrator of the project")
}

/// 403 for an account that lacks a permission in a project.
pub(crate) fn forbidden_without(permission: Permission) -> Error {
    let message = format!("this account may not do this; ask an administrator of the project for {permission}");
    Error::new(StatusCode::FORBIDDEN, "FORBIDDEN", message)
}

/// 403 for an operation that nobody may perform in the current state.
pub(crate) fn denied(message: impl Into<String>) -> Error {
    Error::new(StatusCode::FORBIDDEN, "DENIED", message.into())
}

/// 409: the resource already exists.
pub(crate) fn conflict(message: impl Into<String>) -> Error {
    Error::new(StatusCode::CONFLICT, "CONFLICT", message.into())
}

/// 412: something else has to be done first.
pub(crate) fn precondition(message: impl Into<String>) -> Error {
    Error::new(StatusCode::PRECONDITION_FAILED, "PRECONDITION", message.into())
}

/// 422: a parameter is out of its range.
pub(crate) fn unprocessable(message: impl Into<String>) -> Error {
    Error::new(StatusCode::UNPROCESSABLE_ENTITY, "UNPROCESSABLE_ENTITY", message.into())
}

/// Parses a body of at most [`MAX_BODY`] bytes.
///
/// # Errors
/// 400 that names the field which is unknown or has the wrong type.
pub(crate) fn body<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(|error| bad_request(error.to_string()))
}

impl From<RecordsError> for Error {
    fn from(error: RecordsError) -> Self {
        match error {
            RecordsError::Unknown | RecordsError::NoRepositoryDelete => {
                Self::absent("MANIFEST_UNKNOWN", error.to_string())
            }
            RecordsError::Settled
            | RecordsError::TagTaken(..)
            | RecordsError::Ambiguous(_)
            | RecordsError::NoHead
            | RecordsError::NeedsDigest(..)
            | RecordsError::ManifestGone(_)
            | RecordsError::BytesGone
            | RecordsError::ProjectDeleted(_)
            | RecordsError::WouldPublish(_)
            | RecordsError::Refused(_) => Self::new(StatusCode::CONFLICT, "CONFLICT", error.to_string()),
            RecordsError::Internal(fault) => fault.into(),
        }
    }
}

impl From<UserError> for Error {
    fn from(error: UserError) -> Self {
        match error {
            UserError::Directory(error) => error.into(),
            UserError::Weak(_) | UserError::Same => Self::bad("BAD_REQUEST", error.to_string()),
            UserError::WrongPassword => Self::new(StatusCode::FORBIDDEN, "FORBIDDEN", error.to_string()),
            UserError::Auth(error) => Self::authentication(error, Challenge::administration()),
        }
    }
}

impl<E: Into<Self> + Display> From<CopyError<E>> for Error {
    fn from(error: CopyError<E>) -> Self {
        match error {
            CopyError::Refused(cause) => cause.into(),
            CopyError::HomeOffline(_) => Self::unavailable(10, error.to_string()),
            CopyError::Partly(cause, left) => Self(cause.into().0.remark(left)),
        }
    }
}

/// Adds the next step to an error whose message has the whole cause. The command line prints both and no code, if it
/// knows the hint as harmless.
pub(crate) fn with_hint(Error(error): Error, hint: &str) -> Error {
    Error(error.detail(serde_json::json!({ "hint": hint })))
}

#[cfg(test)]
mod tests {

    use api_types::project::ProjectReq;

    use super::*;

    #[test]
    fn errors_have_the_shape_and_the_codes_clients_know() {
        for (error, status, code) in [
            (no_route(), 404, "UNSUPPORTED"),
            (not_found("project x"), 404, "NOT_FOUND"),
            (method("GET, PUT"), 405, "METHOD_NOT_ALLOWED"),
            (bad_request("x"), 400, "BAD_REQUEST"),
            (forbidden(), 403, "FORBIDDEN"),
            (denied("x"), 403, "DENIED"),
            (conflict("x"), 409, "CONFLICT"),
            (precondition("x"), 412, "PRECONDITION"),
            (unprocessable("x"), 422, "UNPROCESSABLE_ENTITY"),
        ] {
            assert_eq!(error.status().as_u16(), status, "{code}");
            let body: serde_json::Value = serde_json::from_slice(&error.body("id")).unwrap();
            assert_eq!(body["errors"][0]["code"], code);
            assert!(body["errors"][0]["message"].is_string());
        }
        assert_eq!(method("GET, PUT").headers()[0].1, "GET, PUT");
    }

    #[test]
    fn a_body_is_read_strictly_and_the_field_at_fault_is_named() {
        assert!(body::<ProjectReq>(br#"{"project_name":"a","owner_id":1}"#).is_ok());
        for (bad, named) in [
            (r#"{"project_name":"a","admin":true}"#, "admin"),
            (r#"{"project_name":"a","metadata":{"owner":"x"}}"#, "owner"),
            (r#"{"project_name":"a","project_name":"b"}"#, "project_name"),
            (r#"{"project_name":1}"#, "integer"),
            ("", "EOF"),
        ] {
            let error = body::<ProjectReq>(bad.as_bytes()).unwrap_err();
            assert_eq!(error.status(), StatusCode::BAD_REQUEST);
            assert!(error.entries()[0].message.contains(named), "{bad}: {}", error.entries()[0].message);
        }
    }
}
