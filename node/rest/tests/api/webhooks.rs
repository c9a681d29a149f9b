//! Tests of webhooks against a local receiver, and of the event stream. Crashes and meshes are in `tests/it/events`.

use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::os::RealClock;
use base::os::stepped::Stepped;
use protocol::io::Clock;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::{TcpListener, TcpStream};

use super::requests::{PILOT, basic_of, number};
use super::{Answer, Edge, basic};

const POLICIES: &str = "/projects/team/webhook/policies";
const PATIENCE: Duration = Duration::from_secs(120);

/// Each request with the status that it got.
type Received = Arc<Mutex<Vec<(u16, Answer)>>>;

/// Starts a receiver on loopback and returns its port. Its responses have a body and a `Location` that points back to
/// it.
#[expect(clippy::disallowed_methods, reason = "the task ends with the runtime of its test")]
async fn receiver(status: impl Fn() -> u16 + Send + 'static) -> (u16, Received) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, received) = (listener.local_addr().unwrap().port(), Received::default());
    let kept = Arc::clone(&received);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.is_ok_and(|read| read > 0) {}
            let mut request = Answer::read(head.as_bytes());
            request.body = vec![0; request.header("content-length").map_or(0, |length| length.parse().unwrap())];
            let (_, status) = (stream.read_exact(&mut request.body).await, status());
            kept.lock().push((status, request));
            let rest = "Location: /moved\r\nConnection: close\r\nContent-Length: 8\r\n\r\ninternal";
            let _ = stream.write_all(format!("HTTP/1.1 {status} internal\r\n{rest}").as_bytes()).await;
        }
    });
    (port, received)
}

async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(tokio::time::timeout(PATIENCE, wait).await.is_ok(), "waited for {what}");
}

impl Edge {
    async fn with_team() -> Self {
        let edge = Self::start().await;
        edge.open_project("team").await;
        edge
    }

    async fn allow_loopback(&self) {
        let setting = json!({ "webhook_allowed_networks": "127.0.0.1" });
        assert_eq!(self.order("PUT", "/configurations", setting).await.status, 200);
    }

    /// Creates a webhook, and returns its path.
    async fn webhook(&self, name: &str, url: &str, events: &str) -> String {
        let body = json!({ "name": name, "url": url, "event_types": [events] });
        format!("{POLICIES}/{}", number(&self.order("POST", POLICIES, body).await))
    }

    #[expect(clippy::disallowed_methods, reason = "the task ends with the runtime of its test")]
    fn send_webhooks(&self, clock: Arc<dyn Clock>) {
        let services = self.services.clone();
        tokio::spawn(async move { services.webhooks.follow_webhooks_by(clock).await });
    }

    async fn shown(&self, path: &str) -> Value {
        self.order("GET", path, Value::Null).await.json()
    }
}

#[tokio::test]
async fn a_receiver_that_is_down_for_a_day_gets_each_event_in_order_afterwards() {
    let (edge, clock) = (Edge::with_team().await, Stepped::default());
    let time = clock.clone();
    let (port, received) = receiver(move || if time.monotonic().as_secs() < 24 * 3600 { 503 } else { 200 }).await;
    edge.allow_loopback().await;
    edge.push_image("team/app", Some("earlier"), "earlier").await;
    let path = edge.webhook("ci", &format!("http://127.0.0.1:{port}/in"), "push").await;
    let tags: Vec<String> = (0..30).map(|n| format!("v{n}")).collect();
    for tag in &tags {
        edge.push_image("team/app", Some(tag), tag).await;
    }
    edge.send_webhooks(Arc::new(clock));
    let arrived = || received.lock().iter().filter(|(status, _)| *status == 200).count();
    until("all events", async || arrived() >= 30 && edge.shown(&path).await["delivery"]["pending"] == 0).await;

    let all = std::mem::take(&mut *received.lock());
    let (refused, taken) = all.split_at(all.len() - 30);
    let tag = |(_, request): &(u16, Answer)| request.json()["event_data"]["resources"][0]["tag"].take();
    assert_eq!(json!(taken.iter().map(tag).collect::<Vec<_>>()), json!(tags));
    let id = |(_, request): &(u16, Answer)| request.header("webhook-id").unwrap().to_owned();
    assert!(refused.iter().all(|repeat| id(repeat) == id(&taken[0])), "repeats have the id of their event");
    assert_eq!(taken.iter().map(id).collect::<std::collections::BTreeSet<_>>().len(), 30);
    // Nine pauses of 511 seconds in all, and then one attempt every five minutes.
    assert_eq!(refused.len(), 296);
    let first = edge.shown(&format!("{path}/executions?sort=id")).await[0].take();
    assert_eq!((&first["status"], &first["extra_attrs"]["attempts"]), (&json!("Success"), &json!(297)));
    let log = edge.order("GET", &format!("{path}/executions/1/tasks/1/log"), Value::Null).await.body;
    assert!(String::from_utf8(log).unwrap().ends_with("attempt 297: the receiver answered 200\n"));
}

