//! [`Action`]: one step of a history, as data. The modules perform the steps, and tell the model what was promised.
//!
//! A new action is a variant here, an arm of [`dispatch`], and a row of the table in `generate`.

mod content;
pub(crate) mod deployments;
pub(crate) mod faults;
mod planted;
pub(crate) mod removers;
mod rights;
pub(crate) mod rules;
mod sites;
pub(crate) mod undo;
pub(crate) mod views;

use std::fmt;
use std::time::Duration;

pub(crate) use planted::PlantedFault;
use serde::{Deserialize, Serialize};

use crate::names::{Demand, Key, Origin, Project, Right, Site, Tag};
use crate::oracles;
use crate::reply::Reply;
use crate::world::World;

/// `at` is the site at which a user acts, or which a fault strikes. `image` is a number of `images`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
#[rustfmt::skip]
pub(crate) enum Action {
    Push { at: Site, project: Project, tag: Tag, image: u8 },
    Pull { at: Site, project: Project, tag: Tag },
    Sign { at: Site, project: Project, image: u8 },
    MoveTag { at: Site, project: Project, tag: Tag, image: u8 },
    DeleteTag { at: Site, project: Project, tag: Tag },
    DeleteImage { at: Site, project: Project, image: u8 },
    RestoreTag { at: Site, project: Project, tag: Tag },
    RestoreImage { at: Site, project: Project, image: u8 },
    Rollback { at: Site, project: Project, tag: Tag },
    /// Moves a tag at one site only.
    Canary { at: Site, project: Project, tag: Tag, image: u8, site: Site, is_hold: bool },
    EndCanary { at: Site, project: Project, tag: Tag, site: Site },
    PullCached { at: Site, origin: Origin, is_visitor: bool },
    /// The upstream moves its tag.
    Publish { origin: Origin, image: u8 },

    /// Pushes a deployment that needs these images.
    Deploy { at: Site, project: Project, images: Vec<u8> },
    FollowDeployment { at: Site, project: Project },
    RollBackDeployment { at: Site, project: Project },

    Label { at: Site, project: Project, image: u8 },
    /// Restores an image with the tags that the recycle bin lists for it.
    RestoreListed { at: Site, project: Project, image: u8 },
    /// Ends all faults, deletes a tag, its image or its repository, restores that, and compares all answers.
    DeleteAndRestore { at: Site, project: Project, tag: Tag, extent: undo::Extent },
    /// Replaces the site's set of images in use.
    ReportInUse { at: Site, project: Project, tag: Tag },
    /// Creates a retention rule that keeps untagged images too.
    KeepUntagged { at: Site, project: Project },
    /// Ends all faults, pulls an image by its digest, runs a remover, and checks what the rules keep.
    CleanUp { at: Site, project: Project, remover: removers::Remover, pulled: u8 },

    /// Creates or changes the one policy of a project. `to` is a selector of sites.
    Policy { at: Site, project: Project, to: String, newest: Option<u8>, prunes: bool },
    DeletePolicy { at: Site, project: Project },
    /// Sets whether only the first site contacts the upstream, as at the start.
    LimitFetching { at: Site, is_limited: bool },
    /// Creates the rule if it is missing, and runs it.
    Retention { at: Site, project: Project, newest: u8 },
    Prune { at: Site },
    CollectGarbage { at: Site, is_now: bool },
    Gate { at: Site, project: Project, demand: Demand },
    RemoveGates { at: Site, project: Project },
    Block { at: Site, project: Project, image: u8 },
    Unblock { at: Site, project: Project, image: u8 },

    Grant { at: Site, right: Right },
    EndRight { at: Site, right: Right },
    /// Changes another field of what gives a right. That must not bring back what another site has ended.
    EditRight { at: Site, right: Right },

    /// Takes all projects but `library` from a site.
    TakeProjects { at: Site, site: Site },
    GiveProjects { at: Site, site: Site },
    Join { at: Site, site: Site },
    Remove { at: Site, site: Site },
    Revoke { at: Site, site: Site },

