//! Record values for quotas.

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// The storage limit of a project.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The limit in bytes. `None` is unlimited.
    pub bytes: Option<u64>,
    /// The time it was set.
    pub updated: Timestamp,
}

layout!(Quota {
    base: [bytes, updated];
});

impl KindValue for Quota {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self { bytes: Some(0), ..self }
    }
}
