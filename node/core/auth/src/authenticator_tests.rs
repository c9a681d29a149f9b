//! Tests of the authenticator: accepted credentials, their lifetime, and their revocation.

use base::os::RealEntropy;
use model::{ModelTransaction, NewProjectEntry, NewRobotEntry, Profile, RobotChange};
use protocol::ProjectName;
use protocol::record::governed::{Entity, MemberKey, Robot, User};
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind};
use protocol::view::Topic;
use storage::blobs::memory::MemoryBlobs;
use storage::meta::{AuditContext, MetaStore};
use storage::uploads::testing::TestDisk;

use super::*;
use crate::checked::{Known, Marks};
use crate::policy::{Authorizer, Permission, rights, roles};
use crate::{ADMIN, RepositoryAction};

const PASSWORD: &str = "Correct horse 1";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// An authenticator and its model.
struct House {
    auth: Authenticator,
    model: Arc<Model>,
    gate: Authorizer,
    test_disk: TestDisk,
}

impl House {
    async fn new() -> Self {
        Self::with(rules()).await
    }

    async fn with(rules: AuthRules) -> Self {
        let test_disk = TestDisk::new();
        let clock: Arc<dyn Clock> = Arc::new(test_disk.clock.clone());
        let store = test_disk.store(Arc::new(MetaStore::in_memory()), Arc::new(MemoryBlobs::new(Arc::clone(&clock))));
        let tasks = TaskScope::new();
        let model = Model::open(Arc::clone(&store), tasks.clone()).unwrap();
        let entropy = Arc::new(RealEntropy);
        let parts = OpenAuth { store, model: Arc::clone(&model), clock, entropy, tasks, rules };
        let auth = Authenticator::open(parts, Some(ClientSecret::new(PASSWORD))).await.unwrap().0;
        let gate = Authorizer::new(Arc::clone(&model));
        Self { auth, model, gate, test_disk }
    }

