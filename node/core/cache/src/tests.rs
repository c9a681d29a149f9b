//! Tests of a cache with a scripted upstream and a manual clock.

use base::os::{RealDisk, RealEntropy};
use bytes::Bytes;
use client::scripted::{self, Asked, INDEX, MANIFEST, ScriptedUpstream, answer, head, index};
use client::test_support::{soon, until};
use model::{ProjectChange, UPSTREAMS};
use protocol::Reference;
use storage::DiskLimits;
use storage::blobs::files::FileBlobs;
use storage::meta::MetaStore;
use storage::uploads::testing::TestDisk;
use tokio::sync::Semaphore;
use transfer::testing::TestSite;

use crate::*;

pub(crate) struct Hub {
    pub(crate) mirror: ProxyCache,
    pub(crate) place: ProxiedRepository,
    pub(crate) site: TestSite,
    pub(crate) evil: ScriptedUpstream,
}

pub(crate) fn known() -> Digest {
    Digest::sha256(MANIFEST.as_bytes())
}

/// The response to `HEAD` for [`MANIFEST`].
pub(crate) fn described() -> Vec<u8> {
    let (digest, length) = (known().to_string(), MANIFEST.len().to_string());
    head(200, &[("content-type", INDEX), ("content-length", &length), ("docker-content-digest", &digest)])
}

pub(crate) fn tag() -> Reference {
    "v1".parse().unwrap()
}

impl Hub {
    pub(crate) async fn new(
        freshness: &str,
        play: impl Fn(&Asked) -> Vec<scripted::Act> + Send + Sync + 'static,
    ) -> Self {
        let set = [("proxy_cache_freshness", freshness)];
        Self::over(transfer::testing::place().await, &set, ScriptedUpstream::new(play).await).await
    }

    /// Makes a site's project `a` a proxy for an upstream.
    async fn over(site: TestSite, set: &[(&str, &str)], evil: ScriptedUpstream) -> Self {
        let upstream = governed::Upstream {
            name: "there".into(),
            kind: "docker-registry".into(),
            url: "http://registry.test".into(),
            ..governed::Upstream::default()
        };
        let act =
            AuditContext { actor: "test".into(), at: Timestamp(1), request: "r".into(), via: ActorOrigin::default() };
        let (snapshot, project) = (&site.model, "a".parse().unwrap());
        let made = snapshot.change(&act, |draft| draft.save_item(None, None, upstream.clone())).await;
        let mut metadata = vec![(UPSTREAMS.to_owned(), Some(made.unwrap().id.to_string()))];
        metadata.extend(set.iter().map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned()))));
        let change = ProjectChange { metadata, ..ProjectChange::default() };
        snapshot.change(&act, |draft| draft.change_project(&project, &change)).await.unwrap();
        let cache = ProxyCache::open(OpenProxyCache {
            store: Arc::clone(&site.store),
            model: Arc::clone(&site.model),
            fetch: site.fetch.clone(),
            clock: Arc::new(evil.clock.clone()),
            entropy: Arc::new(RealEntropy),
            fs: Arc::new(RealDisk),
            network: evil.network(),
            scope: site.test_disk.scope.clone(),
            own: LocalUpstreamSettings { credentials: Some(site.test_disk.dir.path("operators")), through: None },
            most: None,
            note: StateFile::at(Arc::new(RealDisk), site.test_disk.dir.root(), "caches"),
        });
        let proxied = cache.proxied(&"a/library/app".parse().unwrap()).unwrap();
        Self { mirror: cache, place: proxied, site, evil }
    }

    pub(crate) async fn pull(&self) -> Result<Served, CacheError> {
        soon(self.mirror.manifest(&self.place, &tag(), false)).await
    }

    fn asked(&self, method: &str) -> usize {
        self.evil.asked().iter().filter(|asked| asked.is(method)).count()
    }
}

fn digest_of(served: &Served) -> Digest {
    match &served.found {
        CachedManifest::Here(manifest) => manifest.digest,
        CachedManifest::Described { digest, .. } => *digest,
    }
}

