//! The fingerprint of a move or a rollback.

use api_types::fingerprint::Fingerprint;
use protocol::placement::{PlacedSite, override_at};
use protocol::record::governed::TagOverride;

use super::{Plan, TagCommand};

impl Plan {
    /// Covers the writes, and the override under which each site is before and after them. `overrides` are the present ones.
    pub(super) fn fingerprint(
        &self,
        command: &TagCommand,
        overrides: &[TagOverride],
        sites: &[PlacedSite],
        is_pending: bool,
    ) -> Fingerprint {
        // The name of a new override has the time in it, and a selector is not for every caller.
        let effect = |it: &TagOverride| (it.id, it.digest, it.hold);
        let written = || self.ended.iter().chain(&self.saved);
        let kept = overrides.iter().filter(|it| written().all(|other| other.id != it.id));
        let afterwards = Vec::from_iter(kept.chain(&self.saved).cloned());
        let mut fingerprint = Fingerprint::of(&(&command.name, &command.tag, command.is_rollback, &command.at));
        fingerprint.add(&(self.from, self.to, is_pending, Vec::from_iter(written().map(effect))));
        for site in sites {
            let winners = [overrides, &afterwards].map(|all| override_at(all, site).map(effect));
            fingerprint.add(&(site.key.to_string(), winners));
        }
        fingerprint
    }
}
