//! The tests of the kit itself: time, the network, processes and disks behave as tests expect, and a seed repeats.
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "these are tests")]

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use serde_json::Value;
use simulations::Rng;
use tests::node::TestNode;
use tests::{push, replay, wait};
use virtual_fleet::{Line, Machine, Simulation, advance, elapsed, skip};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

fn run(node: &TestNode, line: &str) -> Value {
    let words: Vec<&str> = line.split(' ').chain(["--output", "json"]).collect();
    serde_json::from_str(&node.cli(&words).expect_success().stdout()).unwrap()
}

/// A hub, and two shops that only dial out.
fn three_sites() -> [(Machine, TestNode); 3] {
    let machine = Machine::new(Line::default());
    let hub = TestNode::with(machine.setup(None));
    let [one, other] = ["one", "other"].map(|name| {
        let machine = Machine::new(Line { only_dials_out: true, ..Line::default() });
        let invitation = run(&hub, &format!("mesh invite {name}"))["token"].as_str().map(str::to_owned);
        (machine, TestNode::with(machine.setup(invitation)))
    });
    [(machine, hub), one, other]
}

fn serves(node: &TestNode, image: &push::PushedImage) -> bool {
    let blob = tests::image::digest_of(&image.layers[0]);
    let paths = [format!("manifests/{}", image.digest), format!("blobs/{blob}")];
    paths.iter().all(|path| node.web().get(&format!("/v2/library/app/{path}")).status == 200)
}

#[virtual_fleet::test]
fn datagrams_follow_the_lines() {
    let open = Machine::new(Line::default());
    let walled = Machine::new(Line { only_dials_out: true, ..Line::default() });
    let [outside, inside] =
        [open, walled].map(|machine| machine.space().inside(|| UdpSocket::bind("0.0.0.0:9").unwrap()));
    let arrives = |from: &UdpSocket, to: &UdpSocket, machine: Machine| {
        from.send_to(b"word", (machine.address(), 9)).unwrap();
        to.set_read_timeout(Some(SECOND)).unwrap();
        to.recv_from(&mut [0; 8]).is_ok()
    };
    assert!(!arrives(&outside, &inside, walled), "the firewall is shut");
    let before = elapsed();
    assert!(arrives(&inside, &outside, open));
    assert!((10..15).contains(&(elapsed() - before).as_millis()), "two lines of 5 ms");
    assert!(arrives(&outside, &inside, walled), "an answer passes");
    open.cut();
    assert!(!arrives(&inside, &outside, open));
    open.connect();
    open.change_line(|line| line.loss = 50);
    assert!((30..70).contains(&(0..100).filter(|_| arrives(&inside, &outside, open)).count()));
}

