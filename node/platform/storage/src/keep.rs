//! The reasons to keep an image, and the one decision of all automatic removers: [`Remover::kept_by`].
//!
//! A remover only finds out which reasons apply. It matches them exhaustively, so a new one does not compile until each
//! remover knows where to look for it.

/// Declares an enum with the list of its variants and their names.
macro_rules! listed {
    ($(#[$about:meta])* $kind:ident { $($(#[$doc:meta])* $variant:ident $name:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $kind {
            $($(#[$doc])* $variant,)*
        }

        impl $kind {
            /// All of them, in order.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Its name in the API and in logs.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

listed! {
    /// A reason to keep an image. Of several, the first is shown.
    KeepReason {
        /// The project's retention rules keep it, or one of the periods that all rules include.
        Rule "rule",
        /// One of its tags is immutable.
        Immutable "immutable",
        /// A tag in conflict names it.
        Conflict "conflict",
        /// A replication policy wants it, or it stands in for a wanted image that has not arrived.
        Policy "policy",
        /// A cache has a pin for its tag, or got it from a file.
        Pinned "pinned",
        /// A pending tag waits for it.
        PendingTag "pending_tag",
        /// A tag override names it, or its sites go back to it when the override ends.
        TagOverride "tag_override",
        /// A set of images in use names it.
        InUse "in_use",
        /// A deployment that stays names it.
        Deployment "deployment",
        /// A tag falls back to it.
        Fallback "fallback",
        /// Its gates can't be checked now, so it may be among the newest that can be pulled.
        Unchecked "unchecked",
        /// A client pushed it at this site.
        PushedHere "pushed_here",
        /// A client pulled it lately.
        RecentPull "recent_pull",
        /// It left a set of images in use lately. For a delete, also the version before a tag's current one.
        Rollback "rollback",
        /// This site fetched it lately, and may still be fetching the rest.
        RecentFetch "recent_fetch",
        /// Its push may still be running: a manifest may follow a blob, and an index a manifest.
        RunningPush "running_push",
    }
}

listed! {
    /// Work that removes content which nobody has named.
    Remover {
        /// A run of retention, which deletes at all sites.
        Retention "retention",
        /// The deletion of untagged images, at all sites.
        Untagged "untagged",
        /// A policy with `prune`, which drops this site's copy once others keep it.
        Prune "prune",
        /// A disk that is short of room. It drops copies in the same way, and unfinished pushes.
        Pressure "pressure",
        /// A proxy cache above its limit or on a full disk.
        Eviction "eviction",
        /// A full quota, which takes only unfinished pushes.
        Quota "quota",
    }
}

impl Remover {
    /// Returns the first reason for which this remover has to leave something, with its evidence; `None` if it may go.
    /// `evidence` is asked only about the reasons that bind this remover.
    pub fn kept_by<T>(self, mut evidence: impl FnMut(KeepReason) -> Option<T>) -> Option<(KeepReason, T)> {
        let mut binding = KeepReason::ALL.iter().copied().filter(|reason| self.respects(*reason));
        binding.find_map(|reason| Some((reason, evidence(reason)?)))
    }

    /// The same where a reason needs no evidence.
    pub fn reason_to_keep(self, mut applies: impl FnMut(KeepReason) -> bool) -> Option<KeepReason> {
        self.kept_by(|reason| applies(reason).then_some(())).map(|(reason, ())| reason)
    }

    /// Whether a reason binds this remover. Only exceptions are listed, so a new remover starts with all reasons.
    #[must_use]
    pub const fn respects(self, reason: KeepReason) -> bool {
        let drops_a_copy = matches!(self, Self::Prune | Self::Pressure | Self::Eviction);
        let deletes = matches!(self, Self::Retention | Self::Untagged);
        let is_exempt = match reason {
            KeepReason::Policy
            | KeepReason::Pinned
            | KeepReason::PendingTag
            | KeepReason::TagOverride
            | KeepReason::InUse
            | KeepReason::Deployment
            | KeepReason::Unchecked
            | KeepReason::RunningPush => false,
            // These reasons guard the name of an image, which stays when a copy goes.
            KeepReason::Rule | KeepReason::Immutable | KeepReason::Conflict => drops_a_copy,
            // A policy keeps the fallbacks of the tags that it wants. A cache evicts fallbacks last.
            KeepReason::Fallback => matches!(self, Self::Prune | Self::Eviction),
            // An administrator's policy may move an image away from its site. A full disk may not.
            KeepReason::PushedHere => deletes || matches!(self, Self::Prune),
            // A cache has to keep to its limit, so use only decides the order.
            KeepReason::RecentPull => matches!(self, Self::Eviction),
            KeepReason::RecentFetch => deletes || matches!(self, Self::Eviction),
            // A release that machines wait for matters more than the way back.
            KeepReason::Rollback => matches!(self, Self::Pressure),
        };
        !is_exempt
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `keeps`: the remover leaves an image for which only this reason applies.
    const TABLE: &str = "
        reason        retention  untagged  prune  pressure  eviction  quota
        rule          keeps      keeps     -      -         -         keeps
        immutable     keeps      keeps     -      -         -         keeps
        conflict      keeps      keeps     -      -         -         keeps
        policy        keeps      keeps     keeps  keeps     keeps     keeps
        pinned        keeps      keeps     keeps  keeps     keeps     keeps
        pending_tag   keeps      keeps     keeps  keeps     keeps     keeps
        tag_override  keeps      keeps     keeps  keeps     keeps     keeps
        in_use        keeps      keeps     keeps  keeps     keeps     keeps
        deployment    keeps      keeps     keeps  keeps     keeps     keeps
        fallback      keeps      keeps     -      keeps     -         keeps
        unchecked     keeps      keeps     keeps  keeps     keeps     keeps
        pushed_here   -          -         -      keeps     keeps     keeps
        recent_pull   keeps      keeps     keeps  keeps     -         keeps
        rollback      keeps      keeps     keeps  -         keeps     keeps
        recent_fetch  -          -         keeps  keeps     -         keeps
        running_push  keeps      keeps     keeps  keeps     keeps     keeps";

    #[test]
    fn every_remover_has_decided_on_every_reason() {
        let header = ["reason"].into_iter().chain(Remover::ALL.iter().map(|remover| remover.name()));
        let mut rows = vec![Vec::from_iter(header)];
        for reason in KeepReason::ALL {
            let cell = |remover: &Remover| remover.reason_to_keep(|it| it == *reason).map_or("-", |_| "keeps");
            rows.push([reason.name()].into_iter().chain(Remover::ALL.iter().map(cell)).collect());
        }
        let expected = TABLE.trim().lines().map(|line| Vec::from_iter(line.split_whitespace()));
        assert_eq!(rows, Vec::from_iter(expected));
    }

    #[test]
    fn a_reason_that_does_not_bind_hides_no_later_one() {
        let applies = |reason| matches!(reason, KeepReason::PushedHere | KeepReason::RecentPull);
        assert_eq!(Remover::Prune.reason_to_keep(applies), Some(KeepReason::RecentPull));
    }
}
