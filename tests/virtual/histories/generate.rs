//! Draws a history from a seed.
//!
//! Each history leaves out some kinds of actions and favours one project, so that the rest meet each other often.

use simulations::Rng;

use crate::actions::Action;
use crate::actions::removers::Remover;
use crate::actions::undo::Extent;
use crate::actions::views::Obstacle;
use crate::history::History;
use crate::images::INDEX;
use crate::names::{Demand, Fleet, Key, Origin, Project, Right, Site, Tag};

/// The number of actions of an ordinary history.
pub(crate) const LENGTH: usize = 30;

const MINUTE: i64 = 60;
const DAY: i64 = 24 * 60 * MINUTE;
const CLOCK_ERRORS: [i64; 9] =
    [5, -5, 8 * MINUTE, -8 * MINUTE, 120 * MINUTE, 3 * DAY, -3 * DAY, 400 * DAY, -3650 * DAY];

/// The weight of a kind of action, and how to draw one.
type Kind = (u64, fn(&mut Draw) -> Action);

/// The kinds that every history has.
#[rustfmt::skip]
const BASICS: &[Kind] = &[
    (14, Draw::push),
    (6, |draw| { let (project, tag, _) = draw.pushed(); Action::Pull { at: draw.site(), project, tag } }),
    (6, |draw| Action::Wait { seconds: draw.among(&[1, 1, 3, 3, 3, 10, 35]) }),
    (5, |draw| Action::Cut { at: draw.faulty_site() }),
    (5, Draw::mend),
    (2, |_| Action::Check),
    (1, |_| Action::Settle),
];

