//! Caches that the previous version has filled, which has stored nothing about their readers.

use crate::released::previous;
use tests::mesh::SOON;
use tests::mesh::prune::run;
use tests::mesh::publishing::{add_upstream, login_flags, pulls};
use tests::node::{Setup, TestNode};
use tests::{push, wait};

#[test]
#[ignore = "needs PORTOLAN_PREVIOUS"]
fn what_was_cached_with_a_login_is_for_members_until_the_upstream_tells() {
    let mut hosted = TestNode::plain();
    push::image(&hosted.admin(), "library/nginx", "v1", "public");
    push::image(&hosted.admin(), "alice/payroll", "v1", "private");
    let filled = |has_login: bool, keeps_login: bool| {
        let mut node = TestNode::with(Setup { program: Some(previous()), ..Setup::default() });
        let flags = if has_login { login_flags(&node) } else { String::new() };
        add_upstream(&node, "hosted", &hosted.registry().address(), &flags);
        run(&node, "project create hub --public --upstream hosted");
        assert!(pulls(&node.web(), "hub/library/nginx", "v1"));
        assert_eq!(pulls(&node.web(), "hub/alice/payroll", "v1"), has_login);
        if has_login && !keeps_login {
            run(&node, "upstream edit hosted --login=");
        }
        node.await_kept();
        node.stop();
        node.setup_mut().program = None;
        node
    };
    let mut without_login = filled(false, false);
    let mut with_login = [filled(true, true), filled(true, false)];
    hosted.stop();

    without_login.restart();
    assert!(pulls(&without_login.web(), "hub/library/nginx", "v1"));
    let has_problem = |node: &TestNode| run(node, "problem list").to_string().contains("Only members can pull 2");
    for node in &mut with_login {
        node.restart();
        for repository in ["hub/library/nginx", "hub/alice/payroll"] {
            assert!(!pulls(&node.web(), repository, "v1") && pulls(&node.admin(), repository, "v1"));
        }
        wait::until("the problem", SOON, || has_problem(node).then_some(()));
    }

    hosted.restart();
    for node in &with_login {
        wait::until("the end of the problem", SOON, || (!has_problem(node)).then_some(()));
    }
    hosted.stop();
    for node in &with_login {
        assert!(pulls(&node.web(), "hub/library/nginx", "v1") && !pulls(&node.web(), "hub/alice/payroll", "v1"));
    }
}
