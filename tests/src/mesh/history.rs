//! Cuts of the history.

use serde_json::Value;

use crate::mesh::outcomes::put;
use crate::mesh::{APP, SOON};
use crate::node::{Setup, TestNode};
use crate::{push, wait};

/// Sets the window after which history may be cut.
pub fn set_window(setup: &mut Setup, window: &str) {
    setup.environment.push(("PORTOLAN__GC__HISTORY".into(), window.into()));
}

/// The part of a node's status about its history.
pub fn history(node: &TestNode) -> Value {
    serde_json::from_str::<Value>(&node.cli(&["status", "--output", "json"]).stdout()).unwrap()["node"]["history"]
        .take()
}

/// A number of that part.
pub fn count(node: &TestNode, field: &str) -> u64 {
    history(node)[field].as_u64().unwrap()
}

/// Deletes a manifest of [`APP`].
pub fn delete(node: &TestNode, digest: &str) {
    node.admin().send("DELETE", &format!("/v2/{APP}/manifests/{digest}"), &[], &[]).expect(202);
}

/// Gives an image 90 tags so many times, and deletes it with all of them at once.
pub fn churn(node: &TestNode, times: usize) {
    let image = put(node, "library/app:churn", "churn");
    for time in 0..times {
        let tags: Vec<_> = (0..90).map(|number| format!("tag=t{time}-{number}")).collect();
        push::manifest(&node.admin(), APP, &format!("{}?{}", image.digest, tags.join("&")), &image.manifest)
            .expect(201);
    }
    delete(node, &image.digest);
}

/// Waits until at least so many records are erased, and none is set aside.
pub fn until_erased(node: &TestNode, records: u64) {
    wait::until("erased records", SOON, || {
        let history = history(node);
        (history["erased"].as_u64()? >= records && history["set_aside"] == 0).then_some(())
    });
}
