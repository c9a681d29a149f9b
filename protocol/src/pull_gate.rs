//! Evaluation of a gate against an image, as a function of the gate's rules, the facts and the time.

use std::time::Duration;

use crate::record::governed::{ExceptedRule, Finding, GateException, PullGate, ScanGap, ScanVerdict, Severity};
use crate::{Digest, Timestamp};

/// The most gaps of a verdict that a gate looks at. Scanners write a total one first.
const MAX_GAPS: usize = 8;

/// The available vulnerability data for an image.
#[derive(Clone, Copy, Debug)]
pub enum ScanKnowledge<'a> {
    /// No scanner reads content of its kind.
    NotScannable,
    /// No verdict applies.
    Unknown,
    /// No verdict applies, and none is expected, for the given reason.
    Unscannable(&'static str),
    /// A verdict, and the time of the newest database for which it holds.
    Known(&'a ScanVerdict, Timestamp),
}

/// The facts about one image, as one gate sees them.
pub struct ImageFacts<'a> {
    /// The image, and the indexes that name it.
    pub digests: &'a [Digest],
    /// Whether a signer that the gate names has signed one of these.
    pub signed: bool,
    /// Its vulnerabilities.
    pub scan: ScanKnowledge<'a>,
    /// The exceptions for its repository and this gate, expired ones included.
    pub exceptions: &'a [&'a GateException],
    /// Whether an allowlist or a trusted VEX statement dismisses a finding.
    pub is_dismissed: &'a dyn Fn(&Finding) -> bool,
}

/// Findings that a gate counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountedFindings {
    /// One of them. It has no id if the verdict omits it.
    pub example: Finding,
    /// The number of findings.
    pub count: u32,
}

/// A rule that an image breaks, or will break.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GateObjection {
    /// The gate has a rule that this version can't read.
    Unreadable,
    /// No named signer has signed it.
    Unsigned,
    /// It has no verdict.
    Unscanned,
    /// It has no verdict, and for this reason can't be scanned.
    Unscannable(&'static str),
    /// Its verdict leaves a part of it out.
    Unjudged(ScanGap),
    /// Its verdict rests on a database of this time, which is too old.
    Outdated(Timestamp),
    /// It has findings; the example is the most severe.
    Vulnerable(CountedFindings),
    /// It has findings in their grace period. The example is the first to count, from the given time.
    InGrace(CountedFindings, Timestamp),
}

impl GateObjection {
    /// Whether the gate refuses the image for it, if it is enforced. Otherwise it is only a warning.
    #[must_use]
    pub const fn refuses(&self, gate: &PullGate) -> bool {
        match self {
            Self::Unreadable | Self::Unsigned | Self::Vulnerable(_) => true,
            Self::Unscanned | Self::Unscannable(_) | Self::Outdated(_) => !gate.allow_unknown,
            Self::Unjudged(gap) => gap.is_total && !gate.allow_unknown,
            Self::InGrace(..) => false,
        }
    }
}

impl ImageFacts<'_> {
    fn exceptions_from(&self, rule: ExceptedRule, now: Timestamp) -> impl Iterator<Item = &GateException> {
        self.exceptions.iter().copied().filter(move |exception| {
            let covers = exception.digest.map_or(rule == ExceptedRule::Finding, |one| self.digests.contains(&one));
            exception.rule == rule && now < exception.until && covers
        })
    }

    /// Returns a predicate for excepted findings. Findings and exceptions can both number thousands, so the exceptions
    /// are indexed first.
    fn excepted_findings(&self, now: Timestamp) -> impl Fn(&Finding) -> bool {
        let keyed = |exception: &GateException| (exception.cve.to_ascii_lowercase(), exception.package.clone());
        let excepted: std::collections::BTreeSet<_> =
            self.exceptions_from(ExceptedRule::Finding, now).map(keyed).collect();
        move |finding| {
            let has = |package: &str| excepted.contains(&(finding.id.to_ascii_lowercase(), package.to_owned()));
            !excepted.is_empty() && (has("") || has(&finding.package))
        }
    }
}

