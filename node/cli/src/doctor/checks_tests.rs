//! Tests of each check with synthetic facts.

use admin::testing::healthy;
use api_types::sites::{CongestionControl, MeshOverview, SiteOverview};
use base::config::{Config, TlsConfig};
use protocol::io::Space;

use super::super::facts::Facts;
use super::super::mounts::Mount;
use super::super::port::Port;
use super::super::probe::Fault;
use super::*;
use crate::failure::{Code, Failure};

const NOW: Timestamp = Timestamp(1_795_000_000_000);

fn sound() -> Facts {
    let mut status = healthy();
    status.snapshot = Some(Timestamp(NOW.0 - 60_000));
    Facts {
        config: Config::default(),
        config_errors: Vec::new(),
        login: None,
        directory: Directory::Present { owner: 1000, mode: 0o700 },
        user: 1000,
        mount: Some(Mount { point: "/".into(), kind: "ext4".into(), options: vec!["rw".into()] }),
        probe: Some(Ok(())),
        space: Some(Space { total: 100 << 30, available: 50 << 30 }),
        node: Ok(status),
        port: None,
        mesh: None,
        reachability: None,
        ready: Some(Ok(())),
        now: NOW,
        open_files: Some(65_536),
        falling_back: Vec::new(),
        failing_sources: Vec::new(),
        expiries: Vec::new(),
        password_files: Vec::new(),
    }
}

/// The checks that are not ok after a change, as `name: state`.
fn found(change: impl FnOnce(&mut Facts)) -> Vec<(&'static str, State)> {
    let mut facts = sound();
    change(&mut facts);
    let checks = all(&facts);
    for check in checks.iter().filter(|check| check.state != State::Ok) {
        assert!(check.effect.is_some() && check.fix.is_some(), "{} gives no advice", check.name);
    }
    checks.iter().filter(|check| check.state != State::Ok).map(|check| (check.name, check.state)).collect()
}

fn bbr() -> CongestionControl {
    CongestionControl { quic: "delay".into(), tcp: Some("bbr".into()) }
}

#[test]
fn a_sound_machine_has_nothing_to_mend() {
    assert_eq!(found(|_| {}), []);
    assert_eq!(all(&sound()).len(), 23);
}

#[test]
fn a_port_that_another_program_has_is_told_and_no_second_node_is_advised() {
    let unreachable = || Err(Failure::new(Code::Unreachable, "nobody there"));
    let ports = [
        Port::Free,
        Port::Taken(Some(("docker-registry".into(), 7))),
        Port::Taken(Some(("portolan".into(), 7))),
        Port::Taken(None),
        Port::Unusable("Permission denied".into()),
    ];
    for port in ports {
        for directory in [Directory::Missing, Directory::Present { owner: 1000, mode: 0o700 }] {
            let facts =
                Facts { node: unreachable(), port: Some(port.clone()), directory: directory.clone(), ..sound() };
            let checks = all(&facts);
            let listener = checks.iter().find(|check| check.name == "listener").unwrap();
            assert_eq!(listener.state == State::Fail, port != Port::Free, "{port:?}");
            let serves = |check: &&Check| check.fix.as_ref().is_some_and(|fix| fix.contains("portolan serve"));
            let advised = checks.iter().any(|check| serves(&check));
            let is_alone = matches!(&port, Port::Taken(Some((name, _))) if name == "docker-registry");
            assert!(!advised || is_alone || directory != Directory::Missing, "{port:?}, {directory:?}");
        }
    }
    let facts = Facts { node: unreachable(), port: Some(Port::Taken(Some(("nginx".into(), 7)))), ..sound() };
    assert!(listener(&facts).cause.contains("nginx (process 7)"));
}

#[test]
fn a_mesh_that_hangs_on_one_site() {
    let day = |n: u64| NOW.0 + n * 86_400_000;
    let site = |authority| SiteOverview { standing: "in".into(), authority, ..SiteOverview::default() };
    let mesh = |authorities: &[bool], root_is_here, ends| {
        let sites = authorities.iter().map(|authority| site(*authority)).collect();
        found(|f| {
            f.mesh = Some(MeshOverview {
                takes_part: true,
                congestion_control: Some(bbr()),
                root_is_here,
                grant_ends: ends,
                sites,
                ..MeshOverview::default()
            })
        })
    };
    assert_eq!(mesh(&[true], true, day(1)), [], "alone, nothing hangs on it");
    assert_eq!(mesh(&[true, true, false], false, day(100)), []);
    assert_eq!(mesh(&[true, false], false, day(100)), [("authorities", State::Warn)]);
    assert_eq!(mesh(&[false, false], false, day(100)), [("authorities", State::Fail)]);
    assert_eq!(mesh(&[true, true], true, day(100)), [("root key", State::Warn)]);
    assert_eq!(mesh(&[true, true], false, day(20)), [("grant", State::Warn)]);
    assert_eq!(mesh(&[true, true], false, NOW.0 - 1), [("grant", State::Fail)]);
}

#[test]
fn the_data_directory() {
    assert_eq!(found(|f| f.directory = Directory::Missing), [("data directory", State::Warn)]);
    assert_eq!(found(|f| f.directory = Directory::NotDirectory), [("data directory", State::Fail)]);
    assert_eq!(found(|f| f.user = 1001), [("data owner", State::Warn)]);
    assert_eq!(found(|f| f.user = 0), []);
    let open = |f: &mut Facts| f.directory = Directory::Present { owner: 1000, mode: 0o755 };
    assert_eq!(found(open), [("data mode", State::Fail)]);
}