/// The features and faults. A history has each group or lacks it.
#[rustfmt::skip]
const GROUPS: &[&[Kind]] = &[
    &[
        (3, |draw| { let (project, _, image) = draw.pushed(); Action::MoveTag { at: draw.site(), project, tag: draw.tag_in(project), image } }),
        (3, |draw| { let (project, tag, _) = draw.pushed(); Action::Rollback { at: draw.site(), project, tag } }),
    ],
    &[
        (3, |draw| { let (project, tag, _) = draw.deleted_next(); Action::DeleteTag { at: draw.site(), project, tag } }),
        (4, |draw| { let (project, _, image) = draw.deleted_next(); Action::DeleteImage { at: draw.site(), project, image } }),
        (2, |draw| { let (project, tag, _) = draw.deleted(); Action::RestoreTag { at: draw.site(), project, tag } }),
        (2, |draw| { let (project, _, image) = draw.deleted(); Action::RestoreImage { at: draw.site(), project, image } }),
        (2, |draw| Action::CollectGarbage { at: draw.site(), is_now: draw.one_in(2) }),
    ],
    &[
        (2, |draw| { let (project, tag, _) = draw.pushed(); Action::DeleteAndRestore { at: draw.site(), project, tag, extent: draw.among(&[Extent::Tag, Extent::Image, Extent::Image, Extent::Repository]) } }),
        (2, |draw| { let (project, _, image) = draw.pushed(); Action::Label { at: draw.authority(), project, image } }),
        (1, |draw| { let (project, _, image) = draw.pushed(); Action::Sign { at: draw.site(), project, image } }),
        (1, |draw| { let (project, _, image) = draw.deleted(); Action::RestoreListed { at: draw.site(), project, image } }),
    ],
    &[
        (3, |draw| { let (project, tag, _) = draw.pushed(); Action::ReportInUse { at: draw.site(), project, tag } }),
        (1, |draw| Action::KeepUntagged { at: draw.authority(), project: draw.project() }),
        (2, |draw| { let (project, _, pulled) = draw.pushed(); Action::CleanUp { at: draw.authority(), project, remover: draw.among(&[Remover::Retention, Remover::Untagged, Remover::Untagged, Remover::Quota]), pulled } }),
        (1, |draw| { let (project, _, pulled) = draw.pushed(); Action::CleanUp { at: draw.site(), project, remover: draw.among(&[Remover::Pruning, Remover::Eviction]), pulled } }),
    ],
    &[
        (4, Draw::canary),
        (2, Draw::end_canary),
    ],
    &[
        (5, |draw| Action::PullCached { at: draw.site(), origin: draw.among(&Origin::ALL), is_visitor: draw.one_in(3) }),
        (1, |draw| Action::Publish { origin: draw.among(&Origin::ALL), image: draw.among(&[1, 2]) }),
        (1, |draw| Action::LimitFetching { at: draw.authority(), is_limited: draw.one_in(4) }),
        (1, |_| Action::FailUpstream),
    ],
    &[
        (6, Draw::policy),
        (1, |draw| Action::DeletePolicy { at: draw.authority(), project: draw.project() }),
        (2, |draw| Action::Prune { at: draw.site() }),
    ],
    &[(3, |draw| Action::Retention { at: draw.authority(), project: draw.project(), newest: draw.among(&[1, 2]) })],
    &[
        (2, Draw::gate),
        (1, |draw| Action::RemoveGates { at: draw.authority(), project: draw.project() }),
        (2, |draw| { let (project, _, image) = draw.pushed(); Action::Sign { at: draw.site(), project, image } }),
        (2, |draw| { let (project, _, image) = draw.pushed(); Action::Block { at: draw.authority(), project, image } }),
        (1, |draw| { let (project, _, image) = draw.pushed(); Action::Unblock { at: draw.authority(), project, image } }),
    ],
    &[
        (2, |draw| draw.change_right(|at, right| Action::Grant { at, right })),
        (5, |draw| draw.change_right(|at, right| Action::EndRight { at, right })),
        (4, |draw| draw.change_right(|at, right| Action::EditRight { at, right })),
    ],
    &[
        (2, |draw| Action::TakeProjects { at: draw.authority(), site: draw.ordinary_site() }),
        (2, |draw| Action::GiveProjects { at: draw.authority(), site: draw.ordinary_site() }),
    ],
    &[
        (3, Draw::join),
        (1, |draw| Action::Remove { at: draw.authority(), site: draw.leaving_site() }),
        (1, |draw| Action::Revoke { at: draw.authority(), site: draw.leaving_site() }),
    ],
    &[
        (2, Draw::reading),
        (1, Draw::prediction),
        (1, |draw| match draw.pushed() {
            (project, _, image) if draw.one_in(4) => Action::Except { at: draw.authority(), project, image },
            (project, _, image) if draw.one_in(4) => Action::SignWith { at: draw.site(), project, image, key: draw.among(&[Key::Ci, Key::Foreign]) },
            _ if draw.one_in(4) => Action::DisableDirectory,
            _ if draw.one_in(4) => Action::LeaveGarbage { at: draw.site() },
            _ => Action::TestUpstream,
        }),
    ],
    &[
        (2, |draw| Action::Separate { at: draw.faulty_site(), site: draw.site() }),
        (2, |draw| Action::LosePackets { at: draw.faulty_site(), percent: draw.among(&[5, 30]) }),
    ],
    &[
        (1, |draw| Action::Kill { at: draw.site() }),
        (3, |draw| Action::PowerCut { at: draw.site() }),
        (2, Draw::power_cut_in_push),
        (1, |draw| { let (project, tag, image) = draw.pushed_next(); Action::LoseRegion { at: draw.site(), project, tag, image } }),
    ],
    &[(3, |draw| Action::FillDisk { at: draw.faulty_site(), free_kib: draw.among(&[0, 200, 1100, 4000]) })],
    &[(3, |draw| Action::SetClock { at: draw.faulty_site(), seconds_ahead: draw.among(&CLOCK_ERRORS) })],
    &[(4, |draw| Action::Skip { hours: draw.among(&[2, 25, 25, 8 * 24, 36 * 24]) })],
    &[
        (7, Draw::deployment),
        (5, |draw| Action::FollowDeployment { at: draw.site(), project: draw.project }),
        (1, |draw| Action::RollBackDeployment { at: draw.site(), project: draw.project }),
    ],
];

