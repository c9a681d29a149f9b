//! Compares the answers of commands and routes with real pulls, and both with what was acknowledged.

use tests::mesh::prune;
use tests::oracles::pushes::{self, Admission};
use tests::oracles::{Pulled, convergence, problems, stored};

use super::*;

/// The kinds of problems that the soak's fleet does have.
const TRUE_ALARMS: [&str; 3] = ["root_key", "copies", "conflicts"];
/// The same by their words: the depot has one node, and that upstream is out of the shops' reach, and was made to fail.
const TRUE_CAUSES: [&str; 2] = ["Only one node is running", "upstream walled"];

/// Waits until an oracle finds no violation.
#[track_caller]
fn until_kept(check: impl Fn() -> Result<(), String>) {
    if wait::within(SOON, || check().ok()).is_none() {
        assert_eq!(check(), Ok(()));
    }
}

impl Soak {
    pub(super) fn pull(&self, at: usize, reference: &str) -> Pulled {
        let web = self.node(at).web().signed_in(&self.probe[0], &self.probe[1]);
        replay::pull(&web, APP, reference, "arm64")?;
        let digest = replay::pull(&web, APP, reference, "amd64")?;
        assert!(
            self.live.iter().any(|it| it.digest == digest && it.passes()),
            "{reference} serves a refused or deleted image"
        );
        Ok(digest)
    }

    /// The newest so many versions, and the newest so many that pass the gate.
    fn newest(&self, count: usize) -> impl Iterator<Item = &Version> {
        let all = self.live.iter().rev();
        all.clone().take(count).chain(all.filter(|version| version.passes()).take(count))
    }

    /// The tags that retention must spare.
    pub(super) fn protected(&self) -> Vec<String> {
        self.newest(RETAINED).map(|version| &version.tag).chain(self.in_use.values()).cloned().collect()
    }

    pub(super) fn has_copy(&self, layer: &[u8]) -> bool {
        // A copy may move to a site that was already looked at.
        ALL.chain(ALL).any(|at| std::fs::read(blob_file(self.node(at), layer)).is_ok_and(|bytes| bytes == layer))
    }

    pub(super) fn check_copies(&self) {
        for version in &self.live {
            assert!(version.layers.iter().all(|layer| self.has_copy(layer)), "{} has lost a layer", version.tag);
        }
    }

    fn console(&self, route: &str) -> Value {
        self.hq().admin().get(&format!("/api/v2.0/mesh/{route}")).expect(200).json()
    }

    /// With every fault mended, all sites are online and report, and the head office raises no alarm about any.
    fn check_silence(&self) {
        // An image in use that was deleted or blocked since is rightly reported, at the leaf that runs it.
        let is_served = |tag: &String| self.live.iter().any(|it| it.tag == *tag && it.passes());
        let withdrawn = self.in_use.iter().filter(|(_, tag)| !is_served(tag));
        let true_ids = Vec::from_iter(withdrawn.map(|(at, _)| format!("images_in_use@{}", self.sites[*at].name)));
        let has_lasting_cause = |problem: &Value| {
            TRUE_ALARMS.iter().any(|kind| problem["kind"] == *kind)
                || true_ids.iter().any(|id| problem["id"] == *id)
                || TRUE_CAUSES.iter().any(|cause| problem.to_string().contains(cause))
        };
        until_kept(|| {
            // While the newest build is unsigned, the tag counts as stale until a shop's next pull.
            SHOPS.for_each(|at| drop(self.pull(at, "stable")));
            let admin = self.hq().admin();
            problems::check_sites_report(&admin)?;
            problems::check_problems(&admin, has_lasting_cause)
        });
    }

    /// The routes that the console reads come to agree with a shop's own answers, which the caller holds against pulls.
    fn check_console(&self, shop: &str, policy: &Value, answers: &[(Value, String)]) {
        let row = |list: Value| list["sites"].as_array().unwrap().iter().find(|it| it["site"] == shop).cloned();
        for (answer, tag) in answers.iter().filter(|(_, tag)| self.newest(PLACED).any(|it| it.tag == *tag)) {
            let is_stored = answer["stored"] == 1;
            wait::until(&format!("the reports on {tag} at {shop}, stored: {is_stored}"), SOON, || {
                let grid = self.console(&format!("rollouts?site={shop}&repository={APP}&limit=50"));
                let cell = grid["rollouts"].as_array()?.iter().find(|it| it["digest"] == answer["digest"])?;
                let rollout = row(self.console(&format!("projects/library/rollout?image={APP}:{tag}")))?;
                let served = row(self.console(&format!("projects/library/repositories/app/tags/{tag}/sites")))?;
                let is_served = served["state"] == "serving" && served["stored"] == true;
                ([cell["stored"] == 1, rollout["state"] == "stored", is_served] == [is_stored; 3]).then_some(())
            });
        }
        if policy["state"] == "complete" {
            let state = || row(self.console("site-list")).map(|it| it["replication"]["state"].clone());
            wait::until("a complete shop in the list", SOON, || state().filter(|it| it == "complete"));
        }
    }

