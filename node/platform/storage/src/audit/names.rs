//! The image that an entry is about, and the names by which a search finds the entry.
//!
//! They are read from the resource and the values, which the entries of every release have.

use super::{AuditEvent, AuditResource};
use crate::meta::EventDetail;

/// The most tags in one entry. So many of the longest ones fit into a value of the log.
const MAX_TAGS: usize = 30;

/// The image of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditedImage<'a> {
    /// The repository, with its project.
    pub repository: &'a str,
    /// The digest. A request that was refused may have named only a tag.
    pub digest: Option<&'a str>,
    /// The tags that the action concerned.
    pub tags: Vec<&'a str>,
}

impl AuditEvent {
    /// The image that the entry is about, if any.
    #[must_use]
    pub fn image(&self) -> Option<AuditedImage<'_>> {
        // The resource of a forwarded request is its path.
        if !matches!(self.kind, AuditResource::Artifact | AuditResource::Tag) || self.resource.starts_with('/') {
            return None;
        }
        let (repository, reference) = self.resource.split_once([':', '@'])?;
        let values = || self.after.iter().chain(&self.before);
        let is_digest = reference.contains(':');
        let digest = if is_digest { Some(reference) } else { values().find_map(|value| value["digest"].as_str()) };
        let listed = values().find_map(|value| value["tags"].as_array().or(value["cached_from_file"].as_array()));
        let mut tags = Vec::from_iter(listed.into_iter().flatten().filter_map(|tag| tag.as_str()));
        if !is_digest && !tags.contains(&reference) {
            tags.insert(0, reference);
        }
        Some(AuditedImage { repository, digest, tags })
    }

    /// Its resource, and the full names of its image: `REPOSITORY@DIGEST`, and `REPOSITORY:TAG` for each tag.
    pub(super) fn names(&self) -> Vec<String> {
        let mut names = vec![self.resource.clone()];
        if let Some(AuditedImage { repository, digest, tags }) = self.image() {
            names.extend(digest.map(|digest| format!("{repository}@{digest}")));
            names.extend(tags.iter().map(|tag| format!("{repository}:{tag}")));
        }
        names
    }
}

/// Divides the tags of a deleted image among as many entries as they need. There is always one.
pub fn tags_by_entry<T>(tags: &[T]) -> impl Iterator<Item = &[T]> {
    tags.chunks(MAX_TAGS).chain(tags.is_empty().then_some(tags))
}

impl EventDetail {
    /// Divides a delete with many tags, since the log would replace their list by its size.
    pub(crate) fn into_parts(self) -> Vec<Self> {
        let Self::ManifestDeleted { repository, digest, tags } = &self else { return vec![self] };
        let part =
            |tags: &[_]| Self::ManifestDeleted { repository: repository.clone(), digest: *digest, tags: tags.to_vec() };
        tags_by_entry(tags).map(part).collect()
    }
}

#[cfg(test)]
mod tests {
    use protocol::{Digest, Tag};

    use super::*;

    #[test]
    fn entries_of_earlier_releases_have_the_names_of_their_image() {
        let names = |operation: &str, kind: &str, resource: &str, values: &str| {
            let told = format!(
                r#"{{"operation":"{operation}","kind":"{kind}","resource":"{resource}","outcome":"done"{values}}}"#
            );
            serde_json::from_str::<AuditEvent>(&told).unwrap().names()[1..].join(" ")
        };
        let moved = r#","before":{"digest":"sha256:0","tags":["1"]},"after":{"digest":"sha256:a","tags":["1"]}"#;
        for (operation, kind, resource, values, expected) in [
            ("delete", "artifact", "p/a:sha256:a", r#","before":{"tags":["1","2"]}"#, "p/a@sha256:a p/a:1 p/a:2"),
            ("delete", "artifact", "p/a:sha256:a", r#","before":{"left_out_bytes":5000}"#, "p/a@sha256:a"),
            ("delete", "tag", "p/a:1", r#","before":{"digest":"sha256:a"}"#, "p/a@sha256:a p/a:1"),
            ("create", "artifact", "p/a:1", moved, "p/a@sha256:a p/a:1"),
            ("create", "artifact", "p/a@sha256:a", r#","after":{"cached_from_file":["1"]}"#, "p/a@sha256:a p/a:1"),
            ("delete", "artifact", "/v2/p/a/manifests/sha256:a", "", ""),
            ("delete", "repository", "p/a", r#","before":{"manifests":1,"tags":1}"#, ""),
            ("create", "user", "ann@example.org", "", ""),
        ] {
            assert_eq!(names(operation, kind, resource, values), expected, "{operation} {resource}");
        }
    }

    #[test]
    fn a_delete_names_each_of_many_long_tags() {
        let tags = Vec::from_iter((0..100).map(|number| format!("{number:0128}").parse::<Tag>().unwrap()));
        let repository = "p/a".parse().unwrap();
        let deleted = EventDetail::ManifestDeleted { repository, digest: Digest::sha256(b"a"), tags: tags.clone() };
        let entries = Vec::from_iter(deleted.into_parts().iter().map(AuditEvent::of));
        let named = entries.iter().flat_map(|entry| entry.image().unwrap().tags);
        assert!(named.eq(tags.iter().map(Tag::as_str)));
    }
}
