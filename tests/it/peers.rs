//! Checks that the tests named in `docs/internals/peers.md` and `upstreams.md` exist. Those tests of malicious peers and
//! upstreams are beside the code.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::flaws::function_names;

/// The attacks that a peer may try. Introductions take the place of relays.
const CASES: &str = "no grant, lapsed grant, revoked grant, foreign grant, widened grant, stolen grant or certificate, \
another's key, forged signature, replayed frame, far-future time, equivocation, deeply nested frames, frame floods, \
slow reader, never-ending stream, stream exhaustion, memory balloon, wrong scope asked, wrong scope offered, \
hash of a private record probed, false reconciliation answers, void records by the million, revocation withheld, \
stale trust scope, downgrade of protocol version, 0-RTT replay, identity misbinding, libp2p peer without grant, \
mdns spoof, relay abuse, token for another site";

/// The attacks that an upstream may try, by the first words of each row.
const UPSTREAMS: &str = "realm on another host, realm on a private address, redirect with credentials to another host, \
redirect loop, redirect to link-local, scheme downgrade, wrong digest, short body, endless body, slow drip, stall before headers, \
stall in the middle, reset in the middle, duplicate headers, header flood, wrong or missing digest header, wrong media type, \
manifest for another platform, index that names itself, index with 10, manifest over the limit, gzip-encoded answer and bomb, \
range ignored, a range request from a client in mid-flight, tag that changes between HEAD and GET, 401 loop, \
token without expiry, token over-long, 429 with and without, 500 then 200, 404 for a cached tag, \
certificate for another name, name traversal in a redirect, pagination loop, tag list of 1, a client that does not hash";

#[test]
fn every_way_to_be_evil_has_its_test() {
    let listed = tested("docs/internals/peers.md");
    for case in CASES.split(", ").chain(["stolen, reused, expired token", "over-long, truncated, unknown frames"]) {
        assert!(listed.iter().any(|row| row == case), "no row for {case:?}");
    }
}

#[test]
fn every_way_an_upstream_can_be_evil_has_its_test() {
    let listed = tested("docs/internals/upstreams.md");
    for case in UPSTREAMS.split(", ") {
        assert!(listed.iter().any(|row| row.starts_with(case)), "no row for {case:?}");
    }
}

/// Returns the cases of a table, and checks that each row names existing tests.
fn tested(table: &str) -> BTreeSet<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let table = fs::read_to_string(root.join(table)).unwrap();
    let functions = function_names(root);
    let mut listed = BTreeSet::new();
    for row in table.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| case")) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        let [case, tests, without] = cells[..] else { panic!("a row has three cells: {row}") };
        listed.insert(case.to_owned());
        assert!(!without.is_empty(), "what shows that the guard is needed? {row}");
        // Every other piece stands between backticks.
        let named = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
        assert!(!named(tests).is_empty(), "no test: {row}");
        for name in named(tests).into_iter().chain(named(without)).filter(|name| !name.contains("ExpectedPeer::")) {
            let function = name.rsplit("::").next().unwrap();
            assert!(functions.contains(function), "no test is called {name}");
        }
    }
    listed
}
