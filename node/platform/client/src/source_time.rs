//! The header in which a copy tells a Portolan how old its image is.

use http::{HeaderName, HeaderValue};
use protocol::Timestamp;

/// The age of a copied image, as far as the sender knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceTime {
    /// It was pushed at its source at this time.
    Pushed(Timestamp),
    /// The source does not tell, so the image's own time of creation counts. Images without one share this time, at which
    /// the copying began.
    Copied(Timestamp),
}

impl SourceTime {
    /// Its header on the push of a manifest: `pushed=N` or `copied=N`, in milliseconds since 1970.
    pub const HEADER: HeaderName = HeaderName::from_static("portolan-source-time");

    /// Reads the value of the header.
    #[must_use]
    pub fn parse(value: &HeaderValue) -> Option<Self> {
        let (word, number) = value.to_str().ok()?.split_once('=')?;
        let at = Timestamp(number.parse().ok()?);
        match word {
            "pushed" => Some(Self::Pushed(at)),
            "copied" => Some(Self::Copied(at)),
            _ => None,
        }
    }

    /// The header with its value.
    #[must_use]
    pub fn header(self) -> Option<(HeaderName, HeaderValue)> {
        let text = match self {
            Self::Pushed(at) => format!("pushed={}", at.0),
            Self::Copied(at) => format!("copied={}", at.0),
        };
        Some((Self::HEADER, text.parse().ok()?))
    }
}
