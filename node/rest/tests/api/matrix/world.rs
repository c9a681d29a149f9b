//! The fixture of the matrix: projects, users, robots, and their credentials. Anything that a request deletes is
//! restored before the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::policy::rights::{EVERYWHERE, SYSTEM, robot_permission};
use auth::policy::roles::{
    DEVELOPER, GUEST, LIMITED_GUEST, MAINTAINER, PROJECT_ADMIN, PROJECT_VOCABULARY, SYSTEM_VOCABULARY,
};
use auth::policy::{Permission, Resource, VIEW_FLEET, Verb};
use auth::{ClientSecret, quick_verifier, robot_secret_kept};
use base::config::Config;
use base::os::stepped::Stepped;
use model::{Model, ModelError, NewProjectEntry, NewRobotEntry, Profile, ProjectChange};
use protocol::record::governed::{Entity, MemberKey};
use protocol::{Digest, ProjectName, Timestamp};
use resources::{KindAccess, KindSpec};
use serde_json::Value;
use storage::meta::AuditContext;

use super::super::governed::creatable;
use super::super::{Edge, basic};
use crate::requests::basic_of;

pub(super) const PASSWORD: &str = "Passw0rd of all";
const SECRET: &str = "the secret of every robot here 0A";

/// A project administrator who is disabled after logging in.
const SHUT_OUT: &str = "shut-out";

/// A user and a robot that may view the fleet, and have no other right.
pub(super) const VIEWER: &str = "fleet-viewer";
pub(super) const VIEWING_ROBOT: &str = "robot that views the fleet";

/// The one repository of each project.
pub(super) const REPOSITORY: &str = "app";

/// Users with a role in the projects `own` and `open`.
pub(super) const ROLES: [(&str, u32); 5] = [
    ("project-admin", PROJECT_ADMIN),
    ("maintainer", MAINTAINER),
    ("developer", DEVELOPER),
    ("guest", GUEST),
    ("limited-guest", LIMITED_GUEST),
];

/// An actor's authentication scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scheme {
    Nothing,
    Basic,
    Session,
    Token,
    /// Invalid or no longer valid credentials.
    Bad,
    /// An ended session. Browsers keep sending those, and they count as anonymous.
    Ended,
}

/// One column of the matrix.
#[derive(Clone, Debug)]
pub(super) struct Actor {
    pub(super) who: &'static str,
    pub(super) scheme: Scheme,
    /// Headers, each with its end of line.
    headers: String,
    second_token: String,
    /// The name and password, as a header.
    basic: String,
    /// The time of the log-in, on the monotonic clock.
    since: std::time::Duration,
}

impl Actor {
    pub(super) fn title(&self) -> String {
        let scheme = match self.scheme {
            Scheme::Nothing | Scheme::Basic | Scheme::Bad | Scheme::Ended => "",
            Scheme::Session => " (session)",
            Scheme::Token => " (token)",
        };
        format!("{}{scheme}", self.who)
    }

    /// The headers that it sends with a request.
    pub(super) fn headers(&self, changes: bool) -> String {
        if changes && !self.second_token.is_empty() {
            return format!("{}X-Harbor-CSRF-Token: {}\r\n", self.headers, self.second_token);
        }
        self.headers.clone()
    }
}

fn act() -> AuditContext {
    AuditContext { actor: "matrix".into(), at: Timestamp(1), request: "r".into(), via: Default::default() }
}

/// The resources that a path can name.
#[derive(Clone, Debug, Default)]
pub(super) struct Things {
    pub(super) ids: BTreeMap<String, u32>,
}

pub(super) struct World {
    pub(super) edge: Edge,
    clock: Stepped,
    pub(super) actors: Vec<Actor>,
    pub(super) things: Things,
    pub(super) digest: Digest,
}

fn model(edge: &Edge) -> &Arc<Model> {
    &edge.services.model
}

fn verifier() -> Vec<u8> {
    quick_verifier(&ClientSecret::new(PASSWORD))
}

fn name(text: &str) -> ProjectName {
    text.parse().unwrap()
}

/// Treats "already exists" as success.
fn there<T: Default>(made: Result<T, ModelError>) -> Result<T, ModelError> {
    match made {
        Err(ModelError::Exists(_)) => Ok(T::default()),
        made => made,
    }
}

