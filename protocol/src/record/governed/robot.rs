//! Robots and their rights, as records hold them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// An account for programs. Its name is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Robot {
    /// Its id.
    pub id: u32,
    /// Raised by each change that ends what was logged in before.
    pub generation: u64,
    /// What it may do where: "namespace resource:action", ascending; the namespace is `/` for the system, `*` for all
    /// projects, or a project's name.
    pub permissions: Vec<String>,
    /// Whether it is shut out for now.
    pub disabled: bool,
    /// Until when it lives.
    pub expires: Option<Timestamp>,
    /// How many days it was given, for show; `None`: for ever.
    pub days: Option<u32>,
    /// SHA-256 of its secret, which has 256 random bits.
    pub secret: [u8; 32],
    /// Free text.
    pub description: String,
    /// Who made it.
    pub creator: String,
    /// When it was made.
    pub created: Timestamp,
    /// When it was changed last.
    pub updated: Timestamp,
    /// Whether its pulls do not count as a use of the image. Older sites count them, and so keep more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_pulls: bool,
}

layout!(Robot {
    base: [id, generation, permissions, disabled, expires, days, secret, description, creator, created, updated];
    1 => ignore_pulls, level 2, optional;
});

impl KindValue for Robot {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, mut later: Self) -> Self {
        later.permissions.retain(|permission| earlier.permissions.contains(permission));
        Self {
            expires: earlier.expires.into_iter().chain(later.expires).min(),
            disabled: earlier.disabled || later.disabled,
            ignore_pulls: earlier.ignore_pulls && later.ignore_pulls,
            generation: earlier.generation.max(later.generation),
            ..later
        }
    }

    fn strictest(self) -> Self {
        Self { permissions: Vec::new(), disabled: true, ..self }
    }
}

/// What a robot of the system may do in one project. It stands with that project, so that no other site learns of it. Its key
/// is the robot's name; it is the right of one robot alone, and of no later one of that name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RobotRights {
    /// The robot's id.
    pub robot: u32,
    /// When the robot was made.
    pub created: Timestamp,
    /// "resource:action".
    pub permissions: BTreeSet<String>,
}

layout!(RobotRights {
    base: [robot, created, permissions];
});

impl KindValue for RobotRights {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, mut later: Self) -> Self {
        later.permissions.retain(|permission| earlier.permissions.contains(permission));
        later
    }

    fn strictest(self) -> Self {
        Self { permissions: BTreeSet::new(), ..self }
    }
}
