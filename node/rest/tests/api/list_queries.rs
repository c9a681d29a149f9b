//! Lists and searches: nothing else waits for them, no party takes all their slots, and excess load is refused.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Condvar};
use std::task::{Context, Waker};
use std::time::Duration;

use base::cost::Mutex;
use base::os::until::until;
use base::workers::slots::{Tenant, WorkQueueFull};
use node_rest::route::PREFIX;
use node_rest::table;
use serde_json::json;
use server::client::Peer;
use server::context::RequestContext;
use server::error::Error;
use server::traffic::Traffic;
use server::{AppState, Origin, Response, Surface, list_queries};

use super::{Answer, Edge};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

type Survey = Pin<Box<dyn Future<Output = Result<Response, Error>> + Send>>;

/// A latch on which surveys block their thread, to simulate a slow store.
#[derive(Default)]
struct Go(Mutex<usize>, Condvar);

impl Go {
    fn let_end(&self, surveys: usize) {
        *self.0.lock() += surveys;
        self.1.notify_all();
    }

    fn wait(&self) {
        // Bounded, so that a test that fails ends.
        let longest = Duration::from_secs(30);
        let (mut may_end, _) = self.1.wait_timeout_while(self.0.lock(), longest, |left| *left == 0).unwrap();
        *may_end = may_end.saturating_sub(1);
    }
}

/// A survey of a client at an address of its own, which ends when `go` lets it.
fn survey(app: &Arc<AppState>, client: u8, go: &Arc<Go>) -> Survey {
    let peer = SocketAddr::from((Ipv4Addr::new(10, 0, 0, client), 1));
    let traffic = Traffic::new(Arc::clone(app.clock()));
    let (surface, local, through) = (Surface::Main, None, None);
    let origin = Origin {
        surface,
        tls: false,
        local,
        peer: Some(Peer::new(peer)),
        telemetry_elsewhere: false,
        traffic,
        through,
    };
    let (head, ()) = http::Request::new(()).into_parts();
    let (call, go) = (RequestContext::new(Arc::clone(app), Arc::new(origin), head, "test".into()), Arc::clone(go));
    Box::pin(async move {
        let wait = |_| async move {
            go.wait();
            Ok(Response::new(server::body::Body::empty()))
        };
        list_queries::answer(&call, wait).await
    })
}

impl Edge {
    async fn anonymous(&self, target: &str) -> Answer {
        self.send("GET", target, "", b"").await
    }

    /// Pushes `count` referrers of a manifest in `open/a`.
    async fn push_accessories(&self, subject: &protocol::Digest, count: usize) {
        let empty = self.push_blob("open/a", b"{}").await;
        let empty = json!({ "mediaType": "application/vnd.oci.empty.v1+json", "digest": empty, "size": 2 });
        for n in 0..count {
            let body = json!({
                "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": "application/vnd.example.report",
                "config": empty, "layers": [], "annotations": { "n": n.to_string() },
                "subject": { "mediaType": MANIFEST, "digest": subject, "size": 1 },
            });
            self.put_manifest("open/a", None, MANIFEST, &body).await;
        }
    }

    /// Runs surveys of these clients until `go` lets them end.
    async fn occupy(&self, clients: impl Iterator<Item = u8>, go: &Arc<Go>) {
        for client in clients {
            let survey = survey(&self.app, client, go);
            self.scope.spawn("survey", async move { drop(survey.await) });
        }
        let places = *self.app.list_queries.bounds();
        until("all that may run do", || self.app.list_queries.load().0 >= places.slots_each).await;
    }
}

#[tokio::test]
async fn nothing_but_surveys_waits_for_surveys() {
    let edge = Edge::start().await;
    let blob = edge.push_blob("open/a", b"{}").await;
    edge.push_image("open/a", Some("1"), "one").await;
    let (places, go) = (edge.app.list_queries.bounds().slots, Arc::new(Go::default()));
    edge.occupy((0..places).map(|n| u8::try_from(n).unwrap()), &go).await;
    until("all places are taken", || edge.app.list_queries.load() == (places, 0)).await;

    let blob = format!("/v2/open/a/blobs/{blob}");
    for at in ["/livez", "/readyz", "/v2/open/a/manifests/1", &blob, "/v2/open/a/tags/list", "/api/v2.0/health"] {
        let answer = edge.anonymous(at).await;
        assert_eq!(answer.status, 200, "{at}: {answer:?}");
    }
    let list = edge.anonymous("/api/v2.0/projects/open/repositories");
    let let_go = async {
        until("the list waits", || edge.app.list_queries.load() == (places, 1)).await;
        go.let_end(places);
    };
    let (list, ()) = tokio::join!(list, let_go);
    assert_eq!((list.status, list.json()[0]["name"].as_str()), (200, Some("open/a")));
    until("all places are free", || edge.app.list_queries.load() == (0, 0)).await;
}

