//! Record values for scanners and scan results.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue, MAX_VALUE};
use crate::{Digest, Timestamp, canonical};

/// The severity of a vulnerability. Later variants are worse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each is named as what it is")]
pub enum Severity {
    #[default]
    Unknown,
    Negligible,
    Low,
    Medium,
    High,
    Critical,
}

impl Severity {
    /// All of them, the mildest first.
    pub const ALL: [Self; 6] = [Self::Unknown, Self::Negligible, Self::Low, Self::Medium, Self::High, Self::Critical];

    /// Its name, in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        ["unknown", "negligible", "low", "medium", "high", "critical"][self as usize]
    }

    /// Parses a name, ignoring case.
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|severity| severity.as_str().eq_ignore_ascii_case(word))
    }
}

/// One vulnerability in one package.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The id of the vulnerability, such as `CVE-2023-2650`.
    pub id: String,
    /// The name of the package.
    pub package: String,
    /// The installed version.
    pub version: String,
    /// The version that fixes it. Empty: there is none.
    pub fixed: String,
    /// The severity.
    pub severity: Severity,
    /// Its CVSS score in tenths. 0: none is known.
    pub score: u8,
    /// The time it was first seen in this image.
    pub first_seen: Timestamp,
}

/// Findings of one severity that do not fit into a verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OmittedFindings {
    /// Their severity.
    pub severity: Severity,
    /// Whether they have a fix.
    pub fixable: bool,
    /// The number of findings.
    pub count: u32,
    /// The time the oldest was first seen.
    pub first_seen: Timestamp,
}

/// A part of an image that the scanner could not assess.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanGap {
    /// The cause, as a clause such as `alpine 3.16 is past its end of life`.
    pub reason: String,
    /// True if no package of the operating system was matched. Gates treat that like a missing verdict.
    pub is_total: bool,
}

/// The result of scanning an image. Its key is that of the manifest. It is written only when the findings change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanVerdict {
    /// The name of the scanner.
    pub scanner: String,
    /// Its version.
    pub scanner_version: String,
    /// The build time of the vulnerability database.
    pub database: Timestamp,
    /// The time of the scan.
    pub scanned: Timestamp,
    /// The findings, the most severe first, and among equals those with a fix.
    pub findings: Vec<Finding>,
    /// The findings that follow those.
    pub omitted: Vec<OmittedFindings>,
    /// The referrer with the SBOM.
    pub sbom: Option<Digest>,
    /// The referrer with the full report.
    pub report: Option<Digest>,
    /// The parts that were not assessed. An image with a gap is never clean.
    pub gaps: Vec<ScanGap>,
}

layout!(ScanVerdict {
    base: [];
    1 => scanner, level 2, optional;
    2 => scanner_version, level 2, optional;
    3 => database, level 2, optional;
    4 => scanned, level 2, optional;
    5 => findings, level 2, critical;
    6 => omitted, level 2, critical;
    7 => sbom, level 2, optional;
    8 => report, level 2, optional;
    9 => gaps, level 2, optional;
});

impl ScanVerdict {
    /// The bytes that listed findings may take. The rest of a record is for the other fields.
    const ROOM: usize = MAX_VALUE - 2048;

    /// Sets the findings: sorts them, lists as many as fit and counts the rest. A finding that `earlier` has keeps its
    /// date. One that `earlier` may have omitted gets the date of the omitted ones, so that no grace period restarts.
    #[must_use]
    pub fn with_findings(mut self, mut findings: Vec<Finding>, earlier: Option<&Self>) -> Self {
        if let Some(earlier) = earlier {
            let dates: BTreeMap<_, _> = earlier.findings.iter().map(|f| ((&f.id, &f.package), f.first_seen)).collect();
            for finding in &mut findings {
                let omitted = earlier.omitted.iter().filter(|group| group.severity == finding.severity);
                let known = dates.get(&(&finding.id, &finding.package)).copied();
                finding.first_seen =
                    known.or(omitted.map(|group| group.first_seen).min()).unwrap_or(finding.first_seen);
            }
        }
        findings.sort_by(|a, b| {
            let rank = |f: &Finding| (std::cmp::Reverse(f.severity), f.fixed.is_empty());
            (rank(a), &a.id, &a.package, &a.version, &a.fixed).cmp(&(rank(b), &b.id, &b.package, &b.version, &b.fixed))
        });
        findings.dedup_by(|a, b| (&a.id, &a.package, &a.version) == (&b.id, &b.package, &b.version));
        let mut bytes = 0;
        let fits = findings.iter().take_while(|finding| {
            bytes += canonical::encode(finding).len();
            bytes <= Self::ROOM
        });
        self.omitted.clear();
        for Finding { severity, fixed, first_seen, .. } in findings.split_off(fits.count()) {
            let fixable = !fixed.is_empty();
            match self.omitted.last_mut().filter(|group| (group.severity, group.fixable) == (severity, fixable)) {
                Some(group) => (group.count, group.first_seen) = (group.count + 1, group.first_seen.min(first_seen)),
                None => self.omitted.push(OmittedFindings { severity, fixable, count: 1, first_seen }),
            }
        }
        Self { findings, ..self }
    }