/// The objections of a gate, whatever its mode.
#[must_use]
pub fn objections(gate: &PullGate, facts: &ImageFacts<'_>, now: Timestamp) -> Vec<GateObjection> {
    let is_lifted = |rule| facts.exceptions_from(rule, now).next().is_some();
    let mut found = Vec::new();
    if gate.unreadable {
        found.push(GateObjection::Unreadable);
    }
    if !gate.signed.is_empty() && !facts.signed && !is_lifted(ExceptedRule::Unsigned) {
        found.push(GateObjection::Unsigned);
    }
    let Some(least) = gate.severity else { return found };
    let mut unknown = Vec::new();
    match facts.scan {
        ScanKnowledge::NotScannable => {}
        ScanKnowledge::Unknown => unknown.push(GateObjection::Unscanned),
        ScanKnowledge::Unscannable(why) => unknown.push(GateObjection::Unscannable(why)),
        // The findings of an old verdict still count: age must not turn a refusal into a warning.
        ScanKnowledge::Known(verdict, database) => {
            found.extend(objections_to_findings(gate, least, verdict, facts, now));
            let is_old = gate.max_age > 0 && now.since(database).as_secs() > gate.max_age;
            unknown.extend(is_old.then_some(GateObjection::Outdated(database)));
            unknown.extend(verdict.gaps.iter().take(MAX_GAPS).cloned().map(GateObjection::Unjudged));
        }
    }
    if !is_lifted(ExceptedRule::Unscanned) {
        found.append(&mut unknown);
    }
    found
}