/// The history of a seed. Every fourth has the full fleet.
pub(crate) fn history(seed: u64, length: usize) -> History {
    let fleet = if seed.is_multiple_of(4) { Fleet::Full } else { Fleet::Three };
    let mut draw = Draw::new(seed, fleet);
    let groups = GROUPS.iter().copied().filter(|_| draw.one_in(2));
    let kinds: Vec<Kind> = groups.chain([BASICS]).flatten().copied().collect();
    let lots: Vec<_> = kinds.iter().flat_map(|(weight, kind)| (0..*weight).map(move |_| *kind)).collect();

    // Most actions need an image.
    let mut actions = vec![draw.push(), draw.push()];
    while actions.len() < length {
        let kind = draw.among(&lots);
        actions.push(kind(&mut draw));
    }
    History { seed, fleet, actions }
}

type Pushed = (Project, Tag, u8);

/// The source of choices. It remembers earlier ones, so that most actions find what they name.
struct Draw {
    random: Rng,
    fleet: Fleet,
    project: Project,
    /// The right that this history grants and ends.
    right: Right,
    has_granted: bool,
    canaries: Vec<(Project, Tag, Site)>,
    pushed: Vec<Pushed>,
    deleted: Vec<Pushed>,
    faulty: Vec<Site>,
    sites: Vec<Site>,
    gone: Vec<Site>,
}

impl Draw {
    fn new(seed: u64, fleet: Fleet) -> Self {
        let mut random = Rng::from_seed(seed).fork("history");
        let project = Project::ALL[random.index(2)];
        let right = [Right::Public, Right::Member, Right::Robot][random.index(3)];
        let sites = fleet.first_sites().to_vec();
        Self {
            random,
            fleet,
            project,
            right,
            has_granted: false,
            canaries: vec![],
            pushed: vec![],
            deleted: vec![],
            faulty: vec![],
            sites,
            gone: vec![],
        }
    }

