//! An import is a job of the node, with progress and a log, and can be stopped there.

use std::sync::{Arc, Mutex};

use serde_json::json;
use tests::node::TestNode;
use tests::push;

use super::import;
use super::there::{Answer, There};
use crate::jobs::reaches;

#[test]
fn an_import_leaves_its_progress_log_and_result() {
    let node = TestNode::plain();
    push::image(&node.admin(), "library/app", "1", "app");
    let source = node.registry().address();
    let from = |repository| import(&node, &["registry", &source, "--repository", repository, "--to", "copy"]);
    let (_, outcome) = from("library/app");
    let job = reaches(&node, "import-1", "succeeded");
    assert_eq!((&job["result"], &job["progress"]["done"]), (&outcome, &json!(1)));
    assert!(node.cli(&["job", "log", "import-1"]).stdout().contains("copy/library/app:1"));
    from("library/absent");
    reaches(&node, "import-2", "failed");
}

#[test]
fn stopping_the_job_ends_the_command() {
    let (node, gate) = (TestNode::plain(), Arc::new(Mutex::new(())));
    let waits = Arc::clone(&gate);
    let there = There::new(move |_| {
        drop(waits.lock());
        Answer::new(404, &[], "{}")
    });
    let _source_hangs = gate.lock().unwrap();
    std::thread::scope(|threads| {
        let command = threads.spawn(|| node.cli(&["import", "registry", &there.url()]));
        reaches(&node, "import-1", "running");
        node.cli(&["job", "stop", "import-1"]).expect_success();
        let told = command.join().unwrap().expect_failure();
        assert!(told.contains("an administrator stopped this import"), "{told}");
    });
    reaches(&node, "import-1", "stopped");
}
