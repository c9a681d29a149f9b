//! Reconciliation between two site machines.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::*;
use crate::Timestamp;
use crate::broadcast::{NoticeLookup, ShortRecordId};
use crate::identity::NodeSecret;
use crate::presence::group::Members;
use crate::reconcile::DayHashes;
use crate::reconcile::overview::Roots;
use crate::record::HybridTime;
use crate::roster::SitePlacement;

const TRUST: ScopeId = ScopeId([0; 32]);

/// One record in each of these scopes.
struct Index(BTreeSet<ScopeId>);

impl NoticeLookup for Index {
    fn find(&self, _short: &ShortRecordId) -> Option<Notice> {
        None
    }
}

impl RecordIndex for Index {
    fn scopes(&self) -> Vec<ScopeId> {
        self.0.iter().copied().collect()
    }

    fn roots(&mut self, omitted: &OmittedRecords, may: &dyn Fn(&ScopeId) -> bool) -> Roots {
        self.scopes().into_iter().filter(may).map(|scope| (scope, self.snapshot(omitted, &scope).root)).collect()
    }

    fn snapshot(&mut self, _omitted: &OmittedRecords, scope: &ScopeId) -> ScopeSnapshot {
        let items = Vec::from_iter(self.0.get(scope).map(|scope| (HybridTime(1), RecordId(scope.0))));
        ScopeSnapshot { root: DayHashes::of(&items).root(&items), items: items.into(), ahead: vec![], is_whole: true }
    }
}

/// The neighbour initiates. A right to a project's name is unknown to a new site, because the name is in the project's
/// records.
#[test]
fn a_new_site_agrees_only_when_it_has_received_all_projects() {
    for (projects, knows_rights) in [(1, true), (1, false), (100, true), (100, false)] {
        let secrets = [1, 2].map(|seed| NodeSecret::from_seed([seed; 32]));
        let keys = secrets.each_ref().map(NodeSecret::key);
        let scopes = BTreeSet::from_iter((0..=projects).map(|number| ScopeId([number; 32])));
        let place = SitePlacement { region: "".into(), uplink: None, is_authority: false, is_metered: false };
        let places = Arc::new(BTreeMap::from(keys.map(|key| (key, place.clone()))));
        let mut rosters = keys.map(|me| Members { me, places: places.clone(), order: keys.to_vec().into(), may: None });
        let own_rights = scopes.iter().map(|scope| (keys[1], *scope));
        rosters[1].may = (!knows_rights).then(|| Arc::new(own_rights.chain([(keys[0], TRUST)]).collect()));
        let mut indexes = [Index(scopes.clone()), Index([TRUST].into())];
        let (plan, mut now) = (|| SitePlan::new(TRUST, false), Duration::ZERO);
        let mut sites = secrets.map(|secret| SiteMachine::new(secret, plan(), vec![], now, Timestamp(1), [0; 32]));
        for at in 0..2 {
            sites[at].connected.insert(keys[1 - at]);
        }
        sites[0].turns.want(keys[1], Duration::ZERO, now);

        let (mut effects, mut has_agreed) = (VecDeque::new(), false);
        while !has_agreed {
            let Some((from, effect)) = effects.pop_front() else {
                now += Duration::from_secs(1);
                assert!(now.as_secs() <= 2, "no agreement on {projects} projects");
                for at in 0..2 {
                    let ticked = sites[at].handle(SiteInput::Tick, &mut indexes[at], now, &rosters[at]);
                    effects.extend(ticked.into_iter().map(|effect| (at, effect)));
                }
                continue;
            };
            let at_peer = |id: &ReconcileId| {
                let is_own = id.initiator == ExchangeInitiator::Here;
                let initiator = if is_own { ExchangeInitiator::There } else { ExchangeInitiator::Here };
                ReconcileId { peer: keys[from], initiator, number: id.number }
            };
            let (at, input) = if let SiteEffect::OpenStream(id) = &effect {
                (1 - from, SiteInput::ReconcileRequested(at_peer(id)))
            } else if let SiteEffect::SendFrame(id, frame) = &effect {
                (1 - from, SiteInput::ReconcileReceived(at_peer(id), frame))
            } else if let SiteEffect::SendRecords(id, lane, scope, _) = &effect {
                indexes[1 - from].0.insert(*scope);
                (from, SiteInput::LaneSent(*id, *lane))
            } else {
                has_agreed = from == 1 && matches!(effect, SiteEffect::Agreed);
                continue;
            };
            let next = sites[at].handle(input, &mut indexes[at], now, &rosters[at]);
            effects.extend(next.into_iter().map(|effect| (at, effect)));
        }
        assert_eq!(indexes[1].0.len(), scopes.len(), "rights known: {knows_rights}");
    }
}
