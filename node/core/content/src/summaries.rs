//! Summaries of fetch errors that are safe for anybody who may pull. The full errors name hosts, sites and files, which
//! need further rights, so they go to the log.

use transfer::FetchError;

use crate::blobs::BlobError;
use crate::manifests::ManifestError;

fn of_fetch(error: &FetchError) -> String {
    match error {
        FetchError::Absent | FetchError::Forbidden(_) => error.to_string(),
        FetchError::Unreachable(_) | FetchError::Wrong(_) => {
            "the content is not stored here and can't be fetched at the moment".into()
        }
        FetchError::Unkept(_) => "the content can't be stored here".into(),
    }
}

const OWN_FAULT: &str = "this site can't read it: see its log";

impl BlobError {
    /// A short text of the error.
    pub fn summary(&self) -> String {
        match self {
            Self::Fetch(error) | Self::SiteOffline(error) => of_fetch(error),
            Self::Upstream(error) => error.summary(),
            Self::Internal(_) => OWN_FAULT.into(),
            Self::Unknown | Self::Damaged | Self::Pinned { .. } | Self::Refused(_) => self.to_string(),
        }
    }
}

impl ManifestError {
    /// Summarizes the error of a read.
    pub fn summary(&self) -> String {
        if let Self::Fetch(error) = self {
            of_fetch(error)
        } else if let Self::Upstream(error) = self {
            error.summary()
        } else if let Self::Internal(_) = self {
            OWN_FAULT.into()
        } else {
            self.to_string()
        }
    }
}

#[cfg(test)]
mod tests {

    use cache::CacheError;

    use super::*;

    #[test]
    fn no_site_host_or_path_is_named() {
        let fetches = || [FetchError::Unreachable, FetchError::Wrong, FetchError::Unkept].map(|of| of("SECRET".into()));
        let cache = || CacheError::Here("SECRET".into());
        let blobs = fetches().into_iter().map(BlobError::Fetch).chain(fetches().map(BlobError::SiteOffline));
        let mut said: Vec<_> = blobs.chain([cache().into()]).map(|error| error.summary()).collect();
        said.extend(fetches().into_iter().map(ManifestError::Fetch).chain([cache().into()]).map(|it| it.summary()));
        assert!(said.iter().all(|text| !text.contains("SECRET")), "{said:?}");
    }
}
