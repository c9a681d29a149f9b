//! A model of one tag against a hub and a shop, in a seeded order of actions. `PORTOLAN_MODEL_SEEDS` runs more seeds.

use protocol::rng::SeededRandom;
use tests::mesh::{cli, retention};

use super::*;

const APP: &str = "library/app";
const ACTIONS: &str =
    "push push push push move canary canary hold end rollback rollback rollback block retention cut outage";

/// Versions are positions in `images`.
#[derive(Default)]
struct Model {
    images: Vec<PushedImage>,
    /// Newest first.
    line: Vec<usize>,
    withdrawn: Vec<usize>,
    /// Blocked or deleted.
    gone: Vec<usize>,
    /// The shop's override, and whether it is a hold.
    at_shop: Option<(usize, bool)>,
}

impl Model {
    fn release(&mut self, version: usize) {
        self.withdrawn.retain(|it| *it != version);
        self.line.retain(|it| *it != version);
        self.line.insert(0, version);
    }

    fn previous(&self) -> Option<usize> {
        (1..self.line.len()).find(|at| !self.gone.contains(&self.line[*at]))
    }

    fn end_canary(&mut self, version: usize) {
        self.at_shop.take_if(|it| *it == (version, false));
    }

    fn result(&self, version: usize) -> Option<String> {
        (!self.gone.contains(&version)).then(|| self.images[version].digest.clone())
    }

    /// The command for the whole tag. During a canary, a script has to name the version.
    fn rollback(&self) -> String {
        let has_canary = self.at_shop.is_some_and(|(_, is_hold)| !is_hold);
        match self.previous().filter(|_| has_canary) {
            Some(place) => format!("rollback --to {}", self.images[self.line[place]].digest),
            None => "rollback".to_owned(),
        }
    }

    fn act(&mut self, hub: &TestNode, action: &str, version: usize) {
        let tag = |command: &str, works| {
            let said = cli(hub, &format!("tag {command} {APP}:latest"));
            assert_eq!(said.code() == Some(0), works, "{command}: {said:?}");
            works
        };
        let (digest, exists) = (self.images[version].digest.clone(), !self.gone.contains(&version));
        match action {
            "push" => {
                self.images.push(image(hub, APP, "latest", &[&self.images.len().to_string()]));
                self.release(self.images.len() - 1);
            }
            "move" if tag(&format!("move --to {digest}"), exists) => {
                self.release(version);
                self.end_canary(version);
            }
            "canary" if tag(&format!("move --to {digest} --at shop --wait"), exists) => {
                self.at_shop = Some((version, version == self.line[0]));
            }
            "hold" if tag(&format!("move --to {digest} --at shop --hold --wait"), exists) => {
                self.at_shop = Some((version, true));
            }
            "end" if !self.gone.contains(&self.line[0]) => _ = tag("rollback --at shop", self.at_shop.take().is_some()),
            "rollback" if tag(&self.rollback(), self.previous().is_some()) => {
                for bad in Vec::from_iter(self.line.drain(..self.previous().unwrap())) {
                    self.withdrawn.push(bad);
                    self.end_canary(bad);
                }
            }
            "block" => {
                run(hub, &format!("artifact block {digest} --reason crashes"));
                self.gone.push(version);
                self.end_canary(version);
            }
            "retention" => {
                let previous = self.previous();
                retention::run(hub);
                let path = "/api/v2.0/projects/library/repositories/app/artifacts";
                let is_deleted =
                    |at: &usize| hub.admin().get(&format!("{path}/{}", self.images[*at].digest)).status == 404;
                self.gone.extend((0..self.images.len()).filter(is_deleted));
                assert_eq!(self.previous(), previous, "retention has deleted the version to go back to");
            }
            "cut" => cause_cut(hub, "churn"),
            _ => {}
        }
    }

    /// Without its uplink, the shop serves no withdrawn version while it stores a good one.
    fn check_offline(&self, served: &Value, stored: &[usize]) {
        let is_served = |it: &usize| *served == self.images[*it].digest;
        let bad =
            self.withdrawn.iter().copied().find(is_served).filter(|it| self.at_shop.is_none_or(|own| own.0 != *it));
        let good = self.line.iter().find(|it| stored.contains(it) && !self.gone.contains(it));
        assert_eq!(bad.zip(good), None);
    }
}

#[virtual_fleet::test]
fn a_tag_follows_its_model() {
    for seed in 0..std::env::var("PORTOLAN_MODEL_SEEDS").map_or(1, |text| text.parse().unwrap()) {
        let (mut sites, mut draw) = (Sites::configured(&[], "history = \"2s\"\n"), SeededRandom::new([seed; 32]));
        let mut model =
            Model { images: vec![image(&sites.hub, APP, "latest", &["0"])], line: vec![0], ..Model::default() };
        run(&sites.hub, "retention create last --project library --newest 1");
        let robot = run(&sites.hub, "robot create probe --project library --permission pull --ignore-pulls");
        let probe = |node: &TestNode| {
            let web = node.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
            Some(pull_as(&web, APP, "latest", "amd64").ok()?.header("Docker-Content-Digest").to_owned())
        };
        let mut actions = Vec::from_iter(ACTIONS.split(' '));
        while !actions.is_empty() {
            let (action, version) = (actions.swap_remove(draw.below(actions.len())), draw.below(model.images.len()));
            println!("seed {seed}: {action} {version}, line {:?}, shop {:?}", model.line, model.at_shop);
            sites.sync();
            model.act(&sites.hub, action, version);
            sites.sync();
            assert_eq!(probe(&sites.hub), model.result(model.line[0]));
            let is_stored = |at: &usize| {
                let image = &model.images[*at];
                !model.gone.contains(at)
                    && [&image.config, &image.layers[0]].iter().all(|blob| stores(&sites.shop, blob))
            };
            let stored = Vec::from_iter(model.line.iter().copied().filter(is_stored));
            model.check_offline(&run(&sites.shop, &format!("why pull {APP}:latest"))["offline"]["digest"], &stored);
            if action == "outage" {
                sites.cut();
                model.check_offline(&json!(probe(&sites.shop)), &stored);
                sites.hub.restart();
            } else if draw.below(3) > 0 {
                let expected = model.result(model.at_shop.map_or(model.line[0], |it| it.0));
                wait::until("the shop's version", SOON, || (probe(&sites.shop) == expected).then_some(()));
            }
        }
    }
}