#[test]
fn the_disk() {
    let kind = |kind: &'static str| {
        move |f: &mut Facts| f.mount = Some(Mount { point: "/".into(), kind: kind.into(), options: Vec::new() })
    };
    for doubtful in ["overlay", "tmpfs", "nfs4", "fuse.sshfs", "odd"] {
        assert_eq!(found(kind(doubtful)), [("file system", State::Warn)], "{doubtful}");
    }
    let barrier = |f: &mut Facts| f.mount.as_mut().unwrap().options.push("barrier=0".into());
    assert_eq!(found(barrier), [("write barriers", State::Fail)]);
    let fault = Fault { step: "sync the directory", error: "no".into() };
    assert_eq!(found(|f| f.probe = Some(Err(fault))), [("sync and rename", State::Fail)]);
    assert_eq!(found(|f| f.config.storage.sync = Sync::Off), [("durability", State::Warn)]);
    let left = |available: u64| move |f: &mut Facts| f.space = Some(Space { total: 100 << 30, available });
    assert_eq!(found(left(8 << 30)), [("free space", State::Warn)]);
    assert_eq!(found(left(4 << 30)), [("free space", State::Fail)]);
    let small = |f: &mut Facts| f.space = Some(Space { total: 100 << 20, available: 63 << 20 });
    assert_eq!(found(small), [("free space", State::Fail)]);
}

#[test]
fn the_node() {
    let gone = |f: &mut Facts| {
        f.node = Err(Failure::new(Code::Unreachable, "nobody there"));
        f.ready = None;
    };
    assert_eq!(found(gone), [("node", State::Fail)]);
    assert_eq!(found(|f| f.ready = Some(Err("starting".into()))), [("ready", State::Fail)]);
    let status = |change: fn(&mut api_types::node::NodeStatus)| move |f: &mut Facts| change(f.node.as_mut().unwrap());
    assert_eq!(found(status(|s| s.read_only = Some("sync failed".into()))), [("store", State::Fail)]);
    assert_eq!(found(status(|s| s.disk.ballast = false)), [("ballast", State::Warn)]);
    assert_eq!(found(status(|s| s.snapshot = Some(Timestamp(0)))), [("snapshot", State::Warn)]);
    assert_eq!(found(status(|s| s.snapshot = None)), []);
    assert_eq!(found(status(|s| (s.snapshot, s.uptime_seconds) = (Some(Timestamp(0)), 9))), []);
    let never = |s: &mut api_types::node::NodeStatus| (s.snapshot, s.uptime_seconds) = (None, 7201);
    assert_eq!(found(status(never)), [("snapshot", State::Warn)]);
}

#[test]
fn sites_that_are_away() {
    let site = || SiteOverview { standing: "in".into(), authority: true, ..SiteOverview::default() };
    let mesh = |notes: &[&str]| {
        let notes = notes.iter().map(ToString::to_string).collect();
        MeshOverview {
            grant_ends: u64::MAX,
            sites: vec![site(), site()],
            notes,
            congestion_control: Some(bbr()),
            ..MeshOverview::default()
        }
    };
    assert_eq!(found(|f| f.mesh = Some(mesh(&[]))), []);
    let away = mesh(&["shop-2 is away, seen 4 min ago"]);
    assert_eq!(found(|f| f.mesh = Some(away)), [("other sites", State::Warn)]);
}

#[test]
fn the_machine() {
    assert_eq!(found(|f| f.now = Timestamp(1)), [("clock", State::Fail),]);
    let off = |clock_behind| found(|f| f.mesh = Some(MeshOverview { clock_behind, ..MeshOverview::default() }));
    assert_eq!(off(-90), [("clock", State::Warn)]);
    assert_eq!((off(90), off(-900)), (vec![("clock", State::Warn)], vec![("clock", State::Fail)]));
    assert_eq!(found(|f| f.open_files = Some(1024)), [("open files", State::Warn)]);
    assert_eq!(found(|f| f.open_files = None), []);
    assert_eq!(found(|f| f.password_files = vec!["d/password".into()]), [("passwords", State::Warn)]);
}

#[test]
fn the_configuration() {
    assert_eq!(found(|f| f.config_errors = vec!["a".into(), "b".into()]), [("config", State::Fail)]);
    let open = |f: &mut Facts| f.config.http.listen = "0.0.0.0:5000".into();
    assert_eq!(found(open), [("listener", State::Warn)]);
    let behind_an_ingress = |f: &mut Facts| {
        open(f);
        f.config.http.public_url = Some("https://registry.example.org".into());
    };
    assert_eq!(found(behind_an_ingress), []);
    let tls = |f: &mut Facts| {
        f.config.http.listen = "0.0.0.0:5000".into();
        f.config.http.tls = Some(TlsConfig { cert: "c".into(), key: "k".into() });
    };
    assert_eq!(found(tls), []);
}

#[test]
fn programs_get_states_in_lower_case() {
    let json = serde_json::to_value(Check::fail("a", "b", "c", "d")).unwrap();
    assert_eq!(json["state"], "fail");
    assert_eq!(json["fix"], "d");
}

#[test]
fn the_node_of_a_remembered_login_is_not_judged_by_this_machine() {
    let elsewhere = |facts: &mut Facts| {
        facts.login = Some("https://registry.test".into());
        facts.directory = Directory::Missing;
        facts.port = Some(Port::Taken(Some(("docker-registry".into(), 7))));
        facts.ready = Some(Err("full".into()));
    };
    assert_eq!(found(elsewhere), [("ready", State::Fail)]);
}
