//! Kinds of peers and the number of slots for each. [`Slots`] is the caller's plan, and [`Shares`] is derived from it.

use crate::roster::SitePlacement;

/// A peer's relation to this site, from the placements in both grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Behind the same uplink.
    Lan,
    /// May issue grants, and not behind the same uplink.
    Authority,
    /// None of these, and of another region.
    Far,
    /// None of these, and of the same region.
    Near,
}

impl Kind {
    /// All kinds, in the order in which their slots are filled.
    pub const ALL: [Self; 4] = [Self::Lan, Self::Authority, Self::Far, Self::Near];

    /// Returns the kind of a peer at `there` for a site at `here`.
    #[must_use]
    pub fn of(here: &SitePlacement, there: &SitePlacement) -> Self {
        if here.uplink.is_some() && here.uplink == there.uplink {
            Self::Lan
        } else if there.is_authority {
            Self::Authority
        } else if here.region != there.region {
            Self::Far
        } else {
            Self::Near
        }
    }

    pub(super) const fn index(self) -> usize {
        self as usize
    }
}

/// The planned number of neighbours of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slots {
    /// Behind the same uplink.
    pub lan: u8,
    /// Of the same region.
    pub near: u8,
    /// Of other regions.
    pub far: u8,
    /// Authorities.
    pub authority: u8,
    /// The most extra links for narrow audiences. Half of them may be inbound.
    pub audience: u8,
    /// Whether to leave the slots to sites of the same LAN, because traffic is paid by the byte.
    pub is_metered: bool,
}

impl Slots {
    /// The default plan: eight neighbours, and up to twelve with inbound requests.
    #[must_use]
    pub const fn usual() -> Self {
        Self { lan: 2, near: 2, far: 3, authority: 1, audience: 16, is_metered: false }
    }

    /// The metered plan: one hub, which takes no slot, and sites of the same LAN.
    #[must_use]
    pub const fn metered() -> Self {
        Self { audience: 4, is_metered: true, ..Self::usual() }
    }
}

/// The slot reservations for each kind.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shares {
    /// Slots of each kind.
    pub(super) plan: [usize; 4],
    /// Of these, for peers this site chose.
    pub(super) own: [usize; 4],
    /// The slots reserved for inbound peers of the kind, which other kinds cannot take.
    pub(super) asked: [usize; 4],
    /// All slots.
    pub(super) total: usize,
    /// Most neighbours outside audiences.
    pub(super) most: usize,
    /// Most links for audiences beyond those.
    pub(super) audience: usize,
    /// Whether `own` and `asked` are enforced. A test turns this off to show its effect.
    pub(super) is_guarded: bool,
}

impl Shares {
    pub(super) fn new(slots: Slots, is_guarded: bool) -> Self {
        let mut plan = [0; 4];
        for (kind, count) in [
            (Kind::Lan, slots.lan),
            (Kind::Near, slots.near),
            (Kind::Far, slots.far),
            (Kind::Authority, slots.authority),
        ] {
            plan[kind.index()] = usize::from(count);
        }
        let total: usize = plan.iter().sum();
        let most = total + total / 2;
        let mut own = plan.map(|count: usize| count.div_ceil(2));
        let mut asked = plan.map(|count| count / 2);
        // A single planned slot is this site's own. The spare slots beyond the plan still admit one inbound peer.
        for kind in Kind::ALL.map(Kind::index) {
            let reserved: usize = own.iter().chain(&asked).sum();
            if plan[kind] > 0 && asked[kind] == 0 && reserved < most {
                asked[kind] = 1;
            }
        }
        if !is_guarded {
            (own, asked) = ([0; 4], [0; 4]);
        }
        Self { plan, own, asked, total, most, audience: usize::from(slots.audience), is_guarded }
    }

    /// The minimum number of neighbours that this site chooses itself, of all kinds.
    pub(super) fn all_own(&self) -> usize {
        self.own.iter().sum()
    }
}