    Cut { at: Site },
    /// Two sites can't reach each other, although their lines work.
    Separate { at: Site, site: Site },
    LosePackets { at: Site, percent: u8 },
    Kill { at: Site },
    PowerCut { at: Site },
    /// The power fails after so many further writes to the disk.
    PowerCutInPush { at: Site, project: Project, tag: Tag, image: u8, writes: usize },
    /// Ends all faults, pushes with two regions demanded, and cuts off the site's whole region at the 201.
    LoseRegion { at: Site, project: Project, tag: Tag, image: u8 },
    FillDisk { at: Site, free_kib: u64 },
    SetClock { at: Site, seconds_ahead: i64 },
    FailUpstream,
    /// Ends the faults of one machine.
    Mend { at: Site },

    /// Ends all faults, and reads all views at an authority. The next four begin in the same way.
    ReadViews { at: Site },
    /// The views are read while a site is away, after some actions at the first site.
    StayAway { site: Site, during: Vec<Action> },
    /// The views are read while a site has another name.
    Rename { site: Site },
    /// The views are read while a site's machines run an image.
    UseImage { at: Site, project: Project, tag: Tag },
    /// The views predict an action, which is then performed.
    Predict { obstacle: Option<views::Obstacle>, action: Box<Action> },
    /// Presses *Test* at the first site, and reads the views of the upstream.
    TestUpstream,
    /// The views are read while the directory of a user is disabled.
    DisableDirectory,
    /// Signs an image with a key, in a project that trusts only `ci`.
    SignWith { at: Site, project: Project, image: u8, key: Key },
    /// Leaves a layer without a manifest, and compares the status with the disk after two garbage collections.
    LeaveGarbage { at: Site },
    CacheFor { at: Site, seconds: u64 },
    Except { at: Site, project: Project, image: u8 },

    Wait { seconds: u64 },
    /// All machines are suspended.
    Skip { hours: u64 },
    /// Asks the oracles that hold at any time.
    Check,
    /// Ends all faults, waits until the sites agree, and asks the oracles.
    Settle,
    /// Only the tests of the oracles do this.
    Plant { fault: PlantedFault },
}

impl fmt::Display for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&serde_json::to_string(self).unwrap())
    }
}

impl Action {
    /// The site in its field `at`.
    pub(crate) fn place(&self) -> Option<Site> {
        serde_json::from_value(serde_json::to_value(self).unwrap()["at"].take()).ok()
    }
}

/// Performs an action. Any list of actions is a valid history, so that a failing one can be shrunk.
pub(crate) fn perform(world: &mut World, action: &Action) -> Reply {
    if action.place().is_some_and(|site| !world.members.contains_key(&site)) {
        return Reply::skipped("there is no such site");
    }
    let is_final_delete = oracles::deleted::is_final(world, action);
    let reply = dispatch(world, action);
    world.model.deleted.note(action, is_final_delete, &reply);
    let has_disk_fault = matches!(action, Action::PowerCutInPush { .. }) || !world.model.past.full_disks.is_empty();
    assert!(reply.status != Some(500) || has_disk_fault, "an internal error without a fault of a disk: {reply}");
    reply
}