#[tokio::test]
async fn a_removed_members_webhook_stops_until_somebody_saves_it_again() {
    let edge = Edge::with_team().await;
    let (port, received) = receiver(|| 200).await;
    edge.allow_loopback().await;
    edge.user("ann").await;
    let member = format!("/projects/team/members/{}", edge.member("team", "ann", 1).await);
    let hook = json!({ "name": "hers", "url": format!("http://127.0.0.1:{port}/hers"), "event_types": ["push"] });
    let hers = format!("{POLICIES}/{}", number(&edge.by("ann", "POST", POLICIES, &hook).await));
    edge.webhook("ours", &format!("http://127.0.0.1:{port}/ours"), "push").await;
    edge.send_webhooks(Arc::new(RealClock::new()));
    let arrived = |path: &str| received.lock().iter().filter(|(_, request)| request.head.contains(path)).count();
    let has_pending = async |events: u64| edge.shown(&hers).await["delivery"]["pending"] == events;
    edge.push_image("team/app", Some("v1"), "one").await;
    until("the first event", async || arrived("/hers") == 1 && has_pending(0).await).await;

    // An edit that leaves the address does not make the editor its author.
    assert_eq!(edge.order("PUT", &hers, json!({ "description": "Deploys" })).await.status, 200);
    let removed = edge.order("DELETE", &member, Value::Null).await;
    let warning = removed.header("warning").unwrap();
    assert!(warning.contains("have stopped") && warning.contains("hers in team"), "{warning}");
    assert!(!warning.contains("ours in team"), "{warning}");
    edge.push_image("team/app", Some("v2"), "two").await;
    until("the second event", async || arrived("/ours") == 2 && has_pending(1).await).await;
    let delivery = edge.shown(&hers).await["delivery"].take();
    assert!(delivery["state"] == "failing" && delivery["message"].as_str().unwrap().contains("stopped"), "{delivery}");
    assert_eq!(edge.order("POST", &format!("{hers}/test"), Value::Null).await.status, 412);
    assert_eq!(arrived("/hers"), 1);

    assert_eq!(edge.order("PUT", &hers, json!({ "enabled": true })).await.status, 200);
    until("the event that waited", async || arrived("/hers") == 2).await;
}

#[tokio::test]
async fn a_private_address_needs_the_setting_and_no_redirect_or_answer_gets_through() {
    let edge = Edge::with_team().await;
    let (port, received) = receiver(|| 307).await;
    let tested = async |path: &str| edge.order("POST", &format!("{path}/test"), Value::Null).await.json();
    let mut paths = Vec::new();
    // A certificate would open a private address for an upstream, but not for a webhook.
    for front in ["http://127.0.0.1", "http://localhost", "https://localhost", "http://[::ffff:127.0.0.1]"] {
        let path = edge.webhook(front, &format!("{front}:{port}/token-in-path"), "push").await;
        let result = tested(&path).await;
        assert!(result["message"].as_str().unwrap().contains("webhook_allowed_networks"), "{front}: {result}");
        paths.push(path);
    }
    assert!(received.lock().is_empty());
    edge.allow_loopback().await;
    let result = tested(&paths[0]).await;
    assert!(result["delivered"] == false && result["message"].as_str().unwrap().contains("307"), "{result}");
    assert!(!result.to_string().contains("internal") && received.lock().len() == 1, "{result}");
    edge.drain().await;
    let log = edge.shown("/auditlog-exts?q=resource_type%3Dwebhook").await.to_string();
    let entries = edge.services.audit.log().after(0, 1000).await.unwrap();
    assert!(log.contains("localhost") && !format!("{entries:?}").contains("token-in-path"));
}

#[tokio::test]
async fn the_test_deliveries_of_one_project_leave_room_for_those_of_another() {
    let edge = Edge::with_team().await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, _) = receiver(|| 204).await;
    edge.allow_loopback().await;
    let stuck = edge.webhook("silent", &format!("http://{}/", silent.local_addr().unwrap()), "push").await + "/test";
    let hook = json!({ "name": "fine", "url": format!("http://127.0.0.1:{port}/"), "event_types": ["push"] });
    let of_open = POLICIES.replace("team", "open");
    let fine = format!("{of_open}/{}/test", number(&edge.order("POST", &of_open, hook).await));
    let test = async |path: &str| edge.order("POST", path, Value::Null).await;
    let meanwhile = async {
        let _held = (silent.accept().await.unwrap(), silent.accept().await.unwrap());
        assert_eq!(test(&stuck).await.status, 429);
        assert_eq!(test(&fine).await.json()["delivered"], true);
    };
    tokio::join!(test(&stuck), test(&stuck), meanwhile);
}

