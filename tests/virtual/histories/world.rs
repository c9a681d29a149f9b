//! [`World`]: the running sites of a history, and the ways in which users reach them.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tests::node::{Setup, TestNode};
use tests::oracles::{Pulled, convergence, items};
use tests::web::Web;
use tests::{push, wait};
use virtual_fleet::{Line, Machine};

use crate::clients;
use crate::model::Model;
use crate::names::{Fleet, Site};
use crate::reply::{Effect, Reply};
use crate::upstream::{self, Upstream};

/// A user who becomes a member of `team` and is removed again.
pub(crate) const MEMBER: &str = "ann";
/// A user who never has a role.
pub(crate) const STRANGER: &str = "mallory";
/// A user whose account is moved to a directory for a moment.
pub(crate) const PERSON: &str = "lena";
/// The password of all three.
pub(crate) const PASSWORD: &str = "Pilot-Boat-4711";

/// A site of the mesh with its machine.
pub(crate) struct Member {
    pub(crate) machine: Machine,
    pub(crate) node: TestNode,
    pub(crate) faults: Faults,
    /// The time when the machine was first started.
    pub(crate) joined: SystemTime,
}

/// The present faults of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Faults {
    pub(crate) is_cut: bool,
    pub(crate) has_full_disk: bool,
    pub(crate) has_wrong_clock: bool,
    /// Whether they are planted, so that nobody mends them.
    pub(crate) are_permanent: bool,
}

pub(crate) struct World {
    pub(crate) members: BTreeMap<Site, Member>,
    pub(crate) upstream: Upstream,
    pub(crate) model: Model,
    /// The name and secret of a robot that may pull everything. Its pulls keep no image, and start no download.
    probe: [String; 2],
}

impl World {
    /// Starts the fleet, and waits until all sites have the same records.
    pub(crate) fn start(fleet: Fleet) -> Self {
        let mut world = Self {
            members: BTreeMap::new(),
            upstream: Upstream::start(),
            model: Model::default(),
            probe: Default::default(),
        };
        world.add_member(Site::Hq, None);
        world.set_up_mesh();
        for site in &fleet.first_sites()[1..] {
            world.join(*site, Site::Hq).expect_done();
        }
        let admins = world.admins(world.sites());
        wait::until("the same records", Duration::from_secs(120), || convergence::check_records(&admins).ok());
        world
    }

    fn set_up_mesh(&mut self) {
        let send = |method, route: &str, body| self.send(Site::Hq, method, route, &body).expect_done().json();
        let first_name = self.get(Site::Hq, "mesh/sites").json()["site"].take();
        send("POST", "mesh/site-name", json!({ "site": first_name, "name": Site::Hq.name() }));
        let labels = json!({ "tier": Site::Hq.tier(), "region": Site::Hq.region() });
        send("POST", "mesh/labels", json!({ "site": Site::Hq.name(), "labels": labels }));
        for name in [MEMBER, STRANGER] {
            let email = format!("{name}@shop.example");
            send("POST", "users", json!({ "username": name, "email": email, "realname": name, "password": PASSWORD }));
        }
        // The member logs in where its project is, as by default.
        for user in items(&self.get(Site::Hq, "users").json()).iter().filter(|user| user["username"] == STRANGER) {
            let everywhere = json!({ "login_at": ["tier=office", "tier=hub", "tier=shop"] });
            send("PUT", &format!("mesh/users/{}/login_at", user["user_id"]), everywhere);
        }
        let admin = self.get(Site::Hq, "users/current").json()["user_id"].take();
        send("PUT", &format!("mesh/users/{admin}/login_at"), json!({ "login_at": ["tier=hub", "tier=shop"] }));
        push::project(&self.admin(Site::Hq), "team", false);

        let login = json!({ "type": "basic", "access_key": upstream::USER, "access_secret": upstream::PASSWORD });
        let upstream = json!({
            "name": "vendor", "type": "docker-registry", "url": self.upstream.url(), "credential": login,
            "private_address": true, "public": true, "fetched_by": [Site::Hq.name()],
        });
        send("POST", "registries", upstream);
        let id = self.get(Site::Hq, "registries").json()[0]["id"].take();
        send(
            "POST",
            "projects",
            json!({ "project_name": "cache", "registry_id": id, "metadata": { "public": "true" } }),
        );

        let mut probe = pulling_robot("probe", "system", "*");
        probe["ignore_pulls"] = json!(true);
        self.probe = login_of(&send("POST", "robots", probe));
    }

    /// Invites a site at an authority, and starts it on a new machine.
    pub(crate) fn join(&mut self, site: Site, authority: Site) -> Reply {
        let mut labels = json!({ "tier": site.tier(), "region": site.region() });
        if site == Site::Kiosk {
            labels["metered"] = json!("true");
        }
        let request = json!({ "site": site.name(), "authority": site.is_authority(), "labels": labels });
        let invitation = self.send(authority, "POST", "mesh/invitations", &request);
        if let Some(token) = invitation.json()["token"].as_str() {
            self.add_member(site, Some(token.to_owned()));
        }
        invitation
    }