fn dispatch(world: &mut World, action: &Action) -> Reply {
    match *action {
        Action::Push { at, project, tag, image } => content::push(world, at, project, tag, image),
        Action::Pull { at, project, tag } => content::pull(world, at, project, tag),
        Action::Sign { at, project, image } => content::sign(world, at, project, image),
        Action::MoveTag { at, project, tag, image } => content::move_tag(world, at, project, tag, image),
        Action::DeleteTag { at, project, tag } => content::delete_tag(world, at, project, tag),
        Action::DeleteImage { at, project, image } => content::delete_image(world, at, project, image),
        Action::RestoreTag { at, project, tag } => content::restore_tag(world, at, project, tag),
        Action::RestoreImage { at, project, image } => content::restore_image(world, at, project, image),
        Action::Rollback { at, project, tag } => content::roll_back(world, at, project, tag),
        Action::Canary { at, project, tag, image, site, is_hold } => {
            content::start_canary(world, at, (project, tag), image, site, is_hold)
        }
        Action::EndCanary { at, project, tag, site } => content::end_canary(world, at, project, tag, site),
        Action::PullCached { at, origin, is_visitor } => content::pull_cached(world, at, origin, is_visitor),
        Action::Publish { origin, image } => done(|| world.upstream.publish(origin, image)),

        Action::Deploy { at, project, ref images } => deployments::deploy(world, at, project, images),
        Action::FollowDeployment { at, project } => deployments::follow(world, at, project),
        Action::RollBackDeployment { at, project } => deployments::roll_back(world, at, project),

        Action::Label { at, project, image } => undo::add_label(world, at, project, image),
        Action::RestoreListed { at, project, image } => undo::restore_listed(world, at, project, image),
        Action::DeleteAndRestore { at, project, tag, extent } => {
            undo::delete_and_restore(world, at, project, tag, extent)
        }
        Action::ReportInUse { at, project, tag } => removers::report_in_use(world, at, project, tag),
        Action::KeepUntagged { at, project } => removers::keep_untagged(world, at, project),
        Action::CleanUp { at, project, remover, pulled } => removers::clean_up(world, at, project, remover, pulled),

        Action::Policy { at, project, ref to, newest, prunes } => {
            rules::set_policy(world, at, project, to, newest, prunes)
        }
        Action::DeletePolicy { at, project } => rules::delete_policy(world, at, project),
        Action::LimitFetching { at, is_limited } => rules::limit_fetching(world, at, is_limited),
        Action::Retention { at, project, newest } => rules::run_retention(world, at, project, newest),
        Action::Prune { at } => rules::prune(world, at),
        Action::CollectGarbage { at, is_now } => rules::collect_garbage(world, at, is_now),
        Action::Gate { at, project, demand } => rules::add_gate(world, at, project, demand),
        Action::RemoveGates { at, project } => rules::remove_gates(world, at, project),
        Action::Block { at, project, image } => rules::block(world, at, project, image),
        Action::Unblock { at, project, image } => rules::unblock(world, at, project, image),

        Action::Grant { at, right } => rights::grant(world, at, right),
        Action::EndRight { at, right } => rights::end(world, at, right),
        Action::EditRight { at, right } => rights::edit(world, at, right),

        Action::TakeProjects { at, site } => sites::take_projects(world, at, site),
        Action::GiveProjects { at, site } => sites::give_projects(world, at, site),
        Action::Join { at, site } => sites::join(world, at, site),
        Action::Remove { at, site } => sites::remove(world, at, site),
        Action::Revoke { at, site } => sites::revoke(world, at, site),

        Action::Cut { at } => done(|| faults::cut(world, at)),
        Action::Separate { at, site } => done(|| faults::separate(world, at, site)),
        Action::LosePackets { at, percent } => done(|| faults::lose_packets(world, at, percent)),
        Action::Kill { at } => done(|| faults::kill(world, at)),
        Action::PowerCut { at } => done(|| faults::cut_power(world, at)),
        Action::PowerCutInPush { at, project, tag, image, writes } => {
            faults::cut_power_in_push(world, at, (project, tag), image, writes)
        }
        Action::LoseRegion { at, project, tag, image } => faults::lose_region(world, at, (project, tag), image),
        Action::FillDisk { at, free_kib } => done(|| faults::fill_disk(world, at, free_kib)),
        Action::SetClock { at, seconds_ahead } => done(|| faults::set_clock(world, at, seconds_ahead)),
        Action::FailUpstream => done(|| world.upstream.set_failing(true)),
        Action::Mend { at } => done(|| faults::mend(world, at)),

        Action::ReadViews { at } => views::read_views(world, at),
        Action::StayAway { site, ref during } => views::stay_away(world, site, during),
        Action::Rename { site } => views::rename(world, site),
        Action::UseImage { at, project, tag } => views::use_image(world, at, project, tag),
        Action::Predict { obstacle, ref action } => views::predict(world, obstacle, action),
        Action::TestUpstream => views::test_upstream(world),
        Action::DisableDirectory => views::disable_directory(world),
        Action::SignWith { at, project, image, key } => views::sign_with(world, at, project, image, key),
        Action::LeaveGarbage { at } => views::leave_garbage(world, at),
        Action::CacheFor { at, seconds } => views::cache_for(world, at, seconds),
        Action::Except { at, project, image } => views::except(world, at, project, image),

        Action::Wait { seconds } => done(|| virtual_fleet::advance(Duration::from_secs(seconds))),
        Action::Skip { hours } => faults::skip(world, hours),
        Action::Check => done(|| oracles::check(world)),
        Action::Settle => done(|| oracles::settle(world)),
        Action::Plant { fault } => done(|| planted::plant(world, fault)),
    }
}

/// Performs an action that nobody can refuse.
fn done(act: impl FnOnce()) -> Reply {
    act();
    Reply::done()
}
