//! The sites, projects and tags of all histories. They are few, so that actions collide.

use serde::{Deserialize, Serialize};
use signatures::testing::TestKey;

/// The sites with which a history begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fleet {
    /// Two authorities and a shop.
    Three,
    /// Two authorities, a hub and two shops. A third shop may join.
    Full,
}

impl Fleet {
    pub(crate) fn first_sites(self) -> &'static [Site] {
        match self {
            Self::Three => &[Site::Hq, Site::Standby, Site::Shop],
            Self::Full => &[Site::Hq, Site::Standby, Site::Hub, Site::Shop, Site::Kiosk],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Site {
    /// The authority that founds the mesh. It alone has the upstream's login.
    Hq,
    /// The second authority.
    Standby,
    /// A site that others can dial, and that is no authority.
    Hub,
    /// A shop. All shops only dial out.
    Shop,
    /// A metered shop.
    Kiosk,
    /// A shop that joins later.
    Annex,
}

impl Site {
    pub(crate) const AUTHORITIES: [Self; 2] = [Self::Hq, Self::Standby];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Hq => "hq",
            Self::Standby => "standby",
            Self::Hub => "hub",
            Self::Shop => "shop",
            Self::Kiosk => "kiosk",
            Self::Annex => "annex",
        }
    }

    /// The value of its label `tier`.
    pub(crate) fn tier(self) -> &'static str {
        match self {
            Self::Hq | Self::Standby => "office",
            Self::Hub => "hub",
            Self::Shop | Self::Kiosk | Self::Annex => "shop",
        }
    }

    /// The value of its label `region`. Each region has an authority.
    pub(crate) fn region(self) -> &'static str {
        match self {
            Self::Hq | Self::Shop | Self::Annex => "north",
            Self::Standby | Self::Hub | Self::Kiosk => "south",
        }
    }

    pub(crate) fn is_authority(self) -> bool {
        Self::AUTHORITIES.contains(&self)
    }
}

/// A project that takes pushes. Each has one repository of images, and one of deployments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Project {
    /// It is public, and every site carries it.
    Library,
    /// It begins as private. Its rights change, and sites may lose it.
    Team,
}

impl Project {
    pub(crate) const ALL: [Self; 2] = [Self::Library, Self::Team];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Library => "library",
            Self::Team => "team",
        }
    }

    pub(crate) fn repository(self) -> &'static str {
        match self {
            Self::Library => "library/app",
            Self::Team => "team/app",
        }
    }

    pub(crate) fn deployments(self) -> &'static str {
        match self {
            Self::Library => "library/deploy",
            Self::Team => "team/deploy",
        }
    }
}

/// A repository of the upstream. The public project `cache` caches both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    Public,
    /// Only the login opens it.
    Private,
}

impl Origin {
    pub(crate) const ALL: [Self; 2] = [Self::Public, Self::Private];

    /// Its name at the upstream.
    pub(crate) fn repository(self) -> &'static str {
        match self {
            Self::Public => "vendor/base",
            Self::Private => "vendor/secret",
        }
    }

    /// Its name at the sites.
    pub(crate) fn cached(self) -> String {
        format!("cache/{}", self.repository())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Tag {
    Prod,
    V1,
    V2,
}

impl Tag {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Prod => "prod",
            Self::V1 => "v1",
            Self::V2 => "v2",
        }
    }
}

/// A way into the project `team`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Right {
    /// The project is public.
    Public,
    /// The user `ann` is a member.
    Member,
    /// The project has the robot `till`.
    Robot,
}

/// The rule by which a gate refuses images.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Demand {
    /// Any signature, by Harbor's switch.
    Signature,
    /// A scan result. No site scans, so no image passes.
    Scan,
    /// The same, and pushed tags wait for it.
    ScanBeforeTag,
}

/// A key that signs images.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Key {
    /// The sites trust it, under this name.
    Ci,
    /// No site knows it.
    Foreign,
}

impl Key {
    pub(crate) fn pair(self) -> TestKey {
        TestKey::from_seed(self as u8)
    }
}
