//! The mark that ties the records of one delete together, so that any site can undo exactly that delete.
//!
//! One transaction writes the deletes of an image, its parts, tags and labels in a row, all with one mark. The delete of
//! a tag has a value, and carries the mark in a field. The others have none, so theirs follows the actor's name. A tag
//! that is deleted alone has no mark, and neither has any delete of 0.6.0.

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::value::TagValue;
use crate::record::{RecordKind, StoredRecord, ValueLayout as _};

/// Both begin as the mark of a forwarded change does, which 0.6.0 leaves out of its events.
const OF_IMAGE: &str = " via:image-";
const OF_PART: &str = " via:part-";

/// The delete that a record belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionMark {
    /// A number that tells the delete from its author's neighbouring ones.
    pub id: u64,
    /// Whether the record is about something that went along with the image.
    pub is_part: bool,
    /// The time of the request, if that deleted the whole repository.
    pub repository: Option<Timestamp>,
}

impl DeletionMark {
    /// The mark of a record, if it has one.
    #[must_use]
    pub fn of(stored: &StoredRecord) -> Option<Self> {
        let body = stored.record.body()?;
        if body.kind == RecordKind::TAG {
            return TagValue::decode(stored.value.as_deref()?).ok()?.0.deletion;
        }
        Self::split(&body.actor).map(|(_, mark, _)| mark)
    }

    /// The text that follows the name of the actor.
    #[must_use]
    pub fn actor_suffix(self) -> String {
        let prefix = if self.is_part { OF_PART } else { OF_IMAGE };
        match self.repository {
            Some(at) => format!("{prefix}{:x}-{:x}", self.id, at.0),
            None => format!("{prefix}{:x}", self.id),
        }
    }

    /// The actor of a record without this mark.
    #[must_use]
    pub fn strip(actor: &str) -> String {
        Self::split(actor).map_or_else(|| actor.to_owned(), |(before, _, after)| format!("{before}{after}"))
    }

    fn split(actor: &str) -> Option<(&str, Self, &str)> {
        let of_part = actor.rsplit_once(OF_PART);
        let (before, rest) = of_part.or_else(|| actor.rsplit_once(OF_IMAGE))?;
        let (text, after) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
        let number = |text| u64::from_str_radix(text, 16).ok();
        let (id, repository) = match text.split_once('-') {
            Some((id, at)) => (id, Some(Timestamp(number(at)?))),
            None => (text, None),
        };
        Some((before, Self { id: number(id)?, is_part: of_part.is_some(), repository }, after))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mark_is_read_from_an_actor_and_leaves_the_rest() {
        let image = DeletionMark { id: 26, is_part: false, repository: None };
        let part = DeletionMark { id: 26, is_part: true, repository: Some(Timestamp(255)) };
        assert_eq!([image.actor_suffix(), part.actor_suffix()], [" via:image-1a", " via:part-1a-ff"]);
        for mark in [image, part] {
            let actor = format!("ann{} via:0123456789abcdef", mark.actor_suffix());
            assert_eq!(DeletionMark::split(&actor), Some(("ann", mark, " via:0123456789abcdef")));
            assert_eq!(DeletionMark::strip(&actor), "ann via:0123456789abcdef");
        }
        for unmarked in ["ann", "ann via:0123456789abcdef", "ann via:image-", "ann via:part-1-x"] {
            assert_eq!(DeletionMark::split(unmarked), None, "{unmarked}");
        }
    }
}