#[tokio::test]
async fn one_party_leaves_places_to_others() {
    let edge = Edge::start().await;
    let (places, go) = (*edge.app.list_queries.bounds(), Arc::new(Go::default()));
    edge.occupy(std::iter::repeat_n(1, places.slots * 2), &go).await;
    let waiting = places.slots * 2 - places.slots_each;
    until("the others of it wait", || edge.app.list_queries.load() == (places.slots_each, waiting)).await;
    assert_eq!(edge.anonymous("/api/v2.0/projects").await.status, 200);
    go.let_end(places.slots * 2);
}

#[tokio::test]
async fn every_survey_of_the_table_and_no_other_read_is_refused_when_too_many_wait() {
    let edge = Edge::start().await;
    let subject = edge.push_image("open/a", Some("1"), "one").await;
    edge.push_accessories(&subject, 1).await;
    let places = *edge.app.list_queries.bounds();
    let (mut taken, mut held) = (Vec::new(), Vec::new());
    for n in 0.. {
        let mut taking = Box::pin(edge.app.list_queries.take(Tenant::User(1000 + n)));
        match taking.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            std::task::Poll::Ready(Ok(place)) => taken.push(place),
            std::task::Poll::Ready(Err(WorkQueueFull)) => break,
            std::task::Poll::Pending => held.push(taking),
        }
    }
    assert_eq!((taken.len(), held.len()), (places.slots, places.waiting));

    let mut asked: Vec<(String, bool)> = Vec::new();
    for route in table::all().iter().filter(|route| route.method == "GET") {
        let segments = route.path.split('/').map(|segment| match segment {
            "{project_name}" | "{project_name_or_id}" => "open",
            "{repository_name}" => "a",
            variable if variable.starts_with('{') => "1",
            word => word,
        });
        // These are surveys in part, and wait for other sites or tasks outside that.
        let surveys = route.list_queries
            || matches!(
                route.operation,
                "getHolders" | "listRegistryEvents" | "getContents" | "listChanges" | "listMissing"
            );
        asked.push((format!("{PREFIX}{}", segments.collect::<Vec<_>>().join("/")), surveys));
    }
    let nothing = protocol::Digest::sha256(b"");
    for (at, surveys) in [("_catalog", true), ("open/a/tags/list", false)] {
        asked.push((format!("/v2/{at}"), surveys));
    }
    for (about, surveys) in [(subject, true), (nothing, false)] {
        asked.push((format!("/v2/open/a/referrers/{about}"), surveys));
    }
    for (at, surveys) in asked {
        let answer = edge.admin("GET", &at, "", b"").await;
        assert_eq!(answer.status == 429, surveys, "{at}: {answer:?}");
        assert_eq!(answer.header("retry-after").is_some(), surveys, "{at}");
    }
}

#[tokio::test]
async fn a_page_of_accessories_is_the_same_part_of_the_list_however_it_is_found() {
    let edge = Edge::start().await;
    let subject = edge.push_image("open/a", Some("1"), "one").await;
    edge.push_accessories(&subject, 7).await;
    let at = "/api/v2.0/projects/open/repositories/a/artifacts/1/accessories";
    let whole = edge.anonymous(at).await.json();
    assert_eq!(whole.as_array().unwrap().len(), 7);
    for (page, part) in [(1, 0..3), (2, 3..6), (3, 6..7), (4, 7..7)] {
        // The filter matches all of them, and forces a scan of each.
        for filter in ["", "&q=type%3Dsubject.accessory"] {
            let answer = edge.anonymous(&format!("{at}?page={page}&page_size=3{filter}")).await;
            let expected = &whole.as_array().unwrap()[part.clone()];
            assert_eq!(answer.json().as_array().unwrap(), expected, "page {page}{filter}");
            assert_eq!(answer.header("x-total-count"), Some("7"));
        }
    }
}

