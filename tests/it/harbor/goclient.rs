//! Harbor's own Go client goes through every route of the API as its users do: `tests/harbor/goclient`.

use tests::node::TestNode;
use tests::{process, tools};

use super::adapter::{Adapter, SECRET};
use super::{evaluate, pushed};

const PROGRAM: &str = "harbor-goclient";

#[test]
fn harbor_client_in_go_finds_every_route_as_it_is_used_to() {
    tools::need(&[PROGRAM]);
    let node = TestNode::plain();
    let environment = pushed(&node);
    let finished = process::run(&tools::require(PROGRAM), &[], &environment, None);
    evaluate(&finished, &node, 90);
}

#[test]
fn harbor_client_in_go_scans_with_an_adapter_and_reads_the_findings() {
    tools::need(&[PROGRAM]);
    let (node, adapter) = (super::scanners::node(), Adapter::start());
    let mut environment = pushed(&node);
    environment.extend([("HARBOR_ADAPTER".into(), adapter.url()), ("HARBOR_ADAPTER_TOKEN".into(), SECRET.into())]);
    let finished = process::run(&tools::require(PROGRAM), &[], &environment, None);
    evaluate(&finished, &node, 13);
}