#[tokio::test]
async fn a_receiver_that_never_answers_delays_no_other_and_each_type_arrives() {
    let edge = Edge::with_team().await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, received) = receiver(|| 204).await;
    edge.allow_loopback().await;
    let stuck = edge.webhook("silent", &format!("http://{}/", silent.local_addr().unwrap()), "push").await;
    edge.webhook(
        "all",
        &format!("http://127.0.0.1:{port}/"),
        "push,pull,delete,delete-tag,quota-warning,quota-exceeded",
    )
    .await;
    edge.send_webhooks(Arc::new(RealClock::new()));
    let mut expected = Vec::new();
    let mut arrives = async |types: &[&'static str]| {
        edge.drain().await;
        expected.extend_from_slice(types);
        until("the events", async || received.lock().len() >= expected.len()).await;
        let all: Vec<_> = received.lock().iter().map(|(_, request)| request.json()).collect();
        assert_eq!(json!(all.iter().map(|body| &body["type"]).collect::<Vec<_>>()), json!(expected));
        all.last().unwrap()["event_data"].clone()
    };
    let digest = edge.push_image("team/app", Some("v1"), "one").await;
    assert_eq!(arrives(&["PUSH_ARTIFACT"]).await["repository"]["repo_full_name"], "team/app");
    let untagged = edge.push_image("team/app", None, "two").await;
    assert_eq!(arrives(&["PUSH_ARTIFACT"]).await["resources"][0]["digest"], untagged.to_string());
    let manifest = edge.admin("GET", "/v2/team/app/manifests/v1", "", b"").await;
    assert_eq!(arrives(&["PULL_ARTIFACT"]).await["resources"][0]["digest"], digest.to_string());
    assert_eq!(edge.shown(&stuck).await["delivery"]["pending"], 2);

    let quota = edge.shown("/quotas").await.as_array().unwrap().iter().find(|it| it["ref"]["name"] == "team").cloned();
    let (quota, kind) = (quota.unwrap(), format!("Content-Type: {}\r\n", manifest.header("content-type").unwrap()));
    let limit = json!({ "hard": { "storage": quota["used"]["storage"] } });
    assert_eq!(edge.order("PUT", &format!("/quotas/{}", quota["id"]), limit).await.status, 200);
    assert_eq!(edge.admin("PUT", "/v2/team/app/manifests/v2", &kind, &manifest.body).await.status, 201);
    arrives(&["PUSH_ARTIFACT", "QUOTA_WARNING"]).await;
    let larger = [&manifest.body[..], b" "].concat();
    assert_eq!(edge.admin("PUT", "/v2/team/app/manifests/v3", &kind, &larger).await.status, 403);
    arrives(&["QUOTA_EXCEED"]).await;
    assert_eq!(edge.admin("DELETE", &format!("/v2/team/app/manifests/{digest}"), "", b"").await.status, 202);
    let deleted = arrives(&["DELETE_TAG", "DELETE_TAG", "DELETE_ARTIFACT"]).await;
    assert_eq!([&deleted["resources"][0]["tag"], &deleted["resources"][1]["tag"]], ["v1", "v2"]);
}

#[tokio::test]
async fn the_body_of_terraforms_provider_works_and_a_secret_does_not_follow_a_new_address() {
    let edge = Edge::with_team().await;
    let (port, received) = receiver(|| 200).await;
    edge.allow_loopback().await;
    let (never, address) = ("0001-01-01T00:00:00Z", format!("http://127.0.0.1:{port}/a?b=c"));
    let mut body = json!({
        "update_time": never, "description": "", "creator": "", "creation_time": never, "enabled": true,
        "event_types": ["PUSH_ARTIFACT"], "project_id": 0, "id": 0, "name": "tf",
        "targets": [{ "type": "http", "auth_header": "Bearer 1", "skip_cert_verify": true, "address": address,
            "payload_format:omitempty": "CloudEvents" }],
    });
    let path = format!("{POLICIES}/{}", number(&edge.order("POST", POLICIES, body.clone()).await));
    let sent = async || {
        assert_eq!(edge.order("POST", &format!("{path}/test"), Value::Null).await.json()["delivered"], true);
        received.lock().pop().unwrap().1
    };
    let request = sent().await;
    assert!(request.head.starts_with("POST /a?b=c ") && request.json()["specversion"] == "1.0", "{request:?}");
    assert_eq!(request.header("authorization"), Some("Bearer 1"));
    body["targets"] = edge.shown(&path).await["targets"].take();
    body["targets"][0]["address"] = json!(format!("http://127.0.0.1:{port}/other"));
    assert_eq!(edge.order("PUT", &path, body.clone()).await.status, 400);
    assert_eq!(edge.order("PUT", &path, json!({ "url": body["targets"][0]["address"] })).await.status, 200);
    assert_eq!(sent().await.header("authorization"), None);
}