    /// Counts the findings of each severity, omitted ones included: all, and those with a fix.
    #[must_use]
    pub fn counts(&self) -> BTreeMap<Severity, (u32, u32)> {
        let listed = self.findings.iter().map(|finding| (finding.severity, !finding.fixed.is_empty(), 1));
        let omitted = self.omitted.iter().map(|group| (group.severity, group.fixable, group.count));
        let mut counts = BTreeMap::<_, (u32, u32)>::new();
        for (severity, fixable, count) in listed.chain(omitted) {
            let (all, with_fix) = counts.entry(severity).or_default();
            (*all, *with_fix) = (all.saturating_add(count), with_fix.saturating_add(if fixable { count } else { 0 }));
        }
        counts
    }

    /// The worst severity; `None` only for a clean image. Without findings, a gap makes it unknown.
    #[must_use]
    pub fn severity(&self) -> Option<Severity> {
        let all = self.findings.iter().map(|it| it.severity).chain(self.omitted.iter().map(|it| it.severity));
        all.chain(self.gaps.first().map(|_| Severity::Unknown)).max()
    }

    /// The reasons of its gaps.
    pub fn gap_reasons(&self) -> impl Iterator<Item = String> {
        self.gaps.iter().map(|gap| gap.reason.clone())
    }

    /// Whether it can be acted on. One with fields that this version can't read counts as no verdict.
    #[must_use]
    pub const fn is_readable(&self) -> bool {
        !self.scanner.is_empty()
    }
}

impl KindValue for ScanVerdict {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    /// Picks the verdict with the newer database.
    fn stricter(earlier: Self, later: Self) -> Self {
        if earlier.database > later.database { earlier } else { later }
    }

    fn strictest(self) -> Self {
        Self { scanner: String::new(), ..self }
    }
}

/// A site's statement that it scans for a project, and how current its verdicts there are. Its key is the text of the
/// node's key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanEpoch {
    /// The name of the site.
    pub site: String,
    /// The name of the scanner.
    pub scanner: String,
    /// The time of a database for which the site's verdicts in the project also hold. 0 if it has not rematched them
    /// yet.
    pub database: Timestamp,
    /// The images for which that does not apply.
    pub except: BTreeSet<Digest>,
    /// The time of the statement.
    pub stated: Timestamp,
}

layout!(ScanEpoch {
    base: [];
    1 => site, level 2, optional;
    2 => scanner, level 2, optional;
    3 => database, level 2, optional;
    4 => except, level 2, critical;
    5 => stated, level 2, optional;
});

impl KindValue for ScanEpoch {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = true;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self { database: Timestamp(0), ..self }
    }
}

/// A scanner that speaks Harbor's adapter API. Its id is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScannerAdapter {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Free text.
    pub description: String,
    /// Its address.
    pub url: String,
    /// The scheme for sending the secret: `Basic`, `Bearer`, `X-ScannerAdapter-API-Key`, or nothing.
    pub auth: String,
    /// Whether its certificate goes unchecked.
    pub skip_certificate_check: bool,
    /// Whether it is given the address of the node's listener rather than the public one.
    pub use_internal_address: bool,
    /// Whether it is switched off.
    pub disabled: bool,
    /// The site that uses it. Empty: every authority.
    pub site: String,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
}

layout!(ScannerAdapter {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => description, level 2, optional;
    4 => url, level 2, optional;
    5 => auth, level 2, optional;
    6 => skip_certificate_check, level 2, optional;
    7 => use_internal_address, level 2, optional;
    8 => disabled, level 2, critical;
    9 => site, level 2, critical;
    10 => created, level 2, optional;
    11 => updated, level 2, optional;
});

impl KindValue for ScannerAdapter {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        let skip_certificate_check = earlier.skip_certificate_check && later.skip_certificate_check;
        Self { disabled: earlier.disabled || later.disabled, skip_certificate_check, ..later }
    }

    fn strictest(self) -> Self {
        Self { disabled: true, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::ValueLayout as _;

    fn findings(count: usize, at: u64) -> Vec<Finding> {
        let finding = |n: usize| Finding {
            id: format!("CVE-2026-{n}"),
            package: format!("package-{}", n % 90),
            version: "1.2.3-r4".into(),
            fixed: if n.is_multiple_of(2) { "1.2.4".into() } else { String::new() },
            severity: Severity::ALL[n % 5 + 1],
            score: 70,
            first_seen: Timestamp(at),
        };
        (0..count).map(finding).collect()
    }

    #[test]
    fn a_verdict_fits_a_record_and_counts_what_it_omits() {
        let verdict = ScanVerdict::default().with_findings(findings(5000, 7), None);
        assert!(verdict.to_bytes().len() <= MAX_VALUE && !verdict.omitted.is_empty());
        assert!(verdict.counts().values().eq([&(1000, 500); 5]));
        assert_eq!(verdict.findings.iter().filter(|finding| finding.severity == Severity::Critical).count(), 1000);
    }

    #[test]
    fn a_second_scan_starts_no_grace_anew() {
        let first = ScanVerdict::default().with_findings(findings(5000, 7), None);
        assert_eq!(ScanVerdict::default().with_findings(findings(5000, 9), Some(&first)), first);
        let first = ScanVerdict::default().with_findings(findings(3, 7), None);
        let second = ScanVerdict::default().with_findings(findings(4, 9), Some(&first));
        assert!(second.findings.iter().map(|finding| finding.first_seen.0).eq([9, 7, 7, 7]));
    }
}
