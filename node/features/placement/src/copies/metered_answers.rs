//! The recent answers of metered sites, which the background count reuses. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;

/// The time for which an answer is reused.
const MAX_AGE: Duration = Duration::from_secs(6 * 3600);

/// The most answers kept. Further parts are asked for each time.
const MAX_ANSWERS: usize = 100_000;

/// Whether a site had a part, and the monotonic time of its answer.
#[derive(Debug, Default)]
pub(super) struct MeteredAnswers(BTreeMap<(NodeKey, ScopeId, Digest), (bool, Duration)>);

impl MeteredAnswers {
    pub(super) fn expire(&mut self, now: Duration) {
        self.0.retain(|_, (_, at)| now < *at + MAX_AGE);
    }

    /// Splits parts into those that the site had, and those for which it must be asked.
    pub(super) fn split(&self, site: NodeKey, scope: ScopeId, parts: &[Digest]) -> [Vec<Digest>; 2] {
        let answer = |part: &Digest| self.0.get(&(site, scope, *part)).map(|(has, _)| *has);
        [Some(true), None].map(|wanted| parts.iter().copied().filter(|part| answer(part) == wanted).collect())
    }

    pub(super) fn record(&mut self, site: NodeKey, scope: ScopeId, parts: &[Digest], had: &[bool], now: Duration) {
        let answers = parts.iter().zip(had).take(MAX_ANSWERS.saturating_sub(self.0.len()));
        self.0.extend(answers.map(|(part, has)| ((site, scope, *part), (*has, now))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_is_asked_only_for_new_parts_until_its_answers_expire() {
        let (site, parts) = (NodeKey([1; 32]), [b"a", b"b", b"c"].map(|bytes| Digest::sha256(bytes)));
        let (scope, mut answers) = (ScopeId::trust(&protocol::record::MeshId::of(&site)), MeteredAnswers::default());
        answers.record(site, scope, &parts[..2], &[true, false], Duration::ZERO);
        for (now, expected) in [(MAX_AGE / 2, [&parts[..1], &parts[2..]]), (MAX_AGE, [&[], &parts[..]])] {
            answers.expire(now);
            assert_eq!(answers.split(site, scope, &parts), expected);
        }
    }
}
