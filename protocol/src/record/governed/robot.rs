//! Record values for robots and their rights.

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
    /// A counter that increases with each change that invalidates existing log-ins.
    pub generation: u64,
    /// Its permissions as "namespace resource:action", ascending. The namespace is `/` for the system, `*` for all
    /// projects, or a project's name.
    pub permissions: Vec<String>,
    /// Whether it is locked out.
    pub disabled: bool,
    /// The expiry time.
    pub expires: Option<Timestamp>,
    /// The granted lifetime in days, for display. `None` is unlimited.
    pub days: Option<u32>,
    /// SHA-256 of its secret, which has 256 random bits.
    pub secret: [u8; 32],
    /// Free text.
    pub description: String,
    /// The account that created it.
    pub creator: String,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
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

/// A system robot's permissions in one project. They are stored in that project's scope, so that other sites do not
/// learn of them. The key is the robot's name, but they do not apply to a later robot of that name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RobotRights {
    /// The robot's id.
    pub robot: u32,
    /// The creation time of the robot.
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
