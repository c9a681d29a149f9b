//! Record values that map the tokens of CI systems and clusters to robots.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// Lets the tokens of an issuer that have certain claims log in as a robot. Its id is its key, and its record is in the
/// scope of the robot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadTrust {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Free text.
    pub description: String,
    /// Whether its tokens are refused.
    pub disabled: bool,
    /// The required value of `iss`.
    pub issuer: String,
    /// The value that `aud` must contain.
    pub audience: String,
    /// Claims that must all be there, each as `NAME=VALUE`.
    pub claims: BTreeSet<String>,
    /// The robot: `NAME`, or `PROJECT+NAME`.
    pub robot: String,
    /// The issuer's key set as JSON; empty if authorities fetch it.
    pub keys: String,
    /// Further trusted certificates for that fetch, as PEM.
    pub certificates: String,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
}

layout!(WorkloadTrust {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => disabled, level 2, critical;
    5 => issuer, level 2, critical;
    6 => audience, level 2, critical;
    7 => claims, level 2, critical;
    8 => robot, level 2, critical;
    9 => keys, level 2, critical;
    10 => certificates, level 2, optional;
    11 => created, level 2, optional;
    12 => updated, level 2, optional;
});

impl KindValue for WorkloadTrust {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    /// A token needs the claims of both. Where they differ in anything else that admits a token, none is admitted.
    fn stricter(earlier: Self, later: Self) -> Self {
        let agree = (&earlier.issuer, &earlier.audience, &earlier.robot, &earlier.keys)
            == (&later.issuer, &later.audience, &later.robot, &later.keys);
        Self {
            disabled: earlier.disabled || later.disabled || !agree,
            claims: &earlier.claims | &later.claims,
            ..later
        }
    }

    fn strictest(self) -> Self {
        Self { disabled: true, ..self }
    }
}

/// The key set that an authority fetched for a [`WorkloadTrust`], under the same key and scope. It is a separate
/// record, so that a fetch never conflicts with an administrator's change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuerKeys {
    /// The issuer that published it.
    pub issuer: String,
    /// The key set as JSON.
    pub keys: String,
}

layout!(IssuerKeys {
    base: [];
    1 => issuer, level 2, critical;
    2 => keys, level 2, critical;
});

impl KindValue for IssuerKeys {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_admits_only_what_both_versions_admit() {
        let trust = |claim: &str, robot: &str| WorkloadTrust {
            claims: [claim.to_owned()].into(),
            robot: robot.into(),
            ..WorkloadTrust::default()
        };
        let both = WorkloadTrust::stricter(trust("a=1", "ci"), trust("b=2", "ci"));
        assert_eq!((both.claims.len(), both.disabled), (2, false));
        assert!(WorkloadTrust::stricter(trust("a=1", "ci"), trust("a=1", "release")).disabled);
    }
}