#[tokio::test]
async fn an_artifact_is_listed_with_all_its_tags() {
    let edge = Edge::start().await;
    let digest = edge.push_image("open/a", None, "one").await;
    let manifest = edge.anonymous(&format!("/v2/open/a/manifests/{digest}")).await.body;
    for hundred in [0..100, 100..150] {
        let tags: Vec<String> = hundred.map(|n| format!("tag=t{n}")).collect();
        let at = format!("/v2/open/a/manifests/{digest}?{}", tags.join("&"));
        let pushed = edge.admin("PUT", &at, &format!("Content-Type: {MANIFEST}\r\n"), &manifest).await;
        assert_eq!(pushed.status, 201, "{pushed:?}");
    }
    let artifacts = edge.anonymous("/api/v2.0/projects/open/repositories/a/artifacts").await.json();
    assert_eq!(artifacts[0]["tags"].as_array().unwrap().len(), 150);
}

#[test]
fn no_machine_is_too_small_for_two_parties() {
    for cores in [0, 1, 2, 3, 4, 64] {
        let bounds = *list_queries::places(cores).bounds();
        assert!(bounds.slots_each >= 1 && bounds.slots_each < bounds.slots, "{cores}: {bounds:?}");
        assert!(cores < 3 || bounds.slots < cores);
    }
}

#[tokio::test]
async fn questions_that_read_a_whole_image_wait_among_the_surveys() {
    let edge = Edge::start().await;
    edge.push_image("open/a", Some("1"), "one").await;
    let places = edge.app.list_queries.bounds().slots;
    for path in [
        "/mesh/projects/open/why-pull?image=open/a:1",
        "/mesh/why?action=pull&image=open/a:1",
        "/mesh/projects/open/repositories/a/artifacts/1/sites",
        "/projects/open/repositories/a/artifacts/1/additions/build_history",
    ] {
        let go = Arc::new(Go::default());
        edge.occupy((0..places).map(|n| u8::try_from(n).unwrap()), &go).await;
        until("all places are taken", || edge.app.list_queries.load() == (places, 0)).await;
        let let_go = async {
            until("the question waits", || edge.app.list_queries.load() == (places, 1)).await;
            go.let_end(places);
        };
        let (answer, ()) = tokio::join!(edge.order("GET", path, serde_json::Value::Null), let_go);
        assert_eq!(answer.status, 200, "{path}");
        until("all places are free", || edge.app.list_queries.load() == (0, 0)).await;
    }
}

#[tokio::test]
async fn a_late_list_shows_nothing_of_a_project_made_anew() {
    let edge = Edge::start().await;
    let (parts, nobody) = (&edge.app.parts, auth::Principal::anonymous());
    let permit = parts.authorizer.permit::<auth::policy::PullRight>(&nobody, &"open/a".parse().unwrap()).unwrap();
    let subject = protocol::Digest::sha256(b"image");
    assert!(parts.registry.referrers(&permit, &subject, None, None, None).await.is_ok());
    assert_eq!(edge.order("DELETE", "/projects/open", json!(null)).await.status, 200);
    edge.open_project("open").await;
    edge.push_accessories(&subject, 1).await;
    assert!(parts.registry.referrers(&permit, &subject, None, None, None).await.is_err());

    let blob = edge.push_blob("open/a", b"layer").await;
    let public = json!({ "metadata": { "public": "true" } });
    assert_eq!(edge.order("PUT", "/projects/open", public).await.status, 200);
    let name = permit.repository();
    let fresh = parts.authorizer.permit::<auth::policy::PullRight>(&nobody, name).unwrap();
    let listed = parts.registry.referrers(&fresh, &subject, None, None, None).await.unwrap();
    let manifest = protocol::Reference::Digest(listed.listing.items[0].digest);
    for (permit, expected) in [(&fresh, true), (&permit, false)] {
        let shown = [
            parts.registry.pull_manifest(permit, (&manifest, false), &"request".into(), |_| Some(())).await.is_ok(),
            parts.registry.tags(permit, None, None).await.is_ok(),
            parts.registry.blob(permit, &blob).await.is_ok(),
            parts.registry.read_blob(permit, &blob).await.is_ok(),
        ];
        assert_eq!(shown, [expected; 4]);
    }
}
