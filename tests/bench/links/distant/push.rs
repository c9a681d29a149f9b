//! One layer that curl pushes to a distant node, over HTTP/2 and over HTTP/1.1. Only the former has windows of its own.

use std::fs;

use tests::clients::Client;
use tests::net::{Network, Shape};
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};

use super::{Comparison, ROUND_TRIP};
use crate::data::Source;
use crate::links::meter::Meter;
use crate::links::site::Sites;
use crate::links::{MIB, Rig};
use crate::plan::Plan;
use crate::report::Bar;

const MEGABITS: u64 = 500;
const PORT: u16 = 5000;

/// The versions, each also as curl writes it.
const VERSIONS: [(&str, &str); 2] = [("HTTP/2", "2"), ("HTTP/1.1", "1.1")];

pub(in crate::links) fn run(rig: &Rig<'_>) {
    let size = rig.scaled(48, 8) * MIB;
    let Some(case) = rig.case(&format!("push of {}, {MEGABITS} Mbit/s, {ROUND_TRIP} ms", Plan::size(size))) else {
        return;
    };
    let network = Network::new(1);
    let far = network.backbone_host();
    let near = network.host(Shape::line(MEGABITS, ROUND_TRIP));
    // The kernel would otherwise start each push with what it has learnt from the one before.
    near.space().set("tcp_no_metrics_save", "1");
    let (setup, _data) = Sites::new(rig, case.name()).setup(far.space(), None);
    let node = TestNode::with(Setup { tls: true, public_port: Some(PORT), ..setup });
    // The first login hashes the password, which no timed push should pay for.
    tests::push::blob(&node.admin(), "library/app", b"{}");

    let registry = node.registry();
    let root = registry.root.as_ref().expect("the node has a certificate").display().to_string();
    let curl = Client::new("curl")
        .leading(&["--silent", "--show-error", "--cacert", &root, "--user", &format!("{ADMIN}:{PASSWORD}")])
        // The certificate names the loopback, so the URL does too.
        .leading(&["--connect-to", &format!("::{}:", far.address())])
        .leading(&["--header", "Expect:", "--header", "Content-Type: application/octet-stream"])
        .leading(&["--data-binary", "@layer", "--write-out", "%{http_code} %{http_version} %{time_total}"]);
    let mut source = Source::new(11, size);
    let meter = Meter::start([near.link()]);
    Comparison { sides: VERSIONS, figure: "time", unit: "s", bar: Bar::AtMost(1.2) }.run(rig, &case, |version| {
        let layer = source.blob();
        fs::write(curl.file("layer"), layer.parts().concat()).expect("room for the layer");
        let url = format!("{}/v2/library/app/blobs/uploads/?digest={}", registry.address(), layer.digest);
        let printed = near.space().inside(|| curl.ok(&[&format!("--http{version}"), &url]));
        let (outcome, seconds) = printed.rsplit_once(' ').expect("curl's figures");
        assert_eq!(outcome, format!("201 {version}"));
        seconds.parse().expect("curl's time")
    });
    meter.vouch(&case);
}
