//! Users and robots.

use std::path::Path;

use serde_json::{Value, json};

use crate::mesh::SOON;
use crate::node::TestNode;
use crate::wait;
use crate::web::{Answer, Web};

/// The password of the users that [`enrol`] creates.
pub const PILOT: &str = "Passw0rd-of-the-pilot";

/// Creates a resource, and returns the id at the end of its location.
#[track_caller]
pub fn made(web: &Web, target: &str, body: &Value) -> u64 {
    let answer = web.post_json(&format!("/api/v2.0{target}"), body).expect(201);
    answer.header("location").rsplit('/').next().unwrap().parse().unwrap()
}

/// Sends JSON by `PUT` to a route of the REST API.
pub fn put(web: &Web, target: &str, body: &Value) -> Answer {
    let headers = [("Content-Type", "application/json")];
    web.send("PUT", &format!("/api/v2.0{target}"), &headers, body.to_string().as_bytes())
}

/// Creates a user, and returns its id.
pub fn enrol(web: &Web, name: &str) -> u64 {
    let email = format!("{name}@shop.example");
    made(web, "/users", &json!({ "username": name, "email": email, "realname": name, "password": PILOT }))
}

/// Makes a user a member of a project, with a role by Harbor's number.
pub fn appoint(web: &Web, project: &str, name: &str, role: u64) {
    made(
        web,
        &format!("/projects/{project}/members"),
        &json!({ "role_id": role, "member_user": { "username": name } }),
    );
}

/// Creates a robot that may pull in a project, and returns its name and secret.
pub fn robot(web: &Web, project: &str) -> (String, String) {
    let access = json!([{ "resource": "repository", "action": "pull" }]);
    let permissions = json!([{ "kind": "project", "namespace": project, "access": access }]);
    let body = json!({ "name": "till", "level": "project", "duration": -1, "permissions": permissions });
    let made = web.post_json("/api/v2.0/robots", &body).expect(201).json();
    (made["name"].as_str().unwrap().to_owned(), made["secret"].as_str().unwrap().to_owned())
}

/// Whether a registry client can log in, both with the password and with a token for it.
pub fn lets_in(node: &TestNode, name: &str, password: &str) -> bool {
    let web = node.web().signed_in(name, password);
    if web.get("/v2/").status != 200 {
        return false;
    }
    let answer = web.get("/service/token?service=portolan&scope=repository:team/app:pull").expect(200);
    let bearer = format!("Bearer {}", answer.json()["token"].as_str().unwrap());
    node.web().send("GET", "/v2/", &[("Authorization", &bearer)], &[]).status == 200
}

/// Waits until a registry client can log in.
pub fn until_let_in(node: &TestNode, name: &str, password: &str) {
    wait::until(&format!("{name} to be let in"), SOON, || lets_in(node, name, password).then_some(()));
}

/// Whether any file below `data` holds this user's password verifier.
pub fn knows_password(data: &Path, name: &str) -> bool {
    let ends = format!(".{name}");
    let is_key = |rest: &[u8]| {
        let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        digits > 0 && rest[digits..].starts_with(ends.as_bytes())
    };
    let holds = |bytes: &[u8]| {
        let word = b"verifier.";
        bytes.windows(word.len()).enumerate().any(|(at, some)| some == word && is_key(&bytes[at + word.len()..]))
    };
    let entries = std::fs::read_dir(data).unwrap().map(|entry| entry.unwrap().path());
    entries.into_iter().any(|path| match path.is_dir() {
        true => knows_password(&path, name),
        false => std::fs::read(&path).is_ok_and(|bytes| holds(&bytes)),
    })
}
