//! Random trust operations of the root and the authorities, on sites and on each other.

use std::collections::BTreeMap;

use protocol::identity::NodeKey;
use protocol::record::{RecordId, ScopeId};
use protocol::trust::{EndorsementLists, Target};

use super::mesh::{Effects, Mesh, grant, secret};
use super::site::{Role, Site};
use super::verdicts::Sentence;
use super::wire::Sheet;
use crate::event_log::Event;
use crate::machine::Effect;
use crate::network::NodeId;

/// Logs a trust operation that revokes nobody.
fn spoke(node: NodeId, what: String) -> Effects {
    vec![(node, vec![Effect::Log(Event::Spoke { node, what })])]
}

impl Mesh {
    /// Has the root or an authority perform a random trust operation.
    pub(super) fn verdict(&mut self) -> Effects {
        let judges: Vec<NodeId> = (0..=self.plan.authorities).map(NodeId).filter(|id| self.may_write(*id)).collect();
        let at = self.rng.index(judges.len());
        let Some(&evaluate) = judges.get(at) else { return Vec::new() };
        match self.rng.below(16) {
            0..2 => self.suspend(evaluate, false),
            2..4 => self.suspend(NodeId(0), true),
            4..7 => self.vouch(evaluate),
            7..9 => self.renew(evaluate),
            _ => self.sentence(evaluate),
        }
    }

    fn may_write(&self, id: NodeId) -> bool {
        self.sites.get(&id).is_some_and(|site| site.is_there() && !site.full)
    }

    /// Whether `evaluate` has power over `id`: authorities over sites, and the root over authorities too.
    fn is_below(&self, evaluate: NodeId, id: NodeId) -> bool {
        id.0 > if evaluate.0 == 0 { 0 } else { self.plan.authorities }
    }

    fn pick(&mut self, wanted: impl Fn(&Self, &Site) -> bool) -> Option<NodeId> {
        let all: Vec<NodeId> =
            self.sites.values().filter(|site| wanted(self, site)).map(|site| site.founding.id).collect();
        let at = self.rng.index(all.len());
        all.get(at).copied()
    }

    /// Revokes a site, or for the root an authority, under all its grants or only its current one.
    fn sentence(&mut self, evaluate: NodeId) -> Effects {
        let target = self.pick(|mesh, site| mesh.is_below(evaluate, site.founding.id) && !site.ended && !site.gone);
        let Some(target) = target.filter(|target| self.honest_others(*target) >= 2) else { return Vec::new() };
        let sentence = self.draw_sentence(target);
        let whom = match self.sites.get(&target) {
            Some(site) if self.rng.chance(0.3) => Target::Grant(site.sim.identity.grant),
            Some(_) | None => Target::Node(secret(target).key()),
        };
        let Ok(how) = self.pronounce(evaluate, target, whom, sentence) else { return Vec::new() };
        if let Some(site) = self.sites.get_mut(&target) {
            site.ended = true;
        }
        self.forget_lost();
        vec![(evaluate, vec![Effect::Log(Event::EndedSite { node: target, how })])]
    }

    fn draw_sentence(&mut self, target: NodeId) -> Sentence {
        let with_farewell = self.rng.chance(0.5);
        match self.rng.below(8) {
            0..3 => Sentence::Retire(if with_farewell { self.farewell(target) } else { None }),
            3..5 => Sentence::Narrow,
            _ => Sentence::Compromise,
        }
    }

    /// Writes the verdict and returns its description.
    fn pronounce(
        &mut self,
        evaluate: NodeId,
        node: NodeId,
        whom: Target,
        sentence: Sentence,
    ) -> Result<String, String> {
        let others = (1..=self.plan.authorities).map(NodeId).filter(|id| *id != node && *id != evaluate);
        // The endorsers matter only in the root's verdict on an authority.
        let endorsers: Vec<NodeId> = others.filter(|_| self.rng.chance(0.5)).collect();
        let keys: Vec<NodeKey> = endorsers.iter().map(|id| secret(*id).key()).collect();
        let lists = if sentence == Sentence::Compromise { self.ask_for_lists(evaluate, node) } else { None };
        let asked = lists.as_ref().map(|(by, _)| format!(", lists by {}", by.0)).unwrap_or_default();
        let by = self.sites.get_mut(&evaluate).ok_or("no such judge")?;
        let written =
            by.commit(|by| by.sentence(secret(node).key(), whom, sentence, lists.map(|(_, lists)| lists), keys));
        written.map_err(|error| error.to_string())?;
        let whom = if matches!(whom, Target::Grant(_)) { " of one grant" } else { "" };
        let with: Vec<u32> = endorsers.iter().map(|id| id.0).collect();
        Ok(format!("{sentence:?}{whom} by {}, with {with:?}{asked}", evaluate.0))
    }

