//! The reasons to keep an image. Pruning, disk pressure, the cache's eviction, retention and the deletion of untagged
//! images each match them exhaustively, so a new reason does not compile until all have decided.

macro_rules! reasons {
    ($($(#[$doc:meta])* $reason:ident $name:literal,)*) => {
        /// A reason to keep an image. Of several, the first is shown.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum KeepReason {
            $($(#[$doc])* $reason,)*
        }

        impl KeepReason {
            /// All reasons, in order.
            pub const ALL: &[Self] = &[$(Self::$reason),*];

            /// Its name in the API.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$reason => $name,)*
                }
            }
        }
    };
}

reasons! {
    /// One of its tags is immutable.
    Immutable "immutable",
    /// A tag in conflict names it.
    Conflict "conflict",
    /// A replication policy wants it, or it stands in for a wanted image that has not arrived.
    Policy "policy",
    /// A pending tag waits for it.
    PendingTag "pending_tag",
    /// A tag override names it, or its sites go back to it when the override ends.
    TagOverride "tag_override",
    /// A set of images in use names it.
    InUse "in_use",
    /// A tag falls back to it.
    Fallback "fallback",
    /// Its gates can't be checked now, so it may be among the newest that can be pulled.
    Unchecked "unchecked",
    /// A client pushed it at this site.
    PushedHere "pushed_here",
    /// A client pulled it lately.
    RecentPull "recent_pull",
    /// It left a set of images in use lately. For retention, also the version before a tag's current one.
    Rollback "rollback",
}