#[tokio::test]
async fn who_joins_the_question_of_one_who_has_a_copy_gets_it_all_the_same() {
    let go = Arc::new(Semaphore::new(0));
    let told = Arc::clone(&go);
    let hub = Hub::new("upstream-first", move |asked| match asked {
        _ if asked.is("HEAD ") => vec![scripted::Act::Wait(Arc::clone(&told)), scripted::Act::Say(described())],
        _ => index(MANIFEST),
    })
    .await;
    // The first caller saw the copy; the other read before it was cached.
    let reference = tag();
    let mut first = hub.mirror.0.fetch(&hub.place, &reference, Some(known()));
    tokio::select! {
        biased;
        _ = &mut first => panic!("nobody answered yet"),
        () = std::future::ready(()) => {}
    }
    let later = async {
        until(|| hub.asked("HEAD ") == 1).await;
        go.add_permits(1);
    };
    let (first, second, ()) = Box::pin(soon(async { tokio::join!(first, hub.pull(), later) })).await;
    assert!(first.unwrap().manifest.is_none(), "it is the same");
    assert_eq!(digest_of(&second.unwrap()), known());
    assert_eq!((hub.asked("HEAD "), hub.asked("GET ")), (1, 1));
}

#[tokio::test]
async fn what_was_verified_is_served_without_reading_it_and_no_longer_than_the_repository_has_it() {
    let hub = Hub::new("local-first", |asked| match asked.number {
        0 => index(MANIFEST),
        _ => answer(404, &[], r#"{"errors":[{"code":"MANIFEST_UNKNOWN"}]}"#),
    })
    .await;
    hub.pull().await.unwrap();
    // A read from the disk would now find nothing.
    hub.site.store.blobs().remove(&known()).await.unwrap();
    for _ in 0..3 {
        assert_eq!(digest_of(&hub.pull().await.unwrap()), known());
    }
    assert_eq!(hub.evil.asked().len(), 1);
    hub.site.store.drop_cached((&hub.place.repository, hub.place.scope), &known()).await.unwrap();
    assert!(matches!(hub.pull().await, Err(CacheError::Absent(_))), "it went, and its upstream has it no more");
}

#[tokio::test]
async fn an_upstream_that_is_away_is_not_asked_at_every_pull() {
    let hub = Hub::new("ttl=10m", |asked| match asked.number {
        0 => index(MANIFEST),
        _ => answer(429, &[("retry-after", "900")], ""),
    })
    .await;
    hub.pull().await.unwrap();
    hub.evil.clock.advance(Duration::from_secs(601));
    for questions in 2..=3 {
        for _ in 0..20 {
            assert_eq!(digest_of(&hub.pull().await.unwrap()), known(), "it is served meanwhile");
            tokio::task::yield_now().await;
        }
        until(|| hub.mirror.totals().misses == questions).await;
        hub.evil.clock.advance(BACKGROUND);
    }
    assert_eq!(hub.evil.asked().len(), 2);
}

#[tokio::test]
async fn a_list_of_referrers_is_cached_although_a_record_names_it_already() {
    let hub = Hub::new("local-first", |_| Vec::new()).await;
    let tag: Tag = format!("sha256-{}", known().hex()).parse().unwrap();
    hub.mirror.0.observe(&hub.place, &tag, known()).await;
    hub.mirror.0.remember(&hub.place, &tag, known(), MANIFEST.into()).await;
    assert!(hub.mirror.shown(&hub.place.repository, &known()).await.unwrap().is_some());
}

/// Returns an index with unique bytes.
fn another(name: &str) -> String {
    MANIFEST.replace("\"manifests\"", &format!("\"annotations\":{{\"name\":\"{name}\"}},\"manifests\""))
}

#[tokio::test]
async fn of_a_tag_that_changes_between_two_questions_one_answer_is_given_whole() {
    let hub = Hub::new("upstream-first", |asked| match asked {
        _ if asked.number == 0 => index(MANIFEST),
        // The tag moved since the first pull, and moves again before the next request.
        _ if asked.is("HEAD ") => {
            let digest = Digest::sha256(another("second").as_bytes()).to_string();
            vec![scripted::Act::Say(head(200, &[("content-type", INDEX), ("docker-content-digest", &digest)]))]
        }
        _ => index(&another("third")),
    })
    .await;
    hub.pull().await.unwrap();
    let CachedManifest::Here(manifest) = hub.pull().await.unwrap().found else { panic!("it was asked for whole") };
    assert_eq!(manifest.digest, Digest::sha256(another("third").as_bytes()));
    assert_eq!(manifest.digest, Digest::sha256(&manifest.bytes));
}

#[tokio::test]
async fn an_index_of_ten_thousand_children_is_given_as_it_is_and_asks_for_none() {
    let child = |n: u32| {
        let digest = Digest::sha256(&n.to_le_bytes());
        format!(r#"{{"mediaType":"{INDEX}","digest":"{digest}","size":7}}"#)
    };
    let children: Vec<String> = (0..10_000).map(child).collect();
    let body = MANIFEST.replace("[]", &format!("[{}]", children.join(",")));
    let bindings = body.clone();
    let hub = Hub::new("ttl=1h", move |_| index(&bindings)).await;
    for _ in 0..2 {
        let CachedManifest::Here(manifest) = hub.pull().await.unwrap().found else { panic!("it was asked for whole") };
        assert!(manifest.bytes == body.as_bytes());
    }
    assert_eq!(hub.evil.asked().len(), 1);
}

#[tokio::test]
async fn a_cache_without_room_in_memory_serves_no_cached_manifest_whose_parts_it_does_not_know() {
    let child = |n: u32| Digest::sha256(&n.to_le_bytes());
    let children: Vec<_> =
        (0..300).map(|n| format!(r#"{{"mediaType":"{INDEX}","digest":"{}","size":7}}"#, child(n))).collect();
    let body = MANIFEST.replace("[]", &format!("[{}]", children.join(",")));
    let (digest, bindings) = (Digest::sha256(body.as_bytes()), body.clone());
    let hub = Hub::new("ttl=1h", move |_| index(&bindings)).await;
    let (inner, place, parts) = (&hub.mirror.0, &hub.place, vec![(known(), 1); index::limits::PROJECT_ENTRIES]);
    inner.record(|shelf, now| shelf.manifest(place.whose(), (child(999), 1), &parts, None, now)).unwrap();
    assert_eq!(digest_of(&hub.pull().await.unwrap()), digest, "it is passed on");
    assert!(hub.mirror.shown(&place.repository, &digest).await.unwrap().is_none(), "and not kept");
    // As after a crash: the store has it, and the index does not.
    hub.site.store.cache((&place.repository, place.scope), &digest, body.into(), inner.act()).await.unwrap();
    assert!(matches!(hub.pull().await, Err(CacheError::Here(_))));
    // The project has no limit of bytes.
    hub.mirror.maintain(false).await;
    assert_eq!(digest_of(&hub.pull().await.unwrap()), digest);
    assert!((0..300).all(|n| hub.mirror.naming(place, &child(n), 9) == [digest]));
}

/// Returns half a MiB of test data.
fn piece(seed: u32) -> Bytes {
    (0..128 * 1024_u32).flat_map(|at| (at ^ (seed << 20)).to_le_bytes()).collect()
}

#[tokio::test]
async fn a_disk_that_fills_up_gets_room_from_caches_before_a_push_is_refused() {
    const DISK: u64 = 16 << 20;
    let test_disk = TestDisk::new();
    let (fs, clock) = (Arc::new(test_disk.disk.clone()), Arc::new(test_disk.clock.clone()));
    let blobs =
        FileBlobs::open(fs, test_disk.dir.root(), clock, test_disk.scope.clone(), test_disk.health.clone()).unwrap();
    test_disk.disk.set_size(DISK, test_disk.dir.root().into());
    // Refused from 12 MiB on.
    let limits = DiskLimits { ballast: 0, refuse_uploads_at: 75, keep_free: 0 };
    let store = test_disk.store_within(Arc::new(MetaStore::in_memory()), Arc::new(blobs), limits);
    let site = transfer::testing::place_over(test_disk, store).await;
    let hub =
        Hub::over(site, &[("proxy_cache_pins", "library/app:keep")], ScriptedUpstream::new(|_| Vec::new()).await).await;
    let (store, act, cached) = (&hub.site.store, hub.mirror.0.act(), (&hub.place.repository, hub.place.scope));
    for seed in 0..16 {
        let (bytes, digest) = (piece(seed), Digest::sha256(&piece(seed)));
        assert!(store.cache(cached, &digest, bytes.clone(), act.clone()).await.unwrap());
        let at = Timestamp(seed.into());
        hub.mirror.0.record(|index, _| index.blob(hub.place.whose(), digest, bytes.len() as u64, at));
    }
    let of = |seed: u32| Digest::sha256(&piece(seed));
    hub.mirror.0.record(|index, _| index.tag(hub.place.whose(), &"keep".parse().unwrap(), of(0)));
    let pushed: RepositoryName = "b/x".parse().unwrap();
    let scope = store.meta().scope(&pushed.project()).unwrap().unwrap();
    // The second oldest is also part of a pushed image.
    assert!(store.link_held((&pushed, None), &of(1), act.clone()).await.unwrap());
    hub.mirror.relieve(&|| store.short_of_room()).await;
    assert_eq!(hub.mirror.totals().evicted, 0, "there is room");
    for seed in 100..112 {
        assert!(store.cache((&pushed, scope), &of(seed), piece(seed), act.clone()).await.unwrap());
        hub.mirror.relieve(&|| store.short_of_room()).await;
        assert_eq!(store.short_of_room(), 0, "after push {seed}");
    }
    let here = |digest: Digest| store.open(&digest).unwrap().is_some();
    assert!(here(of(0)) && here(of(1)), "what is pinned, and what others hold");
    assert!(!here(of(2)) && here(of(15)), "what was wanted least went");
    assert!((100..112).all(|seed| here(of(seed))));
}

#[tokio::test]
async fn who_may_pull_has_no_more_tags_written_for_all_sites_than_the_hour_allows() {
    let hub = Hub::new("local-first", |_| index(MANIFEST)).await;
    assert!((0..1000).all(|_| hub.mirror.0.may_tell(hub.place.tenant)));
    assert!(hub.mirror.0.may_tell(Tenant::User(7)), "another party has a share left");
    hub.pull().await.unwrap();
    let topic = Inner::topic(&hub.place, &hub.place.repository, &"v1".parse().unwrap());
    assert!(hub.site.store.meta().heads(&topic).unwrap().is_empty(), "it is known here alone");
    assert_eq!(digest_of(&hub.pull().await.unwrap()), known());
    assert_eq!(hub.asked("GET "), 1);
}

#[tokio::test]
async fn a_file_without_a_host_is_for_the_registry_it_was_first_used_with() {
    let evil = ScriptedUpstream::new(|asked| match asked.header("authorization") {
        Some(_) => index(MANIFEST),
        None => answer(401, &[("www-authenticate", "Basic realm=\"here\"")], ""),
    })
    .await;
    let hub = Hub::over(transfer::testing::place().await, &[("proxy_cache_freshness", "upstream-first")], evil).await;
    let operators = hub.site.test_disk.dir.path("operators");
    std::fs::create_dir(&operators).unwrap();
    std::fs::write(operators.join("there"), "ann:secret").unwrap();
    let who_saw = || -> Vec<String> {
        let asked = hub.evil.asked();
        let saw = asked.iter().filter(|asked| asked.header("authorization").is_some());
        saw.map(|asked| asked.host().to_owned()).collect()
    };
    assert!(hub.pull().await.is_ok());
    assert_eq!(who_saw().iter().filter(|host| *host != "registry.test").count(), 0);
    let seen = who_saw().len();
    assert!(seen > 0);
    let act = AuditContext { actor: "test".into(), at: Timestamp(2), request: "r".into(), via: ActorOrigin::default() };
    let is = hub.place.upstreams[0].clone();
    let moved = governed::Upstream { url: "http://elsewhere.test".into(), ..(*is).clone() };
    let change = hub.site.model.change(&act, |draft| draft.save_item(None, Some(&*is), moved.clone()));
    change.await.unwrap();
    // This also holds for a restarted node that loads the stored state.
    let parts = &hub.mirror.0.parts;
    let again = ProxyCache::open(OpenProxyCache {
        store: Arc::clone(&parts.store),
        model: Arc::clone(&parts.model),
        fetch: parts.fetch.clone(),
        clock: Arc::clone(&parts.clock),
        entropy: Arc::clone(&parts.entropy),
        fs: Arc::clone(&parts.fs),
        network: Arc::clone(&parts.network),
        scope: parts.scope.clone(),
        own: parts.own.clone(),
        most: None,
        note: parts.note.clone(),
    });
    for cache in [&hub.mirror, &again] {
        let proxied = cache.proxied(&"a/library/app".parse().unwrap()).unwrap();
        let refused = soon(cache.manifest(&proxied, &"v2".parse().unwrap(), false)).await;
        assert!(refused.is_err(), "{refused:?}");
        // A ping uses the file's login only for the saved upstream, not for a trial of the same address.
        assert!(soon(cache.ping(&proxied.upstreams[0], None, true)).await.is_err());
        assert!(soon(cache.ping(&proxied.upstreams[0], None, false)).await.is_ok(), "it answers, and wants a login");
    }
    assert_eq!(who_saw().len(), seen, "elsewhere nobody heard the password");
}

#[tokio::test]
async fn a_layer_that_broke_off_comes_though_its_upstream_gives_no_parts_and_says_no_length() {
    let bytes: Vec<u8> = (0..300_000_u32).map(|at| (at * 7 + at / 251) as u8).collect();
    let digest = Digest::sha256(&bytes);
    let kind = "application/vnd.oci.image.manifest.v1+json";
    // As Go writes an image without layers.
    let image = format!(
        r#"{{"schemaVersion":2,"mediaType":"{kind}","config":{{"mediaType":"a/b","digest":"{digest}","size":300000,"annotations":null}},"layers":null}}"#
    );
    let whole = bytes.clone();
    let hub = Hub::new("upstream-first", move |asked| match asked {
        _ if asked.is("/manifests/") => answer(200, &[("content-type", kind)], &image),
        _ if asked.header("range").is_some() => answer(416, &[], ""),
        _ => {
            let mut said = head(200, &[("transfer-encoding", "chunked")]);
            said.extend(format!("{:x}\r\n", whole.len()).as_bytes());
            if asked.number == 1 {
                said.extend(&whole[..100_000]);
                return vec![scripted::Act::Say(said), scripted::Act::Close];
            }
            said.extend(&whole);
            said.extend(b"\r\n0\r\n\r\n");
            vec![scripted::Act::Say(said)]
        }
    })
    .await;
    hub.pull().await.unwrap();
    let CachedBlob::Downloading(follower) = soon(hub.mirror.blob(&hub.place, &digest)).await.unwrap() else {
        panic!("not here")
    };
    assert_eq!(soon(follower.whole()).await.unwrap().size, 300_000);
    assert_eq!(hub.asked("HEAD "), 0, "the manifest says how long it is");
}

#[tokio::test]
async fn a_login_from_a_file_goes_to_a_new_realm_only_when_the_operator_allows_it() {
    for file in ["ann:secret", "http://registry.test\nann:secret"] {
        let hub = Hub::new("upstream-first", |asked| match asked {
            _ if asked.is("/token") => answer(200, &[], r#"{"token":"t"}"#),
            _ if asked.header("authorization").is_some() => index(MANIFEST),
            _ => answer(401, &[("www-authenticate", "Bearer realm=\"http://elsewhere.test/token\"")], ""),
        })
        .await;
        let operators = hub.site.test_disk.dir.path("operators");
        std::fs::create_dir(&operators).unwrap();
        std::fs::write(operators.join("there"), file).unwrap();
        hub.mirror.0.settle_logins().await;
        let realms = ["elsewhere.test".to_owned()].into();
        let wider = Arc::new(governed::Upstream { realms, ..(*hub.place.upstreams[0]).clone() });
        let refused = soon(hub.mirror.ping(&wider, None, true)).await.unwrap_err().to_string();
        assert!(refused.contains("there.allow") && refused.contains("realm elsewhere.test"), "{refused}");
        assert!(hub.mirror.client(&wider, Tenant::Operator).await.is_err() && hub.evil.asked().is_empty());
        std::fs::write(operators.join("there.allow"), "realm elsewhere.test\n").unwrap();
        soon(hub.mirror.ping(&wider, None, true)).await.unwrap();
        assert!(hub.evil.asked().iter().any(|asked| asked.is("/token") && asked.header("authorization").is_some()));
    }
}

#[tokio::test]
async fn what_a_private_project_held_before_it_had_an_upstream_is_not_given_through_another() {
    for is_public in [false, true] {
        let (digest, kind) = (Digest::sha256(b"secret"), "application/vnd.oci.image.manifest.v1+json");
        let image = format!(
            r#"{{"schemaVersion":2,"mediaType":"{kind}","config":{{"mediaType":"a/b","digest":"{digest}","size":6}},"layers":[]}}"#
        );
        let hub = Hub::new("upstream-first", move |asked| {
            if asked.is("/manifests/") { answer(200, &[("content-type", kind)], &image) } else { answer(404, &[], "") }
        })
        .await;
        let pushed: RepositoryName = "b/x".parse().unwrap();
        let (store, act, project) = (&hub.site.store, hub.mirror.0.act(), pushed.project());
        let scope = store.meta().scope(&project).unwrap().unwrap();
        assert!(store.cache((&pushed, scope), &digest, Bytes::from_static(b"secret"), act.clone()).await.unwrap());
        let metadata = vec![(UPSTREAMS.to_owned(), Some(hub.place.upstreams[0].id.to_string()))];
        let change = ProjectChange { public: Some(is_public), metadata, ..ProjectChange::default() };
        hub.site.model.change(&act, |draft| draft.change_project(&project, &change)).await.unwrap();
        // The review of audiences opens a repository that has only pushed images.
        hub.site.model.set_found_public(scope, &pushed, true);
        hub.pull().await.unwrap();
        let is_given = match soon(hub.mirror.blob(&hub.place, &digest)).await {
            Ok(CachedBlob::Linked) => true,
            Ok(CachedBlob::Downloading(follower)) => soon(follower.whole()).await.is_ok(),
            Err(_) => false,
        };
        assert_eq!(is_given, is_public);
    }
}
