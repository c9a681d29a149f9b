//! The faults of lines, machines, disks and clocks, and their end.

use std::panic::{self, AssertUnwindSafe};
use std::thread;
use std::time::Duration;

use serde_json::json;
use virtual_fleet::advance;

use super::content;
use crate::images::Image;
use crate::names::{Project, Site, Tag};
use crate::oracles;
use crate::reply::Reply;
use crate::world::{Faults, World};

/// The size of a disk that is not full.
const CAPACITY: u64 = 1 << 40;

/// The most time that a history skips. Beyond it admissions end, and that of the first site may need the root key.
const MAX_SKIPPED: Duration = Duration::from_secs(55 * 24 * 3600);

pub(super) fn cut(world: &mut World, at: Site) {
    let member = world.member(at);
    member.faults.is_cut = true;
    member.machine.cut();
}

pub(super) fn separate(world: &World, at: Site, site: Site) {
    if let Some(other) = world.members.get(&site) {
        world.members[&at].machine.set_apart(other.machine, true);
    }
}

pub(super) fn lose_packets(world: &World, at: Site, percent: u8) {
    world.members[&at].machine.change_line(|line| line.loss = percent);
}

pub(super) fn kill(world: &mut World, at: Site) {
    world.member(at).node.kill9();
    restart(world, at);
}

pub(super) fn cut_power(world: &mut World, at: Site) {
    let member = world.member(at);
    member.machine.power_cut(&mut member.node);
    restart(world, at);
}

pub(super) fn cut_power_in_push(
    world: &mut World,
    at: Site,
    (project, tag): (Project, Tag),
    image: u8,
    writes: usize,
) -> Reply {
    let admin = world.admin(at);
    let member = world.member(at);
    let repository = project.repository();
    // Writes take no time, so only the disk itself can stop between two of them.
    let disk = member.machine.disk();
    disk.stop_after(disk.op_count() + writes);
    let reply = thread::scope(|threads| {
        let client = threads.spawn(|| content::upload(&admin, repository, tag.name(), &Image::new(repository, image)));
        while !disk.is_stopped() && !client.is_finished() {
            advance(Duration::from_micros(200));
        }
        member.machine.power_cut(&mut member.node);
        client.join().unwrap()
    });
    world.model.note_push(at, project, tag, image, reply.effect);
    restart(world, at);
    reply
}

/// An image that was acknowledged with two regions demanded is served while the region of its push is gone.
pub(super) fn lose_region(world: &mut World, at: Site, (project, tag): (Project, Tag), image: u8) -> Reply {
    let demand = |world: &mut World, regions: &str| {
        oracles::converge(world);
        let name = project.repository().split_once('/').unwrap().0;
        let reply = world.send(
            Site::Hq,
            "PUT",
            &format!("projects/{name}"),
            &json!({ "metadata": { "push_regions": regions } }),
        );
        oracles::converge(world);
        reply
    };
    let demanded = demand(world, "2");
    if !demanded.is_done() {
        return demanded;
    }
    let reply = content::push(world, at, project, tag, image);
    if reply.is_done() {
        let (lost, others): (Vec<_>, Vec<_>) = world.sites().into_iter().partition(|site| site.region() == at.region());
        lost.into_iter().for_each(|site| cut(world, site));
        let survivor = others.into_iter().find(|site| site.is_authority()).unwrap();
        let served =
            oracles::retry(Duration::from_secs(60), || oracles::pushes::check_served(world, survivor, project, image));
        oracles::report(served.err().map(|why| format!("pushes: without the region {}, {why}", at.region())));
    }
    demand(world, "1").expect_done();
    reply
}

/// Starts a node, and asks for its pushes before any peer can give them back.
fn restart(world: &mut World, at: Site) {
    let member = world.member(at);
    member.machine.cut();
    if panic::catch_unwind(AssertUnwindSafe(|| member.node.restart())).is_err() {
        oracles::report([format!("pushes: {} does not get ready by itself", at.name())]);
    }
    oracles::check_restarted(world, at);
}

/// Another program takes all space but so much.
pub(super) fn fill_disk(world: &mut World, at: Site, free_kib: u64) {
    world.model.past.full_disks.insert(at);
    let member = world.member(at);
    let disk = member.machine.disk();
    let space = disk.file_system().space(&member.node.data()).unwrap();
    disk.set_capacity(space.total - space.available + free_kib * 1024);
    member.faults.has_full_disk = true;
}

/// Only one clock is wrong at a time: sites that agree on a wrong time rightly believe it.
pub(super) fn set_clock(world: &mut World, at: Site, seconds_ahead: i64) {
    world.model.past.wrong_clocks.insert(at);
    world.model.past.has_future_records |= seconds_ahead > 10 * 60;
    for (site, member) in &mut world.members {
        member.faults.has_wrong_clock = *site == at;
        member.machine.set_clock_error(if *site == at { seconds_ahead } else { 0 });
    }
}

pub(super) fn skip(world: &mut World, hours: u64) -> Reply {
    let time = Duration::from_secs(hours * 3600);
    if world.model.past.skipped + time > MAX_SKIPPED {
        return Reply::skipped("admissions would end");
    }
    world.model.past.skipped += time;
    virtual_fleet::skip(time);
    advance(Duration::from_secs(1));
    Reply::done()
}

pub(super) fn mend(world: &mut World, at: Site) {
    let machine = world.members[&at].machine;
    for other in world.members.values() {
        machine.set_apart(other.machine, false);
    }
    machine.change_line(|line| line.loss = 0);
    machine.set_clock_error(0);
    let faults = &mut world.member(at).faults;
    if !faults.are_permanent {
        machine.connect();
        machine.disk().set_capacity(CAPACITY);
        *faults = Faults::default();
    }
}

pub(crate) fn mend_all(world: &mut World) {
    world.upstream.set_failing(false);
    for site in world.sites() {
        mend(world, site);
    }
}
