//! Record values for named settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// A setting of the whole mesh. Its name is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingValue {
    /// The value, as JSON.
    pub value: String,
}

layout!(SettingValue {
    base: [value];
});

impl KindValue for SettingValue {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: the default of a setting may be laxer than its value. A new restriction is a setting with a new name.
    fn strictest(self) -> Self {
        self
    }
}

/// Settings of a project that clients of administration know by name, as text.
pub type Metadata = BTreeMap<String, String>;