#[virtual_fleet::test]
fn a_connection_keeps_its_bytes_through_a_cut_and_none_leaves_the_simulation() {
    let server = Machine::new(Line::default());
    let listener = server.space().inside(|| TcpListener::bind("0.0.0.0:80").unwrap());
    let failure = |address: &str| TcpStream::connect_timeout(&address.parse().unwrap(), SECOND).unwrap_err().kind();
    assert_eq!(failure("127.0.0.1:80"), ErrorKind::ConnectionRefused, "each machine has its own loopback");
    assert_eq!(failure("192.0.2.1:80"), ErrorKind::NetworkUnreachable);
    assert_eq!(std::process::Command::new("true").status().unwrap_err().kind(), ErrorKind::NotFound);

    let mut client = TcpStream::connect((server.address(), 80)).unwrap();
    let (mut accepted, peer) = listener.accept().unwrap();
    assert_eq!(peer, client.local_addr().unwrap());
    server.cut();
    assert_eq!(failure(&format!("{}:80", server.address())), ErrorKind::TimedOut);
    client.write_all(b"word").unwrap();
    drop(client);
    accepted.set_read_timeout(Some(MINUTE)).unwrap();
    assert_eq!(accepted.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    server.connect();
    assert_eq!(std::io::read_to_string(accepted).unwrap(), "word");
}

#[virtual_fleet::test]
fn a_node_can_be_paused_stopped_and_killed() {
    let mut node = TestNode::plain();
    let image = push::image(&node.admin(), "library/app", "1", "app");
    node.pause();
    assert!(node.web().try_send("GET", "/readyz", &[], &[]).is_none());
    node.resume();
    for end in [TestNode::stop, TestNode::kill9] {
        assert!(serves(&node, &image));
        end(&mut node);
        assert!(node.web().try_send("GET", "/readyz", &[], &[]).is_none());
        node.restart();
    }
    assert_eq!(node.log().matches("stopping: running requests").count(), 1, "{}", node.log());
    assert_eq!(node.cli(&["no-such-command"]).code(), Some(2));
}

#[virtual_fleet::test]
fn a_push_to_a_data_directory_with_new_ancestors_outlasts_a_power_cut() {
    // Each machine draws anew which of the unsynced names are lost.
    for _ in 0..4 {
        let machine = Machine::new(Line::default());
        let mut node = TestNode::with(machine.setup(None));
        let image = push::image(&node.admin(), "library/app", "1", "app");
        machine.power_cut(&mut node);
        node.restart();
        assert!(serves(&node, &image));
    }
}

#[virtual_fleet::test]
fn a_shop_catches_up_after_a_day() {
    let [(office, mut hub), (store, shop), _other] = three_sites();
    run(&hub, "replication policy create all");
    store.cut();
    let image = push::image(&hub.admin(), "library/app", "1", "app");
    office.power_cut(&mut hub);
    hub.restart();
    skip(24 * HOUR);
    assert!(!serves(&shop, &image));
    store.connect();
    let is_complete = || hub.cli(&["replication", "policy", "status", "all", "--wait"]).succeeded();
    wait::until("the copies", 10 * MINUTE, || is_complete().then_some(()));
    store.cut();
    assert!(serves(&shop, &image));
}

#[virtual_fleet::test]
fn a_metered_shop_gets_a_delta_and_counts_only_its_own_bytes() {
    const LAYER: usize = 1 << 20;
    let [(_, hub), (_, metered), (_, other)] = three_sites();
    run(&hub, "mesh label one metered=true");
    let mut content = vec![0; LAYER];
    Rng::from_seed(1).fill(&mut content);
    for version in ["1", "2"] {
        content[0] = version.as_bytes()[0];
        let mut layer = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_ustar();
        header.set_size(LAYER as u64);
        layer.append_data(&mut header, "program", content.as_slice()).unwrap();
        let layer = layer.into_inner().unwrap();
        let config = format!(r#"{{"architecture":"amd64","os":"linux","version":"{version}"}}"#).into_bytes();
        push::blob(&hub.admin(), "library/app", &config);
        push::blob(&hub.admin(), "library/app", &layer);
        let manifest = push::image_manifest(&config, &[&layer]).to_string();
        push::manifest(&hub.admin(), "library/app", version, manifest.as_bytes()).expect(201);
        wait::until("the pull", MINUTE, || replay::pull(&metered.web(), "library/app", version, "amd64").ok());
        metered.await_kept();
    }
    advance(10 * SECOND);
    let layers = |node: &TestNode, metric: &str| {
        let metrics = node.web().get("/metrics").text();
        let bytes = metrics.lines().find_map(|line| line.strip_prefix(metric)?.trim().parse::<f64>().ok());
        (bytes.unwrap() / LAYER as f64).round()
    };
    assert_eq!(layers(&metered, "portolan_delta_saved_bytes_total"), 1.0);
    assert_eq!([&hub, &metered, &other].map(|node| layers(node, "portolan_uplink_bytes_total")), [1.0, 1.0, 0.0]);
}

#[test]
fn a_seed_repeats_its_run_and_another_does_not() {
    let [first, again, other] = [7, 7, 8].map(|seed| Simulation::of("a_shop_catches_up_after_a_day", seed).run());
    assert!(first.has_passed && other.has_passed, "{}{}", first.output, other.output);
    assert_eq!(first.fingerprint(), again.fingerprint());
    assert_ne!(first.fingerprint(), other.fingerprint());
}

#[virtual_fleet::test]
#[ignore = "a measurement: it prints the processor time of an hour at rest"]
fn three_sites_rest_for_an_hour() {
    let sites = three_sites();
    let hub = &sites[0].1;
    push::image(&hub.admin(), "library/app", "1", "app");
    run(hub, "replication policy create all");
    advance(5 * MINUTE);
    let before = virtual_fleet::processor_time();
    advance(HOUR);
    println!("an hour at rest took {:.2?} of processor time", virtual_fleet::processor_time() - before);
    run(hub, "replication policy status all --wait");
}