    /// Every site lists what is alive and nothing else, and one of them serves all of it that passes.
    pub(super) fn check_online(&mut self) {
        self.settle();
        let admins = Vec::from_iter(self.sites.iter().map(|site| (site.name.as_str(), site.node.admin())));
        until_kept(|| convergence::check_project(&admins, APP));
        let mut expected = Vec::from_iter(self.live.iter().map(|version| version.tag.clone()));
        expected.sort();
        for Site { name, node, .. } in &self.sites {
            assert_eq!(
                Vec::from_iter(tags(node, APP).into_iter().filter(|tag| tag != "stable")),
                expected,
                "at {name}"
            );
            let web = node.web();
            for version in &self.deleted {
                let status = web.get(&format!("/v2/{APP}/manifests/{}", version.digest)).status;
                assert!(
                    status == 404 || version.is_blocked && status == 403,
                    "{} is back at {name}: {status}",
                    version.tag
                );
            }
            let status = node.admin().get("/api/v2.0/mesh/node/status").expect(200).json();
            assert!(status["workers"].as_array().unwrap().iter().all(|it| it["panics"] == 0), "{status}");
        }
        self.check_silence();
        let at = self.pick(ALL);
        for version in &self.live {
            let is_final = |pulled: &Pulled| !pulled.as_ref().is_err_and(|why| why.ends_with("(503)"));
            let pulled = wait::until(&version.tag, SOON, || Some(self.pull(at, &version.tag)).filter(is_final));
            let admission = if version.passes() { Admission::Passes } else { Admission::Refused };
            assert_eq!(pushes::check_pull(&version.digest, admission, &pulled), Ok(()), "{} at {at}", version.tag);
        }
    }

    /// Asks the head office about a shop, cuts the shop's line and power, asks it too, and pulls there. Returns the pulls by tag.
    pub(super) fn check_offline(&mut self, at: usize) -> BTreeMap<String, Pulled> {
        let name = self.sites[at].name.clone();
        let policy = self.settle().into_iter().find(|row| row["site"] == name).unwrap();
        // A routine run may drop an unwanted image between the question and the cut, also one that this run had to keep.
        run(self.node(at), "job schedule prune off");
        prune::prune(self.node(at));
        let asked = self.protected();
        let asked = tags(self.hq(), APP).into_iter().filter(|tag| tag == "stable" || asked.contains(tag));
        let rollouts: Vec<_> =
            asked.map(|tag| (run(self.hq(), &format!("rollout {APP}:{tag} --site {name}")), tag)).collect();
        self.check_console(&name, &policy, &rollouts);
        let site = &mut self.sites[at];
        site.host.link().cut();
        site.crash();

        let (fleet, shop) = (&*self, self.node(at));
        let pulls: BTreeMap<_, _> = std::thread::scope(|threads| {
            let pulls = Vec::from_iter(
                rollouts.iter().map(|(_, tag)| threads.spawn(move || (tag.clone(), fleet.pull(at, tag)))),
            );
            pulls.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        for (rollout, tag) in &rollouts {
            assert_eq!(stored::check_rollout(rollout, &name, &pulls[tag]), Ok(()), "{tag}");
            let explanation = run(shop, &format!("why pull {APP}:{tag}"));
            assert_eq!(stored::check_explanation(&explanation, &pulls[tag]), Ok(()), "{tag}");
        }
        let running = self.live.iter().filter(|version| self.in_use.get(&at) == Some(&version.tag));
        for version in self.newest(PLACED).chain(running) {
            assert_eq!(pulls[&version.tag].is_ok(), version.passes(), "{} at {name}: {pulls:?}", version.tag);
        }
        let serves_newest = pulls[&self.live.last().unwrap().tag].is_ok();
        assert_eq!(policy["state"] == "complete", serves_newest, "policy status: {policy}");
        wait::until("the metric of refusals", SOON, || {
            (metric(shop, "replication_refused_images") == u64::from(!serves_newest)).then_some(())
        });
        if let Some(tag) = self.in_use.get(&at) {
            let set = shop.admin().get("/api/v2.0/mesh/node/image-sets/tills").json();
            let pullable = u64::from(pulls.get(tag).is_some_and(Result::is_ok));
            assert_eq!(
                (set["figures"]["pullable"].as_u64(), metric(shop, "images_in_use_pullable")),
                (Some(pullable), pullable),
                "keep: {set}"
            );
        }
        run(shop, "job schedule prune default");
        self.sites[at].host.link().heal();
        pulls
    }
}
