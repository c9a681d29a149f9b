//! Hints of changes: their visibility, catching up, and the limits and end of streams.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use api_types::live::{ChangeHints, ChangeTopic};
use base::config::Config;
use base::os::stepped::Stepped;
use base::workers::slots::Tenant;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;

use super::super::requests::{PILOT, basic_of};
use super::super::{Answer, Edge, basic};

const PATIENCE: Duration = Duration::from_secs(120);

/// An open stream, and the head of its answer.
struct Listener(Lines<BufReader<TcpStream>>, Answer);

impl Listener {
    /// The next event; `None` when the stream has ended in order.
    async fn next(&mut self) -> Option<ChangeHints> {
        let mut id = None;
        loop {
            let line = tokio::time::timeout(PATIENCE, self.0.next_line()).await.unwrap().unwrap().unwrap();
            if line == "0" {
                return None;
            } else if let Some(data) = line.strip_prefix("data: ") {
                let hints: ChangeHints = serde_json::from_str(data).unwrap();
                assert_eq!(id.as_ref(), Some(&hints.id));
                return Some(hints);
            }
            id = line.strip_prefix("id: ").map(str::to_owned);
        }
    }

    /// All topics and projects that come until each of `wanted` is among them.
    async fn until(&mut self, wanted: &[&str]) -> Vec<String> {
        let mut words = BTreeSet::<String>::new();
        let read = async {
            while !wanted.iter().all(|word| words.contains(*word)) {
                words.extend(words_of(&self.next().await?));
            }
            Some(())
        };
        let came = tokio::time::timeout(PATIENCE, read).await;
        assert_eq!(came, Ok(Some(())), "waited for {wanted:?}, and heard {words:?}");
        words.into_iter().collect()
    }

    /// Waits for all these words, and fails if another arrives. Records and jobs are polled separately, so their order
    /// varies.
    async fn receives_only(&mut self, sorted: &[&str], who: &str) {
        assert_eq!(self.until(sorted).await, sorted, "{who}");
    }
}

fn words_of(hints: &ChangeHints) -> Vec<String> {
    let topics = hints.topics.iter().map(|topic| json!(topic).as_str().unwrap().to_owned());
    topics.chain(hints.projects.iter().cloned()).collect()
}

