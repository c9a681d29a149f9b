//! The tags of a cache whose upstreams are different registries.
//!
//! A runtime that asks such a cache for one registry must get that registry's image, although another may have the same
//! name. Its request is therefore for a qualified tag, such as `1.27__upstream-2`. That is cached, recorded and passed
//! between sites like any tag, and only the request to the upstream has the plain one.

use model::{UpstreamEntry, registry_of};
use protocol::selection::attachment_subject;
use protocol::{Reference, Tag};

use crate::ProxiedRepository;

const QUALIFIER: &str = "__upstream-";

/// The tag that stands for `tag` at one upstream; `None` if it would be too long.
#[must_use]
pub fn qualified_tag(tag: &Tag, upstream: u32) -> Option<Tag> {
    // The tag of a signature has the digest of its image, and gates look for it by that name.
    if attachment_subject(tag.as_str()).is_some() {
        return Some(tag.clone());
    }
    format!("{tag}{QUALIFIER}{upstream}").parse().ok()
}

fn split(tag: &str) -> Option<(&str, u32)> {
    let (plain, upstream) = tag.rsplit_once(QUALIFIER)?;
    Some((plain, upstream.parse().ok()?))
}

/// A tag as the upstream has it, which is what patterns are written for.
pub(crate) fn plain(tag: &Tag) -> &str {
    split(tag.as_str()).map_or(tag.as_str(), |(plain, _)| plain)
}

impl ProxiedRepository {
    /// The upstreams to ask for a reference, in order, and the reference as they have it.
    pub(crate) fn upstreams_for(&self, reference: &Reference) -> (Vec<&UpstreamEntry>, Reference) {
        let qualified = || {
            let Reference::Tag(tag) = reference else { return None };
            let (plain, id) = split(tag.as_str())?;
            let registry = registry_of(self.upstreams.iter().find(|upstream| upstream.id == id)?);
            let upstreams = self.upstreams.iter().filter(|upstream| registry_of(upstream) == registry);
            Some((upstreams.collect(), Reference::Tag(plain.parse().ok()?)))
        };
        qualified().unwrap_or_else(|| (self.upstreams.iter().collect(), reference.clone()))
    }

    /// The qualified tags that an upstream's answer for a plain tag also settles. They let runtimes find a prefetched
    /// image during an outage.
    pub(crate) fn qualified_tags_of(&self, reference: &Reference, source: &UpstreamEntry) -> Vec<Tag> {
        let Reference::Tag(tag) = reference else { return Vec::new() };
        let is_of_source = |upstream: &&UpstreamEntry| registry_of(upstream) == registry_of(source);
        if split(tag.as_str()).is_some() || self.upstreams.iter().all(|upstream| is_of_source(&upstream)) {
            return Vec::new();
        }
        let upstreams = self.upstreams.iter().filter(is_of_source);
        upstreams.filter_map(|upstream| qualified_tag(tag, upstream.id)).filter(|qualified| qualified != tag).collect()
    }
}
