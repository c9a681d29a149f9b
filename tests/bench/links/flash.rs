//! The row `flash`: the bytes that reach a shop's disk, counted by the kernel at a loop device with ext4.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use tempfile::TempDir;
use tests::net::{Network, Shape};

use super::pull::Pull;
use super::sheet::Case;
use super::site::{Site, Sites, Tagged};
use super::{Rig, SET_UP};
use crate::load::now;
use crate::report::Bar;

/// An event, given the hub, the shops and an image that they store; its interval; and its bar in kilobytes.
type Load = (fn(&Site, &[Site], &Tagged, u32), Duration, f64);

pub(super) fn run(rig: &Rig<'_>) {
    let push: Load = (
        |hub, _, _, number| hub.publish(&Tagged { tag: format!("v{number}"), ..Tagged::new("app", &[100_000]) }, []),
        Duration::from_secs(86_400) / 5000,
        50.0,
    );
    let warm: Load = (|_, shops, image, _| pull(shops, image), Duration::from_secs(10), 20.0);
    let cases = [("a push elsewhere, 5,000 a day".to_owned(), push), ("a warm pull, every 10 s".to_owned(), warm)];
    rig.side_by_side(cases.len(), &cases, |case, load, _| measure(rig, case, load));
}

fn pull(shops: &[Site], image: &Tagged) {
    for shop in shops {
        Pull::start(shop, image).finish(SET_UP).expect("the shop serves the image");
    }
}

fn measure(rig: &Rig<'_>, case: &Case<'_>, &(event, interval, most): &Load) {
    let (network, line) = (Network::new(1), Shape::line(10, 80));
    let (office, disks) = (network.host(line), Vec::from_iter((0..rig.plan.rounds).map(|_| Disk::new(rig))));
    let hosts = Vec::from_iter(disks.iter().map(|_| network.host_behind_nat(line)));
    let hub = Sites::new(rig, case.name()).hub(&office);
    let shops = disks.iter().zip(&hosts).zip(1..).flat_map(|((disk, host), number)| {
        Sites::new(rig, case.name())
            .stored_in(&disk.folder)
            .unconfigured(&hub, &[(format!("shop-{number}"), host, &[])])
    });
    let (shops, image) = (Vec::from_iter(shops), Tagged::new("app", &[100_000]));
    hub.publish(&image, &shops);
    pull(&shops, &image);
    // A new site saves its peers, and takes its first snapshot.
    sleep(Duration::from_secs(rig.scaled(120, 0)));
    let (before, begin) = (Vec::from_iter(disks.iter().map(Disk::counts)), now());
    let events = rig.scaled(Duration::from_secs(600).div_duration_f64(interval) as u32, 1);
    for number in 1..=events {
        event(&hub, &shops, &image, number);
        sleep((interval * number).saturating_sub(begin.elapsed()));
    }
    let after = Vec::from_iter(disks.iter().map(Disk::counts));
    for (at, (figure, bar)) in [("KB written", Some(Bar::AtMost(most))), ("flushes", None)].into_iter().enumerate() {
        case.rounds(figure, bar, before.iter().zip(&after).map(|(from, to)| (to[at] - from[at]) / f64::from(events)));
    }
}

/// A mounted file system in a file.
struct Disk {
    folder: PathBuf,
    _home: TempDir,
}

fn output(command: &mut Command) -> String {
    let output = command.output().expect("the program is installed");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

impl Disk {
    fn new(rig: &Rig<'_>) -> Self {
        let home = tempfile::tempdir_in(&rig.ground.dir).expect("the disk's directory");
        let (file, folder) = (home.path().join("disk"), home.path().join("mounted"));
        output(
            Command::new("mkfs.ext4").args(["-q", "-E", "lazy_itable_init=0,lazy_journal_init=0"]).arg(&file).arg("8G"),
        );
        output(Command::new("mount").args(["-o", "loop,X-mount.mkdir"]).arg(&file).arg(&folder));
        Self { folder, _home: home }
    }

    /// The kilobytes written so far, and the flushes.
    fn counts(&self) -> [f64; 2] {
        output(Command::new("sync").arg("-f").arg(&self.folder));
        let device = output(Command::new("mountpoint").arg("-d").arg(&self.folder));
        let stat = fs::read_to_string(format!("/sys/dev/block/{device}/stat")).expect("the device's statistics");
        let fields: Vec<f64> = stat.split_whitespace().filter_map(|field| field.parse().ok()).collect();
        [fields[6] * 0.512, fields[15]]
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if !Command::new("umount").arg("--lazy").arg(&self.folder).status().is_ok_and(|status| status.success()) {
            eprintln!("  {} stays mounted", self.folder.display());
        }
    }
}