impl Edge {
    async fn open_stream(&self, headers: &str) -> Listener {
        let mut stream = self.connect().await;
        let request =
            format!("GET /api/v2.0/mesh/events HTTP/1.1\r\nHost: a\r\nAccept: text/event-stream\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let (mut lines, mut head) = (BufReader::new(stream).lines(), String::new());
        while let Some(line) = lines.next_line().await.unwrap().filter(|line| !line.is_empty()) {
            head += &format!("{line}\r\n");
        }
        Listener(lines, Answer::read(head.as_bytes()))
    }

    /// A stream after its first event, which is empty.
    async fn listen(&self, headers: &str) -> Listener {
        let mut listener = self.open_stream(headers).await;
        assert_eq!(listener.1.status, 200, "{:?}", listener.1);
        assert_eq!(listener.next().await.unwrap().topics, []);
        listener
    }

    async fn poll(&self, headers: &str, after: &str) -> ChangeHints {
        let answer = self.ask(headers, "GET", &format!("/mesh/changes?after={after}"), Value::Null).await;
        serde_json::from_value(answer.json()).unwrap()
    }

    async fn write_audit(&self) {
        let services = &self.services;
        services.audit.announce_audit(services.audit.log().drain().await.unwrap()).await;
    }

    async fn changed(&self, method: &str, target: &str, body: Value) {
        let answer = self.order(method, target, body).await;
        assert!(answer.status < 300, "{target}: {answer:?}");
    }
}

#[tokio::test]
async fn strangers_hear_nothing_while_a_private_project_changes() {
    let edge = Edge::start().await;
    edge.open_project("vault").await;
    for name in ["stranger", "partner", "guest", "owner"] {
        edge.enrol(name).await;
    }
    edge.appoint("vault", json!({ "username": "guest" }), 5).await;
    edge.appoint("vault", json!({ "username": "owner" }), 1).await;
    let grant = json!({ "repository": "seen/**", "entity_type": "u", "entity_name": "partner", "role_id": 2 });
    edge.changed("POST", "/mesh/projects/vault/grants", grant).await;
    let token = edge.token(&basic(), "repository:vault/plan:pull").await;
    edge.drain().await;
    let mut outsiders = Vec::new();
    for headers in [String::new(), token, basic_of("stranger", PILOT), basic_of("partner", PILOT)] {
        outsiders.push((edge.listen(&headers).await, edge.poll(&headers, "").await.id, headers));
    }
    let (mut guest, mut owner) =
        (edge.listen(&basic_of("guest", PILOT)).await, edge.listen(&basic_of("owner", PILOT)).await);
    let mut admin = edge.listen(&basic()).await;

    edge.push_image("vault/plan", Some("1"), "plan").await;
    edge.changed("PUT", "/projects/vault/repositories/plan", json!({ "description": "plans" })).await;
    edge.enrol("insider").await;
    edge.appoint("vault", json!({ "username": "insider" }), 2).await;
    edge.changed("POST", "/mesh/jobs", json!({ "kind": "import", "external": true, "parameters": { "source": "a" } }))
        .await;
    edge.write_audit().await;
    edge.sampled().await;
    edge.open_project("second").await;
    admin.receives_only(&["access", "audit", "images", "jobs", "node", "second", "vault"], "admin").await;

    for (_, id, headers) in &outsiders {
        let hints = edge.poll(headers, id).await;
        assert_eq!(words_of(&hints), [""; 0], "{headers}");
        assert_eq!((hints.id.len(), hints.id.split('-').nth(1)), (id.len(), id.split('-').nth(1)));
    }
    // All hints above were recorded before this one, so this is all that each stream has sent.
    edge.push_image("open/app", Some("1"), "app").await;
    for (listener, _, headers) in &mut outsiders {
        listener.receives_only(&["images", "open"], headers).await;
    }
    guest.receives_only(&["images", "open", "vault"], "a limited guest sees no members and no log").await;
    owner.receives_only(&["access", "audit", "images", "open", "vault"], "owner").await;

    edge.push_image("vault/seen/app", Some("1"), "seen").await;
    outsiders[3].0.until(&["images", "vault"]).await;
}

#[tokio::test]
async fn a_listener_catches_up_by_its_id_or_is_told_to_reload_everything() {
    let edge = Edge::start().await;
    edge.push_image("open/app", Some("1"), "old").await;
    let first = edge.poll("", "").await;
    assert_eq!(first.topics, []);
    edge.push_image("open/app", Some("2"), "new").await;
    edge.listen("").await;
    let mut listener = edge.open_stream(&format!("Last-Event-ID: {}\r\n", first.id)).await;
    listener.receives_only(&["images", "open"], "a visitor").await;
    let headers = ["content-type", "x-accel-buffering", "cache-control"].map(|name| listener.1.header(name).unwrap());
    assert_eq!(headers, ["text/event-stream", "no", "no-store"]);
    let missed = edge.poll("", &first.id).await;
    assert_eq!(words_of(&missed), ["images", "open"]);
    assert_eq!(edge.poll("", &missed.id).await.topics, []);

    // A description is local, and writes no record.
    edge.changed("PUT", "/projects/open/repositories/app", json!({ "description": "new" })).await;
    assert_eq!(words_of(&edge.poll("", &missed.id).await), ["images", "open"]);

    let of_another_process = Edge::start().await.poll("", "").await.id;
    let of_another_caller = edge.poll(&basic(), "").await.id;
    for id in ["x", "-", &"f".repeat(99), &of_another_process, &of_another_caller] {
        assert_eq!(edge.poll("", id).await.topics, [ChangeTopic::All], "{id}");
    }
}

#[tokio::test]
async fn an_id_expires_by_age_and_an_open_stream_keeps_no_session_alive() {
    let clock = Stepped::default();
    let edge = Edge::at(Config::default(), Arc::new(clock.clone())).await;
    edge.enrol("ann").await;
    edge.changed("PUT", "/configurations", json!({ "session_timeout": 6 })).await;
    let (id, cookie) = (edge.poll("", "").await.id, edge.session("ann", PILOT).await);
    let mut listener = edge.listen(&cookie).await;
    clock.step(Duration::from_secs(299));
    assert_eq!(edge.poll("", &id).await.topics, []);
    edge.push_image("open/app", Some("1"), "app").await;
    clock.step(Duration::from_secs(1));
    listener.until(&["open"]).await;
    clock.step(Duration::from_secs(60));
    assert_eq!(edge.poll("", &id).await.topics, [ChangeTopic::All]);
    listener.until(&["all"]).await;
    assert_eq!(listener.next().await, None);
}

#[tokio::test]
async fn a_silent_stream_has_heartbeats_and_a_job_shows_its_progress() {
    let edge = Edge::start().await;
    edge.changed("POST", "/mesh/jobs", json!({ "kind": "import", "external": true, "parameters": { "source": "a" } }))
        .await;
    let (mut visitor, mut admin) = (edge.listen("").await, edge.listen(&basic()).await);
    edge.changed("POST", "/mesh/jobs/import-1/report", json!({ "progress": { "done": 1, "unit": "images" } })).await;
    admin.receives_only(&["jobs"], "admin").await;
    edge.health.fail("a test");
    admin.until(&["node", "session"]).await;
    assert_eq!(visitor.next().await.unwrap().topics, []);
}

#[tokio::test]
async fn a_stream_ends_with_its_session_its_account_or_its_rights() {
    let edge = Edge::start().await;
    edge.open_project("vault").await;
    let id = edge.enrol("ann").await;
    let membership = edge.appoint("vault", json!({ "username": "ann" }), 2).await;
    let ends = async |mut listener: Listener| {
        listener.until(&["all"]).await;
        assert_eq!(listener.next().await, None);
    };
    let cookie = edge.session("ann", PILOT).await;
    let listener = edge.listen(&cookie).await;
    edge.send("GET", "/c/log_out", &cookie, b"").await;
    ends(listener).await;

    let ann = basic_of("ann", PILOT);
    for (headers, method, target, body) in [
        (&*ann, "PUT", membership.clone(), json!({ "role_id": 3 })),
        (&ann, "DELETE", membership, Value::Null),
        ("", "PUT", "/projects/open".into(), json!({ "metadata": { "public": "false" } })),
        (&ann, "PUT", format!("/users/{id}/sysadmin"), json!({ "sysadmin_flag": true })),
        (&ann, "PUT", format!("/users/{id}/password"), json!({ "new_password": "An0ther-of-the-pilot" })),
    ] {
        let listener = edge.listen(headers).await;
        edge.changed(method, &target, body).await;
        ends(listener).await;
    }
}

#[tokio::test]
async fn streams_are_bounded_stay_at_their_site_and_end_when_the_node_stops() {
    let edge = Edge::start().await;
    let places = node_rest::testing::visitor_slots(&edge.api);
    let (mut open, mut taken) = (Vec::new(), Vec::new());
    for _ in 0..places.bounds().slots_each {
        open.push(edge.listen("").await);
    }
    assert_eq!(edge.open_stream("").await.1.status, 429);
    open.pop();
    let freed = async {
        while places.load().0 > open.len() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, freed).await.unwrap();
    while let Ok(slot) = places.take(Tenant::User(taken.len() as u32)).await {
        taken.push(slot);
    }
    assert_eq!(edge.open_stream("").await.1.status, 429);
    open.push(edge.listen(&basic()).await);

    let elsewhere = edge.ask(&format!("{}Portolan-Site: shop\r\n", basic()), "GET", "/mesh/events", Value::Null).await;
    assert!(elsewhere.status == 400 && elsewhere.json().to_string().contains("/mesh/changes"), "{elsewhere:?}");
    assert_eq!(edge.order("GET", "/mesh/events", Value::Null).await.status, 406);

    // A stream that was cut at the end of the drain would lack its last chunk.
    assert_eq!(edge.scope.stop(PATIENCE).await, 0);
    for mut listener in open {
        while listener.next().await.is_some() {}
    }
}