    async fn change<T: Send>(
        &self,
        decide: impl Fn(&mut ModelTransaction<'_>) -> Result<T, ModelError> + Send + Sync,
    ) -> T {
        let act =
            AuditContext { actor: "test".into(), at: self.now(), request: "r".into(), via: ActorOrigin::default() };
        self.model.change(&act, decide).await.unwrap()
    }

    fn now(&self) -> Timestamp {
        self.test_disk.clock.now()
    }

    /// Creates a user whose password is [`PASSWORD`].
    async fn user(&self, name: &str) -> u32 {
        let verifier = self.auth.new_verifier(&ClientSecret::new(PASSWORD), None).await.unwrap();
        let profile = Profile { email: format!("{name}@example.org"), ..Profile::default() };
        self.change(|draft| draft.create_user(name, &profile, false, verifier.clone())).await
    }

    async fn project(&self, name: &str) -> ProjectName {
        let new = NewProjectEntry {
            name: name.parse().unwrap(),
            public: false,
            sparse: false,
            metadata: Default::default(),
            owner: None,
            quota: None,
            nonce: [name.len() as u8; 16],
        };
        self.change(|draft| draft.create_project(&new)).await;
        new.name
    }

    /// A robot that may pull in its project, or everywhere; its id, name and secret.
    async fn robot(&self, project: Option<&ProjectName>, days: Option<u32>) -> (u32, String, ClientSecret) {
        let (secret, kept) = self.auth.new_robot_secret();
        let namespace = project.map_or("*", ProjectName::as_str);
        let new = NewRobotEntry {
            name: "crane".into(),
            project: project.cloned(),
            permissions: vec![format!("{namespace} repository:pull")],
            days,
            description: String::new(),
            creator: "u1".into(),
            disabled: false,
            ignore_pulls: false,
            secret: kept,
        };
        let id = self.change(|draft| draft.create_robot(&new)).await;
        (id, self.model.read(|snapshot| full_name(snapshot, snapshot.robot_by_id(id).unwrap())), secret)
    }

    async fn enter(&self, credentials: &ClientCredentials) -> Option<Principal> {
        self.auth.authenticate(credentials, None).await.ok()
    }

    async fn lets_in(&self, credentials: &ClientCredentials) -> bool {
        self.enter(credentials).await.is_some()
    }

    /// Returns all credentials that a password or secret yields: itself, a token, and for users a session.
    async fn ways(&self, name: &str, secret: &str) -> Vec<ClientCredentials> {
        let shown = basic(name, secret);
        let principal = self.enter(&shown).await.unwrap();
        let token = ClientSecret::new(self.auth.issue(&principal, vec![]).unwrap().token);
        let session = self.auth.begin_session(&principal).map(ClientCredentials::Session);
        [shown, ClientCredentials::Bearer(token)].into_iter().chain(session).collect()
    }

    async fn open_ways(&self, ways: &[ClientCredentials]) -> Vec<bool> {
        let mut open = Vec::new();
        for way in ways {
            open.push(self.lets_in(way).await);
        }
        open
    }

    fn admin(&self) -> UserEntry {
        self.model.read(|snapshot| snapshot.user_by_id(USER_ADMIN).cloned()).unwrap()
    }
}

fn rules() -> AuthRules {
    AuthRules { token_ttl: Duration::from_secs(300), cache_ttl: Duration::from_secs(60), password_checks: 1 }
}

fn basic(name: &str, password: &str) -> ClientCredentials {
    ClientCredentials::Basic { name: name.into(), password: ClientSecret::new(password) }
}

fn address(n: u8) -> Option<IpAddr> {
    Some(IpAddr::from([192, 0, 2, n]))
}

#[tokio::test]
async fn an_unknown_name_costs_a_hash_too() {
    let house = House::new().await;
    let auth = &house.auth;
    let id = house.user("ann").await;
    house.change(|draft| draft.set_disabled(id, true)).await;
    // The only permit is held, so every login that needs a hash waits, whether its name is known or not.
    let turn = auth.line.hold();
    for (name, password) in [(ADMIN, "wrong"), ("nobody", "wrong"), ("ann", PASSWORD)] {
        let credentials = basic(name, password);
        let mut asked = Box::pin(auth.authenticate(&credentials, None));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(asked.as_mut().poll(&mut context).is_pending(), "{name} was answered without a hash");
    }
    drop(turn);
    for (name, password) in [("nobody", PASSWORD), (ADMIN, ""), ("", PASSWORD), ("admi", PASSWORD)] {
        assert!(matches!(auth.authenticate(&basic(name, password), None).await, Err(AuthError::Invalid)), "{name}");
    }
    for spelled in [ADMIN, "Admin", "ADMIN"] {
        let known = auth.authenticate(&basic(spelled, PASSWORD), None).await.unwrap();
        assert_eq!(&**known.name(), ADMIN, "{spelled}");
    }
}

#[tokio::test]
async fn old_passwords_at_one_address_keep_nobody_out() {
    let house = House::new().await;
    house.user("ann").await;
    let enter = async |name: &str, password: &str| house.auth.authenticate(&basic(name, password), address(1)).await;
    // Each machine keeps trying: other accounts, hers, and robots.
    for round in 0..40 {
        for machine in 0..3 {
            for name in [format!("ci{machine}"), "ann".into(), "robot$ci".into()] {
                let outcome = enter(&name, &format!("old {machine}")).await;
                let is_told = matches!(outcome, Err(AuthError::Invalid | AuthError::Slow(_)));
                assert!(is_told, "{name} {round}: {outcome:?}");
            }
        }
    }
    assert!(enter("ann", PASSWORD).await.is_ok());
    let slow = enter("ann", "old 1").await;
    assert!(matches!(slow, Err(AuthError::Slow(_))), "who is wrong so often is told to come back: {slow:?}");
}

#[tokio::test]
async fn a_password_that_was_tried_costs_no_second_hash_under_any_name() {
    let house = House::new().await;
    house.user("ann").await;
    let names = ["ann", "nobody", ADMIN];
    for name in names {
        assert!(house.auth.authenticate(&basic(name, "old"), address(1)).await.is_err());
    }
    let _turn = house.auth.line.hold();
    for name in names {
        let known = house.auth.authenticate(&basic(name, "old"), address(1)).await;
        assert!(matches!(known, Err(AuthError::Invalid)), "{name}");
        let credentials = basic(name, "old");
        let mut elsewhere = Box::pin(house.auth.authenticate(&credentials, address(2)));
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(elsewhere.as_mut().poll(&mut context).is_pending(), "{name}: the answer tells what others tried");
    }
}

#[tokio::test]
async fn a_guess_that_finds_the_line_full_counts() {
    let house = House::new().await;
    let _turn = house.auth.line.hold();
    let invented: Vec<_> = (0..200).map(|n| basic(&format!("invented{n}"), "wrong")).collect();
    let mut waiting: Vec<_> =
        invented.iter().map(|shown| Box::pin(house.auth.authenticate(shown, address(1)))).collect();
    waiting.retain_mut(|one| {
        one.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending()
    });
    for n in 0..22 {
        let outcome = house.auth.authenticate(&basic(ADMIN, &format!("guess {n}")), address(1)).await;
        assert!(matches!(outcome, Err(AuthError::Busy)), "{outcome:?}");
    }
    assert_eq!(house.test_disk.clock.monotonic(), Duration::from_secs(10), "two guesses came after the first twenty");
}

#[tokio::test]
async fn a_look_alike_spelling_does_not_tell_whether_an_account_exists() {
    let house = House::new().await;
    house.user("mike").await;
    for name in ["mike", "kate"] {
        for _ in 0..7 {
            assert!(house.auth.authenticate(&basic(name, "wrong"), address(1)).await.is_err());
        }
        let outcome = house.auth.authenticate(&basic(&name.replace('k', "\u{212A}"), "wrong"), address(1)).await;
        assert!(matches!(outcome, Err(AuthError::Invalid)), "{name}: {outcome:?}");
    }
}

#[tokio::test]
async fn guesses_are_held_and_whose_password_was_right_before_is_not() {
    let house = House::new().await;
    house.user("ann").await;
    let time = || house.test_disk.clock.monotonic();
    let held = async |name: &str, password: &str| {
        let begun = time();
        let outcome = house.auth.authenticate(&basic(name, password), address(1)).await;
        (outcome.is_ok(), time() - begun)
    };
    let seconds = Duration::from_secs;
    assert_eq!(held("ann", PASSWORD).await, (true, seconds(0)));
    // The cache entry has expired, but the password still does not count as a guess.
    house.test_disk.clock.step(rules().cache_ttl);
    for name in ["ann", "nobody"] {
        while house.auth.failures().begin(name, address(1), time()).is_ok() {}
    }
    assert_eq!(held("ann", PASSWORD).await, (true, seconds(0)));
    assert_eq!(held(ADMIN, PASSWORD).await, (true, seconds(0)), "who shares the address is not asked to wait");
    for name in ["ann", "nobody"] {
        while house.auth.failures().begin(name, address(1), time()).is_ok() {}
        assert_eq!(held(name, "guess").await, (false, seconds(5)), "{name}");
        assert_eq!(held(name, "guess").await, (false, seconds(0)), "{name}: it is known");
    }
}

#[tokio::test]
async fn an_easy_password_makes_no_new_administrator_and_changes_an_old_one() {
    let house = House::new().await;
    let parts = |house: &House| OpenAuth {
        store: Arc::clone(&house.auth.parts.store),
        model: Arc::clone(&house.model),
        clock: Arc::clone(&house.auth.parts.clock),
        entropy: Arc::new(RealEntropy),
        tasks: TaskScope::new(),
        rules: rules(),
    };
    let (again, _) = Authenticator::open(parts(&house), Some(ClientSecret::new("admin"))).await.unwrap();
    assert!(again.authenticate(&basic(ADMIN, "admin"), None).await.is_ok());
    let test_disk = TestDisk::new();
    let blobs = Arc::new(MemoryBlobs::new(Arc::new(test_disk.clock.clone())));
    let store = test_disk.store(Arc::new(MetaStore::in_memory()), blobs);
    let model = Model::open(Arc::clone(&store), TaskScope::new()).unwrap();
    let refused =
        Authenticator::open(OpenAuth { store, model, ..parts(&house) }, Some(ClientSecret::new("admin"))).await;
    let why = refused.unwrap_err().to_string();
    assert!(why.contains("PORTOLAN_ADMIN_PASSWORD") && why.contains("8 to 128"), "{why}");
}

#[tokio::test]
async fn the_variable_applies_only_when_its_own_value_has_changed() {
    // The first start has the value `a`. `start -` has no variable, and `forget` leaves data as version 0.6.0 has it.
    for (steps, expected) in [
        ("change p, start a", "p"),
        ("change p, start b", "b"),
        ("start b, change p, start b", "p"),
        ("start b, start a", "a"),
        ("change p, start -, start a", "p"),
        ("change p, start p, change q, start p", "q"),
        ("forget -, start b", "b"),
        ("forget -, change p, start a, start a", "p"),
        ("forget -, change p, start a, start b", "b"),
        ("forget -, change p, start -, start b", "b"),
    ] {
        let house = House::new().await;
        let secret = |name| ClientSecret::new(if name == "a" { PASSWORD.into() } else { format!("Password-1{name}") });
        for (step, name) in steps.split(", ").filter_map(|step| step.split_once(' ')) {
            let parts = &house.auth.parts;
            match step {
                "start" => drop(house.auth.open_admin((name != "-").then(|| secret(name))).await.unwrap()),
                "forget" => parts.store.meta().put_locals(vec![("admin-variable".into(), None)]).await.unwrap(),
                _ => {
                    let verifier = house.auth.new_verifier(&secret(name), None).await.unwrap();
                    house.change(|draft| draft.set_verifier(USER_ADMIN, verifier.clone())).await;
                }
            }
        }
        assert!(house.auth.is_password(USER_ADMIN, &secret(expected), None).await.unwrap(), "{steps}");
    }
}

#[tokio::test]
async fn a_verified_password_is_remembered_for_a_while_and_no_longer() {
    let house = House::new().await;
    let (auth, password) = (&house.auth, ClientSecret::new(PASSWORD));
    auth.authenticate(&basic(ADMIN, PASSWORD), None).await.unwrap();
    let known = |password: &ClientSecret| {
        let marks = Marks::new(&auth.checked_key, ADMIN, Some(&house.admin()), password, None);
        auth.checked().find(&marks, house.test_disk.clock.monotonic())
    };
    assert_eq!(known(&password), Known::Right);
    assert_eq!(known(&ClientSecret::new(format!("{PASSWORD} "))), Known::Nothing);
    house.test_disk.clock.step(Duration::from_secs(60));
    assert_eq!(known(&password), Known::WasRight, "its time is over");
    auth.authenticate(&basic(ADMIN, PASSWORD), None).await.unwrap();
    let verifier = auth.new_verifier(&ClientSecret::new("another"), None).await.unwrap();
    house.change(|draft| draft.set_verifier(USER_ADMIN, verifier.clone())).await;
    assert_eq!(known(&password), Known::Nothing, "of a password that is no more");
    assert!(!house.lets_in(&basic(ADMIN, PASSWORD)).await);
    assert!(house.lets_in(&basic(ADMIN, "another")).await);
}

#[tokio::test]
async fn a_token_ends_with_its_time_its_audience_and_its_generation() {
    let house = House::new().await;
    let auth = &house.auth;
    let admin = auth.authenticate(&ClientCredentials::LocalOperator, None).await.unwrap();
    let issued = auth.issue(&admin, vec![TokenScope::Catalog]).unwrap();
    let bearer = ClientCredentials::Bearer(ClientSecret::new(issued.token));
    let by_token = auth.authenticate(&bearer, None).await.unwrap();
    assert!(by_token.scope_allows_catalog() && !by_token.scope_allows_administration());
    assert!(matches!(auth.issue(&by_token, vec![]), Err(AuthError::Invalid)), "a token makes no token");
    assert!(auth.begin_session(&by_token).is_none(), "nor a session");
    let claims = |change: &dyn Fn(&mut Claims)| {
        let mut claims = Claims {
            audience: SERVICE.into(),
            account: Some("u1".into()),
            generation: house.admin().stamp(),
            expires: issued.issued_at.plus(Duration::from_secs(10)),
            scopes: Arc::new([]),
            issuer: None,
        };
        change(&mut claims);
        ClientCredentials::Bearer(ClientSecret::new(auth.tokens.sign(&claims).unwrap()))
    };
    assert!(house.lets_in(&claims(&|_| {})).await);
    let ended: [&dyn Fn(&mut Claims); 7] = [
        &|c| c.expires = issued.issued_at,
        &|c| c.audience = "another".into(),
        &|c| c.generation += 1,
        &|c| c.account = Some("u2".into()),
        &|c| c.account = Some("r1".into()),
        &|c| c.account = Some("admin".into()),
        &|c| c.account = Some(String::new().into()),
    ];
    for change in ended {
        assert!(!house.lets_in(&claims(change)).await);
    }
    house.test_disk.clock.step(Duration::from_secs(300));
    assert!(!house.lets_in(&bearer).await, "five minutes are over");
}

#[tokio::test]
async fn who_is_shut_out_finds_every_way_closed() {
    let house = House::new().await;
    let id = house.user("ann").await;
    let ways = house.ways("ann", PASSWORD).await;
    assert_eq!(ways.len(), 3);
    assert_eq!(house.open_ways(&ways).await, [true; 3]);
    let known = house.enter(&ways[0]).await.unwrap();
    house.change(|draft| draft.set_disabled(id, true)).await;
    assert_eq!(house.open_ways(&ways).await, [false; 3]);
    assert!(house.auth.issue(&known, vec![]).is_err(), "also one who was let in just before");
    assert!(house.auth.begin_session(&known).is_none());
    house.change(|draft| draft.set_disabled(id, false)).await;
    assert_eq!(house.open_ways(&ways).await, [true, false, false], "what was handed out before stays closed");
}

#[tokio::test]
async fn a_new_password_and_the_end_of_an_account_close_every_way() {
    let house = House::new().await;
    let id = house.user("ann").await;
    let ways = house.ways("ann", PASSWORD).await;
    let under_way = house.enter(&ways[0]).await.unwrap();
    let verifier = house.auth.new_verifier(&ClientSecret::new("another"), None).await.unwrap();
    house.change(|draft| draft.set_verifier(id, verifier.clone())).await;
    assert_eq!(house.open_ways(&ways).await, [false; 3]);
    // A request whose old password was already checked gets nothing that would outlive it.
    assert!(house.auth.issue(&under_way, vec![]).is_err());
    assert!(house.auth.begin_session(&under_way).is_none() && house.auth.named(&under_way).is_none());
    let ways = house.ways("ann", "another").await;
    house.change(|draft| draft.delete_user(id)).await;
    assert_eq!(house.open_ways(&ways).await, [false; 3]);
    // A new user with the same name is a different account.
    assert_ne!(house.user("ann").await, id);
    assert_eq!(house.open_ways(&ways).await, [false; 3]);
}

#[tokio::test]
async fn a_session_ends_when_it_is_ended_or_unused() {
    let house = House::new().await;
    let admin = house.enter(&basic(ADMIN, PASSWORD)).await.unwrap();
    let (one, two) = (house.auth.begin_session(&admin).unwrap(), house.auth.begin_session(&admin).unwrap());
    assert_ne!(one, two);
    house.auth.end_session(&one);
    assert!(!house.lets_in(&ClientCredentials::Session(one)).await);
    let minutes = |n: u64| Duration::from_secs(60 * n);
    for _ in 0..3 {
        house.test_disk.clock.step(minutes(59));
        assert!(house.lets_in(&ClientCredentials::Session(two.clone())).await);
        house.auth.use_session(&two);
    }
    house.change(|draft| draft.configure(&[("session_timeout".to_owned(), "5".to_owned())].into())).await;
    house.test_disk.clock.step(minutes(5));
    assert!(!house.lets_in(&ClientCredentials::Session(two)).await, "five minutes are set now");
}

#[tokio::test]
async fn a_robot_that_is_disabled_refreshed_or_deleted_is_out_at_once() {
    let house = House::new().await;
    let (id, name, secret) = house.robot(None, None).await;
    assert_eq!(name, "robot$crane");
    let change = |change: RobotChange| house.change(move |draft| draft.change_robot(id, &change));
    let ways = house.ways(&name, secret.reveal()).await;
    assert_eq!(house.open_ways(&ways).await, [true; 2], "a robot has no session");
    change(RobotChange { disabled: Some(true), ..RobotChange::default() }).await;
    assert_eq!(house.open_ways(&ways).await, [false; 2]);
    change(RobotChange { disabled: Some(false), ..RobotChange::default() }).await;
    assert_eq!(house.open_ways(&ways).await, [true, false]);
    let (fresh, kept) = house.auth.new_robot_secret();
    change(RobotChange { secret: Some(kept), ..RobotChange::default() }).await;
    assert_eq!(house.open_ways(&ways).await, [false; 2]);
    let ways = house.ways(&name, fresh.reveal()).await;
    house.change(|draft| draft.delete_robot(id)).await;
    assert_eq!(house.open_ways(&ways).await, [false; 2]);
}

#[tokio::test]
async fn a_robot_whose_name_is_a_persons_shuts_nobody_out() {
    let house = House::new().await;
    let (robot, _, secret) = house.robot(None, None).await;
    let user = house.user("the-crane").await;
    let settings = [("robot_name_prefix".to_owned(), "\"the-\"".to_owned())].into();
    house.change(|draft| draft.configure(&settings)).await;
    let enter = async |secret: &str| house.enter(&basic("the-crane", secret)).await.map(|who| who.kind());
    assert_eq!(enter(PASSWORD).await, Some(PrincipalKind::User(user)));
    assert_eq!(enter(secret.reveal()).await, Some(PrincipalKind::Robot(robot)));
    assert_eq!(enter("wrong").await, None);
}

#[tokio::test]
async fn a_robot_lives_for_its_days() {
    let house = House::new().await;
    let (_, name, secret) = house.robot(None, Some(2)).await;
    house.test_disk.clock.step(DAY * 2 - Duration::from_secs(60));
    let ways = house.ways(&name, secret.reveal()).await;
    house.test_disk.clock.step(Duration::from_secs(60));
    assert_eq!(house.open_ways(&ways).await, [false; 2], "its token does not outlive it");
}

#[tokio::test]
async fn a_robot_ends_with_its_project_also_when_another_of_that_name_comes() {
    let house = House::new().await;
    let shop = house.project("shop").await;
    let (_, name, secret) = house.robot(Some(&shop), None).await;
    assert_eq!(name, "robot$shop+crane");
    let ways = house.ways(&name, secret.reveal()).await;
    house.change(|draft| draft.delete_project(&shop, false)).await;
    assert_eq!(house.open_ways(&ways).await, [false; 2]);
    let new = NewProjectEntry {
        name: shop.clone(),
        public: false,
        sparse: false,
        metadata: Default::default(),
        owner: None,
        quota: None,
        nonce: [99; 16],
    };
    house.change(|draft| draft.create_project(&new)).await;
    assert_eq!(house.open_ways(&ways).await, [false; 2]);
}

#[tokio::test]
async fn wrong_robot_secrets_are_told_nothing_and_counted() {
    let house = House::new().await;
    let (_, name, secret) = house.robot(None, None).await;
    let right = secret.reveal();
    // Hashes of equal length are compared in constant time, so a partly correct guess reveals nothing.
    let long = format!("{right}x");
    for guess in ["x", &right[1..], &right[..right.len() - 1], long.as_str(), &right.to_lowercase()] {
        let outcome = house.auth.authenticate(&basic(&name, guess), address(1)).await;
        assert!(matches!(outcome, Err(AuthError::Invalid)));
    }
    let told = async |name: &str| {
        let mut told = Vec::new();
        for _ in 0..40 {
            let outcome = house.auth.authenticate(&basic(name, "x"), address(2)).await;
            told.push(matches!(outcome, Err(AuthError::Slow(_))));
        }
        told
    };
    let slowed = told(&name).await;
    assert!(!slowed[0] && slowed[39], "who has an old secret is told to come back");
    assert_eq!(slowed, told("robot$nobody").await, "whether there is such a robot or not");
    assert_eq!(slowed, told("robot$shop+crane").await, "nor a project");
    assert!(house.lets_in(&basic(&name, right)).await, "a robot of many machines is shut out by none of them");
    assert!(house.auth.authenticate(&basic(ADMIN, PASSWORD), address(2)).await.is_ok(), "nor are people beside it");
    for other in ["crane", "robot$", "robot$crane+", "robot$shop+crane", "ROBOT$crane"] {
        assert!(!house.lets_in(&basic(other, right)).await, "{other}");
    }
}

#[tokio::test]
async fn a_short_robot_secret_is_guarded_as_a_password_is() {
    const SHORT: &str = "Winch-07";
    let house = House::new().await;
    let (id, name, _) = house.robot(None, Some(1)).await;
    let choose = async |secret: &str| {
        let kept = house.auth.keep_robot_secret(&ClientSecret::new(secret), None).await.unwrap();
        house
            .change(|draft| draft.change_robot(id, &RobotChange { secret: Some(kept), ..RobotChange::default() }))
            .await;
        kept
    };
    let long = SHORT.repeat(4);
    assert_eq!(choose(&long).await, robot_secret_kept(&ClientSecret::new(&*long)), "earlier versions can check it");
    assert_ne!(choose(SHORT).await, choose(SHORT).await, "it is salted");
    let time = || house.test_disk.clock.monotonic();
    let held = async |name: &str, secret: &str| {
        let begun = time();
        let outcome = house.auth.authenticate(&basic(name, secret), address(1)).await;
        (outcome.is_ok(), (time() - begun).as_secs())
    };
    assert_eq!(held(&name, SHORT).await, (true, 0));
    for name in ["robot$nobody", name.as_str()] {
        for n in 0..21 {
            assert_eq!(held(name, &format!("Guess-{n:02}")).await, (false, if n < 20 { 0 } else { 5 }), "{name}: {n}");
        }
    }
    assert_eq!(held(&name, SHORT).await, (true, 0), "the robot does not wait among those who guess");
    choose("Winch-08").await;
    assert_eq!(held(&name, "Winch-08").await, (true, 5), "a right guess waits as a wrong one does");
    assert!(!held(&name, SHORT).await.0, "the secret of before");
    house.test_disk.clock.step(DAY);
    assert!(!held(&name, "Winch-08").await.0, "expired");
}

#[tokio::test]
async fn rights_that_end_end_for_those_who_are_logged_in() {
    let house = House::new().await;
    let (ann, shop) = (house.user("ann").await, house.project("shop").await);
    let crew = house.change(|draft| draft.create_group("crew", 3, "")).await;
    house.change(|draft| draft.set_group_members(crew, [ann].into())).await;
    let key = |entity| MemberKey { entity, repositories: None };
    let by_group = key(Entity::Group(crew));
    house.change(|draft| draft.add_member(&shop, &by_group, roles::DEVELOPER)).await;
    let repository: protocol::RepositoryName = "shop/app".parse().unwrap();
    let principal = house.enter(&basic("ann", PASSWORD)).await.unwrap();
    let scope = TokenScope::Repository {
        name: repository.clone(),
        actions: vec![RepositoryAction::Pull, RepositoryAction::Push],
    };
    let scopes = house.gate.grant(&principal, &[scope]);
    let token = ClientCredentials::Bearer(ClientSecret::new(house.auth.issue(&principal, scopes).unwrap().token));
    let may = async |action| {
        let by_token = house.enter(&token).await.unwrap();
        house.gate.allows(&by_token, action, &repository) && by_token.scope_allows(action, &repository)
    };
    assert!(may(RepositoryAction::Push).await);
    // After removal from the group the token is still valid, but grants nothing (CVE-2025-23208).
    house.change(|draft| draft.set_group_members(crew, [].into())).await;
    assert!(!may(RepositoryAction::Push).await && !may(RepositoryAction::Pull).await);
    let id = house.change(|draft| draft.add_member(&shop, &key(Entity::User(ann)), roles::MAINTAINER)).await;
    assert!(may(RepositoryAction::Push).await);
    house.change(|draft| draft.change_member(&shop, id, roles::GUEST)).await;
    assert!(!may(RepositoryAction::Push).await && may(RepositoryAction::Pull).await, "a lesser role at once");
    house.change(|draft| draft.remove_member(&shop, id)).await;
    assert!(!may(RepositoryAction::Pull).await);
}

#[tokio::test]
async fn who_is_no_administrator_any_more_has_to_log_in_again() {
    let house = House::new().await;
    let ann = house.user("ann").await;
    house.change(|draft| draft.set_administrator(ann, true)).await;
    let ways = house.ways("ann", PASSWORD).await;
    assert!(house.gate.is_administrator(&house.enter(&ways[2]).await.unwrap()));
    house.change(|draft| draft.set_administrator(ann, false)).await;
    assert_eq!(house.open_ways(&ways).await, [true, false, false]);
    assert!(!house.gate.is_administrator(&house.enter(&ways[0]).await.unwrap()));
}

#[tokio::test]
async fn nobody_gives_a_robot_what_they_have_not() {
    let house = House::new().await;
    let (ann, shop, bank) = (house.user("ann").await, house.project("shop").await, house.project("bank").await);
    let key = MemberKey { entity: Entity::User(ann), repositories: None };
    house.change(|draft| draft.add_member(&shop, &key, roles::PROJECT_ADMIN)).await;
    let (robot, ..) = house.robot(Some(&shop), None).await;
    let (puller, ..) = house.robot(None, None).await;
    let pull = Permission::from_words("repository", "pull").unwrap();
    let push = Permission::from_words("repository", "push").unwrap();
    let gives = |who, permission, place: &str| {
        house.model.read(|snapshot| rights::may_hand_on(snapshot, who, permission, place))
    };
    let places = ["/", "*", shop.as_str(), bank.as_str()];
    let all = |who, permission| places.map(|place| gives(who, permission, place));
    assert_eq!(all(PrincipalKind::User(USER_ADMIN), push), [true; 4]);
    assert_eq!(all(PrincipalKind::User(ann), push), [false, false, true, false]);
    assert_eq!(all(PrincipalKind::Robot(robot), pull), [false, false, true, false]);
    assert_eq!(all(PrincipalKind::Robot(robot), push), [false; 4]);
    assert_eq!(all(PrincipalKind::Robot(puller), pull), [false, true, true, true]);
    for permission in roles::PROJECT_VOCABULARY {
        assert!(gives(PrincipalKind::User(ann), *permission, "shop"), "its administrator gives {permission}");
    }
    // Public access cannot be kept for later.
    let public = model::ProjectChange { public: Some(true), ..Default::default() };
    house.change(|draft| draft.change_project(&bank, &public)).await;
    assert!(house.model.read(|snapshot| rights::allows(
        snapshot,
        PrincipalKind::User(ann),
        pull,
        crate::policy::AccessTarget::Project(&bank)
    )));
    assert!(!gives(PrincipalKind::User(ann), pull, "bank") && !gives(PrincipalKind::Anonymous, pull, "bank"));
}

#[tokio::test]
async fn who_was_logged_in_is_not_another_who_has_the_same_id() {
    let house = House::new().await;
    let ben = house.user("ben").await;
    let (robot, name, secret) = house.robot(None, None).await;
    let (bens, cranes) = (house.ways("ben", PASSWORD).await, house.ways(&name, secret.reveal()).await);
    let mesh_wide =
        |snapshot: &ModelSnapshot, kind, name| Topic { scope: snapshot.mesh_wide(), kind, key: RecordKey::named(name) };
    // Another site created other accounts with these IDs earlier, so the IDs now refer to those.
    let (created, generation) = (Timestamp(1), 1);
    let ann = User { id: ben, generation, created, administrator: true, ..User::default() };
    let topic = house.model.read(|snapshot| mesh_wide(snapshot, RecordKind::USER, "ann"));
    house.model.hear(topic, Value::User(ann));
    let spy = Robot { id: robot, generation, created, permissions: vec!["/ user:list".into()], ..Robot::default() };
    let topic = house.model.read(|snapshot| mesh_wide(snapshot, RecordKind::ROBOT, "spy"));
    house.model.hear(topic, Value::Robot(spy));
    assert_eq!(
        house.model.read(|snapshot| snapshot.user_by_id(ben).map(|user| user.name.to_string())),
        Some("ann".into())
    );
    assert_eq!((house.open_ways(&bens).await, house.open_ways(&cranes).await), (vec![false; 3], vec![false; 2]));
    assert!(!house.lets_in(&basic("ann", PASSWORD)).await, "nor is ben's password ann's");
    house.model.settle_ids().await.unwrap();
    assert!(house.lets_in(&basic("ben", PASSWORD)).await && !house.lets_in(&basic("ann", PASSWORD)).await);
    assert!(house.lets_in(&basic(&name, secret.reveal())).await);
    assert_eq!(house.open_ways(&bens[1..]).await, [false; 2], "what was logged in before stays out");
}

#[tokio::test]
async fn a_remembered_password_is_not_found_by_guesses_that_hang_up() {
    for (from, early_guesses, waits) in [(1, 1, false), (1, crate::backoff::EARLY_GUESSES, true), (2, 1, true)] {
        let house = House::new().await;
        let (right, time) = (basic(ADMIN, PASSWORD), || house.test_disk.clock.monotonic());
        house.auth.authenticate(&right, address(1)).await.unwrap();
        for _ in 0..early_guesses {
            while house.auth.failures().begin(ADMIN, address(from), time()).is_ok() {}
        }
        let begun = time();
        house.auth.authenticate(&right, address(from)).await.unwrap();
        assert_eq!(time() > begun, waits, "from {from}, after {early_guesses} guesses that came too early");
    }
}
