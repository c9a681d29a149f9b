//! The result of an import or a dry run: counts and failures. [`Trouble`] classifies a failure by its extent.

use std::fmt::Write;

use serde::Serialize;

use crate::exit::Exit;
use crate::failure::Failure;
use crate::format;
use crate::format::bytes;
use crate::plain::line;

/// The maximum number of listed failures; the rest are only counted.
const MOST_TOLD: usize = 1000;

/// The reason an item was not imported.
#[derive(Clone, Debug)]
pub(super) enum Trouble {
    /// Only this item is unavailable, or was rejected by the node.
    One(String),
    /// The source's data does not match its digest.
    Damaged(String),
    /// The import cannot continue: the source or the node is gone.
    All(Failure),
}

/// The counts for one kind of item.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Count {
    /// Sent to the node, or would be in a dry run.
    pub(super) sent: u64,
    /// Linked from another repository of the node, without sending it.
    pub(super) linked: u64,
    /// Already present.
    pub(super) here: u64,
}

/// An item that could not be imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Missed {
    /// The item.
    pub(super) what: String,
    /// The reason.
    pub(super) cause: String,
}

/// The outcome.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Tally {
    /// Whether this was a dry run.
    pub(super) dry_run: bool,
    /// The number of repositories examined.
    pub(super) repositories: u64,
    /// The number of images that are now complete at the target.
    pub(super) images: u64,
    /// Tags.
    pub(super) tags: Count,
    /// Manifests, those of signatures and platforms included.
    pub(super) manifests: Count,
    /// Blobs.
    pub(super) blobs: Count,
    /// Bytes of the blobs that were sent.
    pub(super) bytes: u64,
    /// The number of failed items.
    pub(super) failed: u64,
    /// The first thousand failures.
    pub(super) failures: Vec<Missed>,
    #[serde(skip)]
    pub(super) damaged: bool,
}

impl Tally {
    /// Records an item that could not be imported.
    ///
    /// # Errors
    /// [`Failure`] if the import cannot continue.
    pub(super) fn missed(&mut self, what: String, trouble: Trouble) -> Result<(), Failure> {
        let cause = match trouble {
            Trouble::All(failure) => return Err(failure),
            Trouble::One(cause) => cause,
            Trouble::Damaged(cause) => {
                self.damaged = true;
                cause
            }
        };
        self.failed += 1;
        if self.failures.len() < MOST_TOLD {
            self.failures.push(Missed { what, cause });
        }
        Ok(())
    }

    /// The exit code.
    pub(super) const fn exit(&self) -> Exit {
        match (self.damaged, self.failed) {
            (true, _) => Exit::VerificationFailed,
            (false, 0) => Exit::Ok,
            (false, _) => Exit::Degraded,
        }
    }

    /// Formats the result as text.
    pub(super) fn text(&self) -> String {
        let sent = if self.dry_run { "to send" } else { "sent" };
        let mut out = format!(
            "{} of {}\n",
            format::count(self.images, "image", "images"),
            format::count(self.repositories, "repository", "repositories")
        );
        let mut counted = |what: &str, count: Count, more: &str| {
            let linked = if count.linked > 0 {
                format!(", {} linked from other repositories", count.linked)
            } else {
                String::new()
            };
            let _ = writeln!(out, "{what}: {} {sent}{more}{linked}, {} here already", count.sent, count.here);
        };
        counted("tags", self.tags, "");
        counted("manifests", self.manifests, "");
        counted("blobs", self.blobs, &format!(" ({})", bytes(self.bytes)));
        if self.failed > 0 {
            let _ = writeln!(out, "{} could not be imported:", self.failed);
            for Missed { what, cause } in &self.failures {
                let _ = writeln!(out, "  {}: {}", line(what), line(cause));
            }
            let untold = self.failed.saturating_sub(self.failures.len() as u64);
            if untold > 0 {
                let _ = writeln!(out, "  and {untold} more");
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Code;

    #[test]
    fn what_could_not_be_had_decides_how_it_ends() {
        let mut tally = Tally { images: 2, repositories: 1, bytes: 2048, ..Tally::default() };
        assert_eq!(tally.exit(), Exit::Ok);
        tally.blobs = Count { sent: 3, linked: 1, here: 4 };
        tally.missed("team/app:v1".into(), Trouble::One("the source does not have it".into())).unwrap();
        assert_eq!(tally.exit(), Exit::Degraded);
        assert_eq!(
            tally.text(),
            "2 images of 1 repository\ntags: 0 sent, 0 here already\nmanifests: 0 sent, 0 here already\n\
             blobs: 3 sent (2.0 KiB), 1 linked from other repositories, 4 here already\n\
             1 could not be imported:\n  team/app:v1: the source does not have it\n"
        );
        tally.missed("team/app:v2".into(), Trouble::Damaged("other bytes".into())).unwrap();
        assert_eq!(tally.exit(), Exit::VerificationFailed);
        let gone = Trouble::All(Failure::new(Code::Unreachable, "gone"));
        assert_eq!(tally.missed("team/app:v3".into(), gone).unwrap_err().code, Code::Unreachable);
    }

    #[test]
    fn a_source_that_gives_nothing_fills_no_memory() {
        let mut tally = Tally::default();
        for number in 0..1200 {
            tally.missed(number.to_string(), Trouble::One("no".into())).unwrap();
        }
        assert_eq!((tally.failed, tally.failures.len()), (1200, 1000));
        assert!(tally.text().ends_with("  and 200 more\n"));
    }
}
