//! Reports of images in use.

use serde_json::{Value, json};

use crate::web::{Answer, Web};

/// The route of the sets of images in use.
pub const SETS: &str = "/api/v2.0/mesh/node/image-sets";

/// The name of the mesh's own images in the reports.
pub const OWN: &str = "images.test";

/// Reports a set of images in use.
pub fn put(web: &Web, set: &str, body: &Value) -> Answer {
    web.send("PUT", &format!("{SETS}/{set}"), &[("Content-Type", "application/json")], body.to_string().as_bytes())
}

/// A report of images, each as `NAME` or `NAME DIGEST`.
pub fn report_of(images: &[String]) -> Value {
    let entry = |text: &String| json!({ "image": text.split(' ').next(), "digest": text.split(' ').nth(1) });
    let images: Vec<_> = images.iter().map(entry).collect();
    json!({ "images": images, "platforms": ["linux/amd64", "linux/arm64"], "hosts": [OWN] })
}