    /// Sometimes has a site write the lists, as for a scope that no authority may read. The judge need not hold them.
    fn ask_for_lists(
        &mut self,
        evaluate: NodeId,
        node: NodeId,
    ) -> Option<(NodeId, BTreeMap<ScopeId, EndorsementLists>)> {
        let asks = self.rng.chance(0.4);
        let by = self.pick(|mesh, site| {
            mesh.is_below(NodeId(1), site.founding.id)
                && site.counts()
                && site.is_there()
                && !site.full
                && site.founding.id != node
        });
        let by = by.filter(|by| asks && *by != evaluate)?;
        let site = self.sites.get_mut(&by)?;
        let lists = site.commit(|site| site.endorse_most(secret(node).key(), true));
        Some((by, lists.ok()?))
    }

    fn farewell(&mut self, node: NodeId) -> Option<RecordId> {
        let site = self.sites.get_mut(&node).filter(|site| site.is_there() && !site.full)?;
        site.quiet = true;
        site.commit(Site::say_farewell)
    }

    /// Suspends an authority, or has the root lift a suspension.
    fn suspend(&mut self, evaluate: NodeId, lifted: bool) -> Effects {
        let others: Vec<NodeId> = (1..=self.plan.authorities).map(NodeId).filter(|id| *id != evaluate).collect();
        let at = self.rng.index(others.len());
        let Some(&other) = others.get(at).filter(|_| self.may_write(evaluate)) else { return Vec::new() };
        let Some(by) = self.sites.get_mut(&evaluate) else { return Vec::new() };
        let written = by.commit(|by| by.suspend(secret(other).key(), lifted));
        spoke(
            evaluate,
            match written {
                Ok(()) if lifted => format!("lifted the suspensions of {}", other.0),
                Ok(()) => format!("suspended {}", other.0),
                Err(error) => format!("could not suspend {}: {error}", other.0),
            },
        )
    }

    /// Endorses the judge's records of a node, mostly a revoked one. For others it takes effect once they are revoked.
    fn vouch(&mut self, evaluate: NodeId) -> Effects {
        let ended = self.rng.chance(0.7);
        let Some(target) =
            self.pick(|_, site| site.founding.id.0 > 0 && site.founding.id != evaluate && site.ended == ended)
        else {
            return Vec::new();
        };
        let Some(by) = self.sites.get_mut(&evaluate) else { return Vec::new() };
        let written = by.commit(|by| by.endorse_most(secret(target).key(), false));
        spoke(
            evaluate,
            match written {
                Ok(lists) => format!("endorsed {} in {} scopes", target.0, lists.len()),
                Err(error) => format!("could not endorse {}: {error}", target.0),
            },
        )
    }

    /// Gives a site a new grant, and mostly revokes the old one. The site keeps working.
    fn renew(&mut self, evaluate: NodeId) -> Effects {
        let is_right = |site: &Site| site.clock_is_right && site.is_there() && !site.full;
        let sound = self.sites.get(&evaluate).is_some_and(is_right);
        let target = self.pick(|mesh, site| {
            mesh.is_below(evaluate, site.founding.id)
                && is_right(site)
                && !site.ended
                && site.founding.role == Role::Honest
        });
        let Some(target) = target.filter(|_| sound) else { return Vec::new() };
        let Some(by) = self.sites.get_mut(&evaluate) else { return Vec::new() };
        let granted =
            by.commit(|by| by.sim.ledger.grant(&grant(target, target.0 <= self.plan.authorities), "admin", by.now()));
        let Ok(id) = granted else { return Vec::new() };
        let sheets = by.sheets_of_trust();
        let Some(old) = self.hand_over(target, &sheets, id) else { return Vec::new() };
        let mut effects = spoke(evaluate, format!("gave {} another grant", target.0));
        if self.rng.chance(0.8) {
            // No farewell: it would end the new grant's records with those of the old.
            let sentences = [Sentence::Retire(None), Sentence::Narrow, Sentence::Compromise];
            let sentence = sentences[self.rng.index(sentences.len())];
            let what = match self.pronounce(evaluate, target, Target::Grant(old), sentence) {
                Ok(how) => format!("ended the old grant of {}: {how}", target.0),
                Err(error) => format!("could not end the old grant of {}: {error}", target.0),
            };
            effects.extend(spoke(evaluate, what));
        }
        effects
    }

    /// Delivers a grant to a site with its chain. Returns the previous grant.
    fn hand_over(&mut self, node: NodeId, sheets: &[Sheet], grant: RecordId) -> Option<RecordId> {
        let site = self.sites.get_mut(&node)?;
        site.take(sheets, &mut self.checked).ok()?;
        site.sim.disk.sync();
        // Skip if the judge is suspended or revoked.
        site.sim.ledger.trust().grant(&grant)?;
        Some(site.sim.renew(grant))
    }
}