fn objections_to_findings(
    gate: &PullGate,
    least: Severity,
    verdict: &ScanVerdict,
    facts: &ImageFacts<'_>,
    now: Timestamp,
) -> impl Iterator<Item = GateObjection> + use<> {
    let counts = |severity: Severity, fixable: bool| severity >= least && (fixable || !gate.fixable);
    let omitted = verdict.omitted.iter().filter(|group| counts(group.severity, group.fixable));
    let omitted: Vec<_> = omitted
        .map(|group| {
            (Finding { severity: group.severity, first_seen: group.first_seen, ..Finding::default() }, group.count)
        })
        .collect();
    let is_excepted = facts.excepted_findings(now);
    let listed = verdict.findings.iter().filter(|finding| {
        counts(finding.severity, !finding.fixed.is_empty()) && !is_excepted(finding) && !(facts.is_dismissed)(finding)
    });
    let ends = |finding: &Finding| finding.first_seen.plus(Duration::from_secs(gate.grace));
    let (mut due, mut coming) = ((None::<&Finding>, 0_u32), (None::<&Finding>, 0_u32));
    for (finding, count) in listed.map(|finding| (finding, 1)).chain(omitted.iter().map(|(one, count)| (one, *count))) {
        // Without a grace period the date is ignored, so a scanner clock that is ahead cannot open the gate.
        if gate.grace == 0 || ends(finding) <= now {
            due = (due.0.or(Some(finding)), due.1.saturating_add(count));
        } else {
            let earlier = coming.0.filter(|earlier| earlier.first_seen <= finding.first_seen);
            coming = (earlier.or(Some(finding)), coming.1.saturating_add(count));
        }
    }
    let counted = |example: &Finding, count| CountedFindings { example: example.clone(), count };
    let vulnerable = due.0.map(|example| GateObjection::Vulnerable(counted(example, due.1)));
    let in_grace = coming.0.map(|example| GateObjection::InGrace(counted(example, coming.1), ends(example)));
    vulnerable.into_iter().chain(in_grace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::governed::OmittedFindings;

    const DAY: u64 = 86_400;

    fn day(days: u64) -> Timestamp {
        Timestamp(days * DAY * 1000)
    }

    fn verdict() -> ScanVerdict {
        let finding = |id: &str, severity, fixed: &str, seen| Finding {
            id: id.into(),
            package: "ssl".into(),
            fixed: fixed.into(),
            severity,
            first_seen: day(seen),
            ..Finding::default()
        };
        let findings = vec![
            finding("CVE-1", Severity::Critical, "2", 90),
            finding("CVE-2", Severity::Critical, "", 10),
            finding("CVE-3", Severity::High, "2", 10),
        ];
        let omitted = vec![OmittedFindings { severity: Severity::Low, fixable: true, count: 40, first_seen: day(10) }];
        ScanVerdict { findings, omitted, ..ScanVerdict::default() }
    }

    /// The objections on day 100 to an unsigned image with a verdict of day 95. A `!` marks those that refuse.
    fn told(gate: &PullGate, scan: ScanKnowledge<'_>, exceptions: &[&GateException]) -> String {
        let digests = &[Digest::sha256(b"image"), Digest::sha256(b"index")];
        let facts = ImageFacts { digests, signed: false, scan, exceptions, is_dismissed: &|_| false };
        let words = objections(gate, &facts, day(100)).into_iter().map(|objection| {
            let word = match &objection {
                GateObjection::Unreadable => "unreadable".into(),
                GateObjection::Unsigned => "unsigned".into(),
                GateObjection::Unscanned => "unscanned".into(),
                GateObjection::Unscannable(_) => "unscannable".into(),
                GateObjection::Unjudged(gap) => gap.reason.clone(),
                GateObjection::Outdated(_) => "outdated".into(),
                GateObjection::Vulnerable(found) => format!("{}x{}", found.example.id, found.count),
                GateObjection::InGrace(found, ends) => format!("{}@{}", found.example.id, ends.as_secs() / DAY),
            };
            format!("{word}{}", if objection.refuses(gate) { "!" } else { "" })
        });
        words.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_rule_objects_to_what_it_names() {
        let verdict = verdict();
        let known = ScanKnowledge::Known(&verdict, day(95));
        let from = |severity| PullGate { severity: Some(severity), ..PullGate::default() };
        let critical = from(Severity::Critical);
        let gaps = [("fedora", true), ("jars", false)].map(|(it, is_total)| ScanGap { reason: it.into(), is_total });
        let partial = ScanVerdict { gaps: gaps.into(), ..ScanVerdict::default() };
        let partial = ScanKnowledge::Known(&partial, day(95));
        for (gate, scan, expected) in [
            (PullGate::default(), ScanKnowledge::Unknown, ""),
            (PullGate { unreadable: true, ..PullGate::default() }, known, "unreadable!"),
            (PullGate { signed: ["ci".into()].into(), ..PullGate::default() }, known, "unsigned!"),
            (critical.clone(), ScanKnowledge::NotScannable, ""),
            (critical.clone(), ScanKnowledge::Unknown, "unscanned!"),
            (PullGate { allow_unknown: true, ..critical.clone() }, ScanKnowledge::Unknown, "unscanned"),
            (critical.clone(), ScanKnowledge::Unscannable("encrypted"), "unscannable!"),
            (critical.clone(), partial, "fedora! jars"),
            (PullGate { allow_unknown: true, ..critical.clone() }, partial, "fedora jars"),
            (critical.clone(), known, "CVE-1x2!"),
            (from(Severity::Low), known, "CVE-1x43!"),
            (PullGate { fixable: true, ..from(Severity::High) }, known, "CVE-1x2!"),
            (PullGate { fixable: true, grace: 14 * DAY, ..critical.clone() }, known, "CVE-1@104"),
            (PullGate { fixable: true, grace: 10 * DAY, ..critical.clone() }, known, "CVE-1x1!"),
            (PullGate { grace: 14 * DAY, ..critical.clone() }, known, "CVE-2x1! CVE-1@104"),
            (PullGate { max_age: 5 * DAY, ..critical.clone() }, known, "CVE-1x2!"),
            (PullGate { max_age: 4 * DAY, allow_unknown: true, ..critical }, known, "CVE-1x2! outdated"),
        ] {
            assert_eq!(told(&gate, scan, &[]), expected, "{gate:?}");
        }
    }

    #[test]
    fn an_exception_lifts_what_it_names_until_it_ends() {
        let verdict = verdict();
        let gate = PullGate {
            signed: ["ci".into()].into(),
            severity: Some(Severity::Critical),
            fixable: true,
            max_age: DAY,
            ..PullGate::default()
        };
        let cve = GateException { cve: "cve-1".into(), until: day(101), ..GateException::default() };
        let (index, other) = (Some(Digest::sha256(b"index")), Some(Digest::sha256(b"other")));
        let all = "unsigned! CVE-1x1! outdated!";
        for (exception, expected) in [
            (cve.clone(), "unsigned! outdated!"),
            (GateException { package: "ssl".into(), digest: index, ..cve.clone() }, "unsigned! outdated!"),
            (GateException { package: "zlib".into(), ..cve.clone() }, all),
            (GateException { digest: other, ..cve.clone() }, all),
            (GateException { until: day(100), ..cve.clone() }, all),
            (GateException { cve: String::new(), ..cve.clone() }, all),
            (GateException { rule: ExceptedRule::Unsigned, ..cve.clone() }, all),
            (GateException { rule: ExceptedRule::Unsigned, digest: index, ..cve.clone() }, "CVE-1x1! outdated!"),
            (GateException { rule: ExceptedRule::Unscanned, digest: index, ..cve }, "unsigned! CVE-1x1!"),
        ] {
            assert_eq!(told(&gate, ScanKnowledge::Known(&verdict, day(95)), &[&exception]), expected, "{exception:?}");
        }
    }
}
