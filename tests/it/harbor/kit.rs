//! Helpers for the tests of Harbor's API: requests with JSON, robots and signatures.

use serde_json::{Value, json};
use tests::{
    image::digest_of,
    push,
    web::{Answer, Web},
};

/// A request below `/api/v2.0`; [`Value::Null`] is no body.
pub(crate) fn api(web: &Web, method: &str, path: &str, body: &Value) -> Answer {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    web.send(method, &format!("/api/v2.0{path}"), &[("Content-Type", "application/json")], body.as_bytes())
}

#[track_caller]
pub(crate) fn read(web: &Web, path: &str) -> Value {
    web.get(&format!("/api/v2.0{path}")).expect(200).json()
}

/// Creates a resource, and returns its path below `/api/v2.0`.
#[track_caller]
pub(crate) fn create(web: &Web, path: &str, body: &Value) -> String {
    api(web, "POST", path, body).expect(201).header("location").replace("/api/v2.0", "")
}

/// One text field of each item of a list; an absent list is empty.
pub(crate) fn each(list: &Value, field: &str) -> Vec<String> {
    list.as_array().into_iter().flatten().map(|item| item[field].as_str().unwrap().to_owned()).collect()
}

/// A system robot with permissions (`resource:action`, spaces between them) in projects, logged in.
pub(crate) fn robot(admin: &Web, name: &str, rights: &[(&str, &str)]) -> Web {
    let permissions = rights.iter().map(|(project, held)| {
        let pairs = held.split(' ').map(|one| one.split_once(':').unwrap());
        let access: Vec<_> = pairs.map(|(resource, action)| json!({"resource": resource, "action": action})).collect();
        json!({"kind": if *project == "/" { "system" } else { "project" }, "namespace": project, "access": access})
    });
    let wanted =
        json!({"name": name, "level": "system", "duration": -1, "permissions": permissions.collect::<Vec<_>>()});
    let made = api(admin, "POST", "/robots", &wanted).expect(201).json();
    admin.signed_in(made["name"].as_str().unwrap(), made["secret"].as_str().unwrap())
}

/// The tag under which cosign attaches something to a manifest.
pub(crate) fn attaching(subject: &str, suffix: &str) -> String {
    format!("{}.{suffix}", subject.replace(':', "-"))
}

/// Attaches an artifact as cosign 2 does, and returns its digest.
pub(crate) fn attach(web: &Web, repository: &str, subject: &str, suffix: &str) -> String {
    let payload = format!("{suffix} of {repository}@{subject}").into_bytes();
    push::blob(web, repository, b"{}");
    push::blob(web, repository, &payload);
    let mut manifest = push::image_manifest(b"{}", &[&payload]);
    manifest["layers"][0]["mediaType"] = json!("application/vnd.dev.cosign.simplesigning.v1+json");
    let manifest = manifest.to_string().into_bytes();
    push::manifest(web, repository, &attaching(subject, suffix), &manifest).expect(201);
    digest_of(&manifest)
}

/// The digest that a reference names, if it names one.
#[track_caller]
pub(crate) fn named(web: &Web, repository: &str, reference: &str) -> Option<String> {
    let answer = web.send("HEAD", &format!("/v2/{repository}/manifests/{reference}"), &[], b"");
    (answer.status != 404).then(|| answer.expect(200).header("docker-content-digest").to_owned())
}