    fn add_member(&mut self, site: Site, invitation: Option<String>) {
        let machine = Machine::new(Line { only_dials_out: site.tier() == "shop", ..Line::default() });
        let mut setup: Setup = machine.setup(invitation);
        setup.set("PORTOLAN__SCAN__TRIVY", "off");
        for (ours, theirs) in [("PORTOLAN_LOG", "PORTOLAN__LOG__FILTER"), ("RUST_BACKTRACE", "RUST_BACKTRACE")] {
            if let Ok(value) = std::env::var(ours) {
                setup.set(theirs, &value);
            }
        }
        #[expect(clippy::disallowed_methods, reason = "the time is virtual")]
        let joined = SystemTime::now();
        let mut node = TestNode::with(setup);
        node.setup_mut().unset("PORTOLAN__MESH__JOIN");
        self.members.insert(site, Member { machine, node, faults: Faults::default(), joined });
    }

    /// The present sites of the mesh.
    pub(crate) fn sites(&self) -> Vec<Site> {
        self.members.keys().copied().collect()
    }

    pub(crate) fn member(&mut self, site: Site) -> &mut Member {
        self.members.get_mut(&site).expect("the site is a member")
    }

    /// A client without credentials, on the site's own machine.
    pub(crate) fn visitor(&self, site: Site) -> Web {
        self.members[&site].node.web()
    }

    pub(crate) fn admin(&self, site: Site) -> Web {
        self.members[&site].node.admin()
    }

    /// The names of sites with their administrators.
    pub(crate) fn admins(&self, sites: Vec<Site>) -> Vec<(&'static str, Web)> {
        sites.into_iter().map(|site| (site.name(), self.admin(site))).collect()
    }

    /// The client of the oracles.
    pub(crate) fn probe(&self, site: Site) -> Web {
        self.visitor(site).signed_in(&self.probe[0], &self.probe[1])
    }

    /// Pulls one platform as each client does, without any effect on what the site keeps.
    pub(crate) fn probe_pull(&self, site: Site, repository: &str, reference: &str) -> Pulled {
        clients::pull_in_all_ways(&self.probe(site), repository, reference, "amd64")
    }

    /// Reads a route below `/api/v2.0` as the administrator.
    pub(crate) fn get(&self, site: Site, route: &str) -> Reply {
        self.send(site, "GET", route, &Value::Null)
    }

    /// Sends a request to a route below `/api/v2.0` as the administrator.
    pub(crate) fn send(&self, site: Site, method: &str, route: &str, body: &Value) -> Reply {
        let path = format!("/api/v2.0/{route}");
        let admin = self.admin(site);
        if body.is_null() {
            return Reply::of_response(admin.try_send(method, &path, &[], &[]));
        }
        let headers = [("Content-Type", "application/json")];
        Reply::of_response(admin.try_send(method, &path, &headers, body.to_string().as_bytes()))
    }

    /// Runs a command on the site's machine. It costs far more processor time than a request.
    pub(crate) fn command(&self, site: Site, line: &str) -> Reply {
        let words: Vec<&str> = line.split(' ').chain(["--yes"]).collect();
        Reply::of_command(&self.members[&site].node.cli(&words))
    }

    /// Runs a job, and waits for its end. The effect of one that has not succeeded by then is unknown.
    pub(crate) fn run_job(&self, site: Site, kind: &str, parameters: &Value) -> Reply {
        let started = self.send(site, "POST", "mesh/jobs", &json!({ "kind": kind, "parameters": parameters }));
        let Some(id) = started.json()["id"].as_str().map(str::to_owned) else { return started };
        let mut job = started;
        for pause in [20, 200, 1000, 4000, 8000, 20_000] {
            virtual_fleet::advance(Duration::from_millis(pause));
            job = self.get(site, &format!("mesh/jobs/{id}"));
            match job.json()["state"].as_str() {
                Some("succeeded") => return job,
                Some("running" | "waiting") => {}
                _ => break,
            }
        }
        Reply { effect: Effect::Unknown, ..job }
    }

    /// Cuts every line while `ask` runs, so that no site can hide a loss behind its peers.
    pub(crate) fn with_lines_cut<T>(&self, ask: impl FnOnce() -> T) -> T {
        self.members.values().for_each(|member| member.machine.cut());
        let answer = ask();
        self.members.values().filter(|member| !member.faults.is_cut).for_each(|member| member.machine.connect());
        answer
    }
}

impl Drop for World {
    /// During a panic each node prints the end of its log, but it does not know its site.
    fn drop(&mut self) {
        while let Some((site, _member)) = self.members.pop_first() {
            if std::thread::panicking() {
                println!("=== {}", site.name());
            }
        }
    }
}

/// The request for a robot that may pull in a project, or in all.
pub(crate) fn pulling_robot(name: &str, level: &str, project: &str) -> Value {
    let access = json!([{ "resource": "repository", "action": "pull" }]);
    let permissions = json!([{ "kind": "project", "namespace": project, "access": access }]);
    json!({ "name": name, "level": level, "duration": -1, "permissions": permissions })
}

/// The name and secret of a new robot.
pub(crate) fn login_of(robot: &Value) -> [String; 2] {
    ["name", "secret"].map(|field| robot[field].as_str().expect("a new robot has a name and a secret").to_owned())
}
