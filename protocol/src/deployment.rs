//! Deployments: artifacts that name the images which they need, such as a Flux artifact, a chart or a Compose file.
//!
//! The images must be in the deployment's own project. Rights, quotas, retention and the sites that carry content all go
//! by the project, so the list can neither open nor keep anything that the project's members could not.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::{Digest, RepositoryName};

/// The annotation of a manifest that lists the images.
pub const IMAGES_ANNOTATION: &str = "dev.portolan.images";

/// The most images of one deployment.
pub const MAX_IMAGES: usize = 256;

/// The same, together with the images of the deployments that it names.
pub const MAX_NEEDED: usize = 4 * MAX_IMAGES;

/// The most characters of an entry that an error repeats.
const MAX_QUOTED: usize = 400;

/// An image that a deployment needs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NeededImage {
    /// Its repository.
    pub repository: RepositoryName,
    /// Its manifest or index.
    pub digest: Digest,
}

impl fmt::Display for NeededImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.repository, self.digest)
    }
}

/// The reason for which a list of images is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeploymentError {
    /// An entry can't be read.
    #[error(
        "{IMAGES_ANNOTATION} has the entry {0:?}: write PROJECT/REPOSITORY@DIGEST, without a host. \
         `portolan artifact annotation` prints the list"
    )]
    Entry(String),
    /// An image is in another project.
    #[error(
        "{IMAGES_ANNOTATION} names {image}, which is outside the project {project}: \
         copy the image there with `portolan artifact copy`, and name the copy"
    )]
    OtherProject {
        /// The image.
        image: NeededImage,
        /// The project of the deployment.
        project: String,
    },
    /// The registry has no such image, or the pusher may not pull it.
    #[error("{IMAGES_ANNOTATION} names {0}, which does not exist or which you may not pull: push the images first")]
    Unknown(NeededImage),
    /// The list has no entry, as after a command that has failed.
    #[error("{IMAGES_ANNOTATION} is empty: the command that prints the list may have failed")]
    Empty,
    /// The list is too long.
    #[error(
        "{IMAGES_ANNOTATION} names more than {MAX_IMAGES} images, or more than {MAX_NEEDED} with those of the deployments in it"
    )]
    TooMany,
}

/// Whether the bytes of a manifest can have the annotation. Most do not, and need no parsing.
#[must_use]
pub fn may_be_deployment(manifest: &[u8]) -> bool {
    // JSON may also write any letter of a name as an escape.
    str::from_utf8(manifest).is_ok_and(|text| text.contains(IMAGES_ANNOTATION) || text.contains("\\u"))
}

/// The images that a manifest of `repository` needs, by its annotations. Commas, semicolons or white space separate them.
///
/// # Errors
/// [`DeploymentError`], whose message is meant for the client.
pub fn needed_images(
    repository: &RepositoryName,
    annotations: &BTreeMap<String, String>,
) -> Result<BTreeSet<NeededImage>, DeploymentError> {
    let Some(list) = annotations.get(IMAGES_ANNOTATION) else { return Ok(BTreeSet::new()) };
    let entries = list.split(|letter: char| letter.is_whitespace() || matches!(letter, ',' | ';'));
    let mut images = BTreeSet::new();
    for entry in entries.filter(|entry| !entry.is_empty()) {
        let image = parse_entry(entry).ok_or_else(|| DeploymentError::Entry(format!("{entry:.MAX_QUOTED$}")))?;
        if image.repository.project_str() != repository.project_str() {
            return Err(DeploymentError::OtherProject { image, project: repository.project_str().to_owned() });
        }
        images.insert(image);
        if images.len() > MAX_IMAGES {
            return Err(DeploymentError::TooMany);
        }
    }
    if images.is_empty() { Err(DeploymentError::Empty) } else { Ok(images) }
}

/// The value of the annotation for these images. It has no comma or space, at which some programs split their flags.
#[must_use]
pub fn annotation_value(images: &BTreeSet<NeededImage>) -> String {
    Vec::from_iter(images.iter().map(ToString::to_string)).join(";")
}

/// Reads `PROJECT/REPOSITORY@DIGEST`. A tag before the digest is for people, and is left out.
fn parse_entry(entry: &str) -> Option<NeededImage> {
    let (name, digest) = entry.split_once('@')?;
    let name = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name);
    Some(NeededImage { repository: name.parse().ok()?, digest: digest.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(list: &str) -> Result<BTreeSet<NeededImage>, DeploymentError> {
        let annotations = BTreeMap::from([(IMAGES_ANNOTATION.to_owned(), list.to_owned())]);
        needed_images(&"shop/deploy".parse().unwrap(), &annotations)
    }

    fn digest(number: usize) -> Digest {
        Digest::sha256(&number.to_be_bytes())
    }

    #[test]
    fn a_list_is_read_with_any_separator_and_written_so_that_it_reads_the_same() {
        for separator in [",", ";", " ", ",\r\n  "] {
            let entries = [format!("shop/api@{}", digest(1)), format!("shop/a/b:v2@{}", digest(2)), String::new()];
            let images = read(&entries.join(separator)).unwrap();
            assert_eq!(annotation_value(&images), format!("shop/a/b@{};shop/api@{}", digest(2), digest(1)));
            assert_eq!(read(&annotation_value(&images)), Ok(images));
        }
    }

    #[test]
    fn an_entry_needs_a_digest_and_the_project_of_its_deployment() {
        for entry in ["shop/api:v2".to_owned(), "shop/api@sha256:12".into(), format!("hq:5000/shop/api@{}", digest(1))]
        {
            assert_eq!(read(&entry), Err(DeploymentError::Entry(entry)));
        }
        let foreign = read(&format!("shopping/api@{}", digest(1)));
        assert!(matches!(foreign, Err(DeploymentError::OtherProject { .. })), "{foreign:?}");
    }

    #[test]
    fn the_list_is_bounded() {
        let list = |count: usize| Vec::from_iter((0..count).map(|it| format!("shop/api@{}", digest(it)))).join(",");
        assert_eq!(read(&list(MAX_IMAGES)).map(|images| images.len()), Ok(MAX_IMAGES));
        assert_eq!(read(&list(MAX_IMAGES + 1)), Err(DeploymentError::TooMany));
        assert_eq!(read(&list(0)), Err(DeploymentError::Empty));
    }
}