    fn among<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.index(choices.len())]
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.random.below(count) == 0
    }

    fn site(&mut self) -> Site {
        self.sites[self.random.index(self.sites.len())]
    }

    fn authority(&mut self) -> Site {
        self.among(&Site::AUTHORITIES)
    }

    fn ordinary_site(&mut self) -> Site {
        let others = self.sites[Site::AUTHORITIES.len()..].to_vec();
        if others.is_empty() { Site::Shop } else { self.among(&others) }
    }

    /// The site may refuse to go, so later actions still name it.
    fn leaving_site(&mut self) -> Site {
        let site = self.ordinary_site();
        self.gone.push(site);
        site
    }

    fn faulty_site(&mut self) -> Site {
        let site = self.site();
        self.faulty.push(site);
        site
    }

    fn project(&mut self) -> Project {
        if self.one_in(3) { self.among(&Project::ALL) } else { self.project }
    }

    fn tag(&mut self) -> Tag {
        self.among(&[Tag::Prod, Tag::Prod, Tag::V1, Tag::V2])
    }

    /// A tag that was pushed to the project.
    fn tag_in(&mut self, project: Project) -> Tag {
        let tags = Vec::from_iter(self.pushed.iter().filter(|pushed| pushed.0 == project).map(|pushed| pushed.1));
        self.among(&tags)
    }

    fn pushed_next(&mut self) -> Pushed {
        let pushed = (self.project(), self.tag(), 1 + self.random.below(INDEX.into()) as u8);
        self.pushed.push(pushed);
        pushed
    }

    fn pushed(&mut self) -> Pushed {
        self.pushed[self.random.index(self.pushed.len())]
    }

    fn deleted_next(&mut self) -> Pushed {
        let pushed = self.pushed();
        self.deleted.push(pushed);
        pushed
    }

    fn deleted(&mut self) -> Pushed {
        self.deleted.last().copied().unwrap_or_else(|| self.pushed())
    }

    fn push(&mut self) -> Action {
        let (project, tag, image) = self.pushed_next();
        Action::Push { at: self.site(), project, tag, image }
    }

    fn power_cut_in_push(&mut self) -> Action {
        let (project, tag, image) = self.pushed_next();
        Action::PowerCutInPush { at: self.site(), project, tag, image, writes: self.random.index(130) }
    }

    fn canary(&mut self) -> Action {
        let (project, _, image) = self.pushed();
        let site = if self.one_in(3) { self.site() } else { Site::Shop };
        let tag = self.tag_in(project);
        self.canaries.push((project, tag, site));
        Action::Canary { at: self.authority(), project, tag, image, site, is_hold: self.one_in(3) }
    }

    /// A deployment of the last image that was pushed to a project, and of any other.
    fn deployment(&mut self) -> Action {
        let (project, _, any) = self.pushed();
        let last = self.pushed.iter().rfind(|pushed| pushed.0 == project).map_or(any, |pushed| pushed.2);
        Action::Deploy { at: self.site(), project, images: if any == last { vec![last] } else { vec![any, last] } }
    }

    fn end_canary(&mut self) -> Action {
        let Some((project, tag, site)) = self.canaries.pop() else { return self.canary() };
        Action::EndCanary { at: self.authority(), project, tag, site }
    }

    /// Ends or edits the right. It is granted first, unless an earlier action has done that.
    fn change_right(&mut self, change: fn(Site, Right) -> Action) -> Action {
        if std::mem::replace(&mut self.has_granted, true) {
            return change(self.authority(), self.right);
        }
        Action::Grant { at: self.authority(), right: self.right }
    }

    fn policy(&mut self) -> Action {
        Action::Policy {
            at: self.authority(),
            project: self.project(),
            to: self.among(&["*", "*", "tier=shop", "tier=office"]).to_owned(),
            newest: self.among(&[None, Some(1), Some(2)]),
            prunes: self.one_in(3),
        }
    }

    fn gate(&mut self) -> Action {
        let demand = self.among(&[Demand::Signature, Demand::Signature, Demand::Scan, Demand::ScanBeforeTag]);
        Action::Gate { at: self.authority(), project: self.project(), demand }
    }

    /// A situation in which the views are read.
    fn reading(&mut self) -> Action {
        let at = Site::Hq;
        let (project, tag, image) = self.pushed();
        let change = match self.random.below(3) {
            0 => Action::Rollback { at, project, tag },
            1 => Action::MoveTag { at, project, tag: self.tag_in(project), image },
            _ => Action::Push { at, project, tag: self.tag(), image: 1 + self.random.below(INDEX.into()) as u8 },
        };
        match self.random.below(6) {
            0 => Action::ReadViews { at: self.authority() },
            1 => Action::Rename { site: self.ordinary_site() },
            2 => Action::UseImage { at: self.site(), project, tag },
            _ => Action::StayAway { site: self.ordinary_site(), during: vec![change] },
        }
    }

    /// An action that a view predicts. Only those that `why` explains meet an obstacle.
    fn prediction(&mut self) -> Action {
        let (project, tag, image) = self.pushed();
        let kind = self.random.below(10);
        let action = match kind {
            0 | 1 => self.push(),
            2 => Action::DeleteTag { at: self.site(), project, tag },
            3 => Action::DeleteImage { at: self.site(), project, image },
            4 => Action::MoveTag { at: self.site(), project, tag: self.tag_in(project), image },
            5 => Action::Rollback { at: self.site(), project, tag },
            6 => self.end_canary(),
            7 => Action::Retention { at: self.authority(), project, newest: 1 },
            8 => Action::CollectGarbage { at: self.site(), is_now: false },
            _ => Action::Grant { at: self.authority(), right: Right::Member },
        };
        let obstacle = self.among(&[None, Some(Obstacle::Quota), Some(Obstacle::ReadOnly), Some(Obstacle::Immutable)]);
        Action::Predict { obstacle: obstacle.filter(|_| kind < 4), action: Box::new(action) }
    }

    fn join(&mut self) -> Action {
        if self.gone.is_empty() && self.fleet == Fleet::Three {
            return Action::Remove { at: self.authority(), site: self.leaving_site() };
        }
        let site = self.gone.pop().unwrap_or(Site::Annex);
        if !self.sites.contains(&site) {
            self.sites.push(site);
        }
        Action::Join { at: self.authority(), site }
    }

    fn mend(&mut self) -> Action {
        if self.faulty.is_empty() {
            return Action::Cut { at: self.faulty_site() };
        }
        Action::Mend { at: self.faulty.swap_remove(self.random.index(self.faulty.len())) }
    }
}