/// An open stream of events.
struct Follower(Lines<BufReader<TcpStream>>);

impl Follower {
    async fn open(edge: &Edge, headers: &str) -> Self {
        let mut stream = edge.connect().await;
        let head = "GET /api/v2.0/mesh/event-log/stream?type=push HTTP/1.1\r\nHost: a\r\nAccept: text/event-stream";
        stream.write_all(format!("{head}\r\n{headers}\r\n").as_bytes()).await.unwrap();
        let mut lines = BufReader::new(stream).lines();
        assert_eq!(lines.next_line().await.unwrap().unwrap(), "HTTP/1.1 200 OK");
        Self(lines)
    }

    /// Returns the next event, or `Null` when the stream has ended.
    async fn next(&mut self) -> Value {
        loop {
            let line = tokio::time::timeout(PATIENCE, self.0.next_line()).await.unwrap().unwrap().unwrap();
            if let Some(data) = line.strip_prefix("data: ").or((line == "0").then_some("null")) {
                return serde_json::from_str(data).unwrap();
            }
        }
    }
}

#[tokio::test]
async fn a_stream_resumes_at_its_cursor_and_follows_the_callers_rights() {
    let edge = Edge::with_team().await;
    edge.open_project("other").await;
    let (id, ann) = (edge.enrol("ann").await, basic_of("ann", PILOT));
    let membership = edge.appoint("team", json!({ "username": "ann" }), 1).await;
    let mut follower = Follower::open(&edge, &ann).await;
    edge.push_image("other/app", Some("hidden"), "hidden").await;
    edge.push_image("team/app", Some("1"), "1").await;
    edge.push_image("team/app", Some("2"), "2").await;
    let (first, second) = (follower.next().await, follower.next().await);
    assert_eq!([&first["tags"][0], &second["tags"][0]], ["1", "2"]);
    let resume = format!("{}Last-Event-ID: {}\r\n", basic(), first["cursor"].as_str().unwrap());
    assert_eq!(Follower::open(&edge, &resume).await.next().await["id"], second["id"]);
    assert_eq!(edge.order("GET", "/mesh/event-log?since=17", Value::Null).await.status, 400);

    edge.order("DELETE", &membership, Value::Null).await;
    edge.appoint("other", json!({ "username": "ann" }), 1).await;
    edge.push_image("team/app", Some("hidden"), "3").await;
    edge.push_image("other/app", Some("shown"), "4").await;
    assert_eq!(follower.next().await["tags"][0], "shown");
    assert_eq!(edge.order("DELETE", &format!("/users/{id}"), Value::Null).await.status, 200);
    assert_eq!(follower.next().await, Value::Null);
}

#[tokio::test]
async fn pages_give_each_event_once_however_they_fall() {
    let edge = Edge::with_team().await;
    edge.push_image("team/app", Some("0"), "0").await;
    let manifest = edge.admin("GET", "/v2/team/app/manifests/0", "", b"").await;
    let kind = format!("Content-Type: {}\r\n", manifest.header("content-type").unwrap());
    for tag in 1..300 {
        edge.admin("PUT", &format!("/v2/team/app/manifests/{tag}"), &kind, &manifest.body).await;
        edge.admin("GET", &format!("/v2/team/app/manifests/{tag}"), "", b"").await;
    }
    edge.drain().await;
    let (mut since, mut more, mut seen) = (json!("start"), json!(true), Vec::new());
    while more == true {
        let mut page = edge.shown(&format!("/mesh/event-log?since={}", since.as_str().unwrap())).await;
        (since, more) = (page["cursor"].take(), page["more"].take());
        seen.extend(page["events"].as_array().unwrap().iter().map(|it| (it["type"].clone(), it["tags"][0].clone())));
    }
    for kind in ["PUSH_ARTIFACT", "PULL_ARTIFACT"] {
        let tags: Vec<_> = seen.iter().filter(|(of, _)| of == kind).map(|(_, tag)| tag.clone()).collect();
        assert_eq!(tags, (0..300).map(|tag| json!(tag.to_string())).collect::<Vec<_>>(), "{kind}");
    }
}