impl World {
    pub(super) async fn new() -> Self {
        let clock = Stepped::default();
        let edge = Edge::at(Config::default(), Arc::new(clock.clone())).await;
        let verifier = verifier();
        let others = ["custom", "grantee", "in-group", "stranger", VIEWER, SHUT_OUT];
        let users = ROLES.iter().map(|(who, _)| *who).chain(others);
        let users: Vec<&str> = users.collect();
        let all = |draft: &mut model::ModelTransaction<'_>| {
            for who in &users {
                let profile = Profile { email: format!("{who}@shop.example"), ..Profile::default() };
                draft.create_user(who, &profile, false, verifier.clone())?;
            }
            let see = [("project", "read"), ("repository", "pull"), ("tag", "list"), ("label", "read")];
            let see = see.map(|(resource, action)| format!("{resource}:{action}"));
            draft.put_role("looker", see.into(), "")?;
            draft.create_group("crew", 2, "")
        };
        model(&edge).change(&act(), all).await.unwrap();
        let digest = Digest::sha256(b"");
        let mut world = Self { edge, clock, actors: Vec::new(), things: Things::default(), digest };
        let viewer = Entity::User(world.user(VIEWER));
        world.make(VIEWER, |draft| draft.set_fleet_viewer(viewer, true)).await;
        world.restore().await;
        world.actors = world.log_all_in().await;
        world.edge.drain().await;
        world
    }

    fn user(&self, name: &str) -> u32 {
        model(&self.edge).read(|snapshot| snapshot.user(name).unwrap().is.id)
    }

    /// Creates any missing resources, and records their ids.
    pub(super) async fn restore(&mut self) {
        let verifier = verifier();
        self.make("a victim", |draft| {
            let profile = Profile { email: "victim@shop.example".into(), ..Profile::default() };
            there(draft.create_user("victim", &profile, false, verifier.clone()))?;
            there(draft.create_group("victims", 2, ""))
        })
        .await;
        for project in ["own", "foreign", "open"] {
            let new = NewProjectEntry {
                name: name(project),
                public: project == "open",
                sparse: false,
                metadata: Default::default(),
                owner: None,
                quota: None,
                nonce: [project.as_bytes()[0]; 16],
            };
            // A project deleted with its content is restored with all of it: robots and members keep their ids.
            let back = model(&self.edge).change(&act(), |draft| draft.undelete_project(&name(project))).await;
            assert!(matches!(back, Ok(()) | Err(ModelError::Exists(_) | ModelError::Absent(_))), "{back:?}");
            self.make(project, |draft| there(draft.create_project(&new))).await;
            let change = ProjectChange { public: Some(project == "open"), ..ProjectChange::default() };
            self.make(project, |draft| draft.change_project(&name(project), &change)).await;
            self.fill(project).await;
        }
        // An administrator's push makes a project.
        if model(&self.edge).read(|snapshot| snapshot.project(&name("absent")).is_some()) {
            self.make("nothing", |draft| draft.delete_project(&name("absent"), true)).await;
        }
        self.robots().await;
        self.record();
        self.plant_examples().await;
    }

    /// One item of every governed kind, wherever it can live.
    async fn plant_examples(&mut self) {
        for prefix in ["", "own ", "foreign ", "open "] {
            let project = self.things.ids.get(&format!("{prefix}quota")).map(|id| u64::from(*id));
            // The fixture gives `open` no id, so only a path can name it.
            let can_name = |spec: &&KindSpec| project != Some(0) || matches!(spec.access, KindAccess::Project(_));
            for spec in creatable(project.is_some()).filter(can_name) {
                let id = self.edge.plant_at(&spec.routes.collection_in(prefix.trim()), spec, project).await;
                self.things.ids.insert(format!("{prefix}{}", spec.noun), id.try_into().unwrap());
            }
        }
    }

    async fn make<T: Default + Send>(
        &self,
        what: &str,
        decide: impl Fn(&mut model::ModelTransaction<'_>) -> Result<T, ModelError> + Sync,
    ) {
        let made = model(&self.edge).change(&act(), |draft| there(decide(draft))).await;
        assert!(made.is_ok(), "{what}: {:?}", made.err());
    }

    /// Members, a grant and an image of a project.
    async fn fill(&mut self, project: &str) {
        let user = |who: &str| MemberKey { entity: Entity::User(self.user(who)), repositories: None };
        let mut members = vec![(user("victim"), GUEST)];
        let part = Some(REPOSITORY.to_owned());
        let victim = MemberKey { repositories: Some("other".into()), ..user("victim") };
        members.push((victim, GUEST));
        if project != "foreign" {
            members.extend(ROLES.iter().map(|(who, role)| (user(who), *role)));
            members.push((user(SHUT_OUT), PROJECT_ADMIN));
            let looker = model(&self.edge).read(|snapshot| snapshot.role("looker").unwrap().is.id);
            members.push((user("custom"), looker));
            members.push((MemberKey { repositories: part, ..user("grantee") }, DEVELOPER));
            let crew = model(&self.edge).read(|snapshot| snapshot.group("crew").unwrap().is.id);
            members.push((MemberKey { entity: Entity::Group(crew), repositories: None }, GUEST));
            let in_group: std::collections::BTreeSet<u32> = [self.user("in-group")].into();
            self.make("the crew", |draft| draft.set_group_members(crew, in_group.clone())).await;
        }
        for (key, role) in &members {
            self.make("a member", |draft| there(draft.add_member(&name(project), key, *role))).await;
        }
        self.push(project).await;
    }

    async fn push(&mut self, project: &str) {
        let target = format!("/v2/{project}/{REPOSITORY}/manifests/v1");
        if self.edge.admin("HEAD", &target, "", b"").await.status == 200 {
            return;
        }
        let config = self.edge.push_blob(&format!("{project}/{REPOSITORY}"), b"{}").await;
        let kind = "application/vnd.oci.image.manifest.v1+json";
        let manifest = serde_json::json!({
            "schemaVersion": 2, "mediaType": kind, "layers": [],
            "config": { "mediaType": "application/vnd.oci.image.config.v1+json", "digest": config, "size": 2 },
        });
        let body = manifest.to_string().into_bytes();
        let pushed = self.edge.admin("PUT", &target, &format!("Content-Type: {kind}\r\n"), &body).await;
        assert_eq!(pushed.status, 201, "{pushed:?}");
        self.digest = Digest::sha256(&body);
    }

    async fn robots(&self) {
        let pairs = |namespace: &'static str, permissions: &'static [Permission]| {
            permissions.iter().map(move |permission| robot_permission(namespace, *permission))
        };
        let view = robot_permission(SYSTEM, VIEW_FLEET);
        let everything = pairs(SYSTEM, SYSTEM_VOCABULARY)
            .filter(|it| *it != view)
            .chain(pairs(EVERYWHERE, PROJECT_VOCABULARY))
            .collect();
        let of_own: Vec<String> = pairs("own", PROJECT_VOCABULARY).collect();
        let pull = vec![robot_permission("own", Permission::new(Resource::Repository, Verb::Pull))];
        let label = |project: &str| vec![robot_permission(project, Permission::new(Resource::Label, Verb::List))];
        let robots: [(&str, Option<&str>, Vec<String>); 9] = [
            ("all", None, everything),
            ("wall", None, vec![view]),
            ("full", Some("own"), of_own.clone()),
            ("disabled", Some("own"), of_own.clone()),
            ("expired", Some("own"), of_own),
            ("narrow", Some("own"), pull),
            ("victim", None, vec![robot_permission(SYSTEM, Permission::new(Resource::Catalog, Verb::Read))]),
            ("victim", Some("own"), label("own")),
            ("victim", Some("foreign"), label("foreign")),
        ];
        for (robot, project, permissions) in robots {
            let new = NewRobotEntry {
                ignore_pulls: false,
                name: robot.into(),
                project: project.map(name),
                permissions,
                // From the first day of 1970 on.
                days: (robot == "expired").then_some(1),
                description: String::new(),
                disabled: robot == "disabled",
                creator: "matrix".into(),
                secret: robot_secret_kept(&ClientSecret::new(SECRET)),
            };
            self.make(robot, |draft| there(draft.create_robot(&new))).await;
        }
    }

    fn record(&mut self) {
        let mut ids = BTreeMap::new();
        model(&self.edge).read(|snapshot| {
            ids.insert("user".into(), snapshot.user("victim").unwrap().is.id);
            ids.insert("group".into(), snapshot.group("victims").unwrap().is.id);
            ids.insert("robot".into(), snapshot.robot(None, "victim").unwrap().is.is.id);
            for project in ["own", "foreign", "open"] {
                let entry = snapshot.project(&name(project)).unwrap();
                ids.insert(format!("{project} quota"), entry.settings.id);
                let victim = Entity::User(ids["user"]);
                let mut members = snapshot.members(&entry.scope).filter(|(key, _)| key.entity == victim);
                ids.insert(format!("{project} member"), members.next().unwrap().1.id);
                ids.insert(format!("{project} grant"), members.next().unwrap().1.id);
                let robot = snapshot.robot(Some(entry.scope), "victim").map(|robot| robot.is.is.id);
                ids.extend(robot.map(|id| (format!("{project} robot"), id)));
            }
        });
        self.things = Things { ids };
    }

    /// A route that waits steps the clock. Without new tokens and sessions, later rows would show only that these expired.
    pub(super) async fn renew_logins(&mut self) {
        let now = protocol::io::Clock::monotonic(&self.clock);
        for at in 0..self.actors.len() {
            let Actor { who, scheme, basic, since, .. } = self.actors[at].clone();
            if matches!(scheme, Scheme::Token | Scheme::Session) && now.saturating_sub(since).as_secs() >= 60 {
                self.edge.app.parts.authenticator.forget_failures();
                self.actors[at] = self.actor(who, scheme, basic).await;
            }
        }
    }

    async fn log_all_in(&self) -> Vec<Actor> {
        let bad = self.log_in_in_vain().await;
        let mut actors = vec![self.actor("anonymous", Scheme::Nothing, String::new()).await];
        let user = |who: &'static str| (who, if who == "administrator" { basic() } else { basic_of(who, PASSWORD) });
        let robot = |who: &'static str, name: &str| (who, basic_of(name, SECRET));
        let in_all_ways = [user("administrator"), user("project-admin"), user("developer"), user("stranger")];
        for (who, headers) in in_all_ways {
            for scheme in [Scheme::Basic, Scheme::Session, Scheme::Token] {
                actors.push(self.actor(who, scheme, headers.clone()).await);
            }
        }
        for who in ["maintainer", "guest", "limited-guest", "custom", "grantee", "in-group"] {
            actors.push(self.actor(who, Scheme::Basic, user(who).1).await);
        }
        let full = robot("robot of the project", "robot$own+full");
        actors.push(self.actor(full.0, Scheme::Basic, full.1.clone()).await);
        actors.push(self.actor(full.0, Scheme::Token, full.1).await);
        let rest = [robot("robot that pulls", "robot$own+narrow"), robot("robot of the system", "robot$all")];
        for (who, headers) in rest {
            actors.push(self.actor(who, Scheme::Basic, headers).await);
        }
        actors.extend(bad);
        for (who, headers) in [user(VIEWER), robot(VIEWING_ROBOT, "robot$wall")] {
            actors.push(self.actor(who, Scheme::Basic, headers).await);
        }
        actors
    }

    /// Returns the actors with credentials that are no longer valid, or never were.
    async fn log_in_in_vain(&self) -> Vec<Actor> {
        let headers = basic_of(SHUT_OUT, PASSWORD);
        let mut bad = Vec::new();
        let ways = [
            ("disabled user", Scheme::Basic),
            ("disabled user (session)", Scheme::Session),
            ("disabled user (token)", Scheme::Token),
        ];
        for (title, scheme) in ways {
            bad.push(Actor { who: title, ..self.actor(SHUT_OUT, scheme, headers.clone()).await });
        }
        let id = self.user(SHUT_OUT);
        self.make("someone who is out", |draft| draft.set_disabled(id, true)).await;
        bad.push(Actor { who: "expired token", ..self.actor("administrator", Scheme::Token, basic()).await });
        // Longer than any token lives.
        self.clock.step(std::time::Duration::from_secs(24 * 60 * 60));
        for (title, name, password) in [
            ("wrong password", "project-admin", "not the passw0rd of anyone"),
            ("disabled robot", "robot$own+disabled", SECRET),
            ("expired robot", "robot$own+expired", SECRET),
        ] {
            bad.push(Actor { who: title, ..self.actor(title, Scheme::Basic, basic_of(name, password)).await });
        }
        let ended = |scheme| if scheme == Scheme::Session { Scheme::Ended } else { Scheme::Bad };
        bad.into_iter().map(|actor| Actor { scheme: ended(actor.scheme), ..actor }).collect()
    }

    async fn actor(&self, who: &'static str, scheme: Scheme, basic: String) -> Actor {
        let (headers, since) = (basic.clone(), protocol::io::Clock::monotonic(&self.clock));
        let plain = Actor { who, scheme, headers, second_token: String::new(), basic: basic.clone(), since };
        match scheme {
            Scheme::Nothing | Scheme::Basic | Scheme::Bad | Scheme::Ended => plain,
            Scheme::Token => {
                let scopes = ["own", "foreign", "open", "absent"]
                    .map(|project| format!("&scope=repository:{project}/{REPOSITORY}:pull,push,delete"));
                let target = format!("/service/token?service=portolan&scope=registry:catalog:*{}", scopes.concat());
                let answer = self.edge.send("GET", &target, &basic, b"").await;
                let token = answer.json()["token"].as_str().map(str::to_owned).unwrap();
                Actor { headers: format!("Authorization: Bearer {token}\r\n"), ..plain }
            }
            Scheme::Session => {
                let user = if who == "administrator" { "admin" } else { who };
                let password = if who == "administrator" { super::super::PASSWORD } else { PASSWORD };
                let form = format!("principal={user}&password={}", password.replace(' ', "+"));
                let kind = "Content-Type: application/x-www-form-urlencoded\r\n";
                let answer = self.edge.send("POST", "/c/login", kind, form.as_bytes()).await;
                assert_eq!(answer.status, 200, "{answer:?}");
                let cookie = answer.header("set-cookie").unwrap().split(';').next().unwrap().to_owned();
                let headers = format!("Cookie: {cookie}\r\n");
                let current = self.edge.send("GET", "/api/v2.0/users/current", &headers, b"").await;
                let _: Value = current.json();
                let second_token = current.header("x-harbor-csrf-token").unwrap().to_owned();
                Actor { headers, second_token, ..plain }
            }
        }
    }
}
