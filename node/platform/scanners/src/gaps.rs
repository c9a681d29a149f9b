//! The parts of an image that Trivy did not scan. It still exits with 0, and names most of them only in its log.

use std::collections::BTreeSet;

use protocol::record::governed::ScanGap;
use serde::Deserialize;

/// The most names of Java archives that are kept.
const MAX_ARCHIVES: usize = 1000;

/// The most bytes of a distribution's name in a reason. The image chooses it.
const MAX_NAME: usize = 60;

/// Families that Trivy lists in its results without matching them.
const NEVER_MATCHED: [&str; 2] = ["bottlerocket", "coreos"];

/// The family whose images have no packages of an operating system.
const WITHOUT_PACKAGES: &str = "activestate";

/// Facts from Trivy's log.
#[derive(Debug, Default)]
pub(crate) struct LoggedFacts {
    /// The release of Alpine's package repository, by which Trivy chose the advisories.
    pub(crate) repository: Option<String>,
    /// The file names of Java archives that were not found in the index.
    pub(crate) archives: BTreeSet<String>,
    is_unknown_release: bool,
    lacks_package_list: bool,
    has_conda: bool,
}

impl LoggedFacts {
    /// Reads a line.
    pub(crate) fn record(&mut self, line: &str) {
        let value = |start: &str| Some(line.split_once(start)?.1.split('"').next()?.to_owned());
        if line.contains("[alpine] Detecting vulnerabilities") {
            self.repository = value(" repository=\"").filter(|release| !release.is_empty());
        } else if line.contains("[jar] No such POM") && self.archives.len() < MAX_ARCHIVES {
            self.archives.extend(value(" file=\""));
        }
        self.is_unknown_release |= line.contains("This OS version is not on the EOL list");
        self.lacks_package_list |= line.contains("No OS package is detected");
        self.has_conda |= line.contains("Conda package is supported for SBOM");
    }
}

/// The parts of an image that its SBOM leaves out.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Omissions {
    /// The number of Java archives that were skipped for lack of an index.
    pub(crate) archives: usize,
    /// Trivy found no distribution, though the image has an `os-release` file, as Arch Linux and `OpenWrt` do, or a layer
    /// that could not be searched for one.
    pub(crate) has_unknown_distribution: bool,
}

/// `Metadata.OS` of Trivy's report.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Distribution {
    #[serde(rename = "Family")]
    family: String,
    #[serde(rename = "Name")]
    release: String,
    #[serde(rename = "EOSL")]
    has_ended: bool,
    /// Ubuntu's extended support is enabled.
    extended: bool,
}

impl Distribution {
    /// The release whose advisories Trivy used, if that is not the image's own.
    pub(crate) fn advisory_release(&self, logged: &LoggedFacts) -> Option<String> {
        let is_own = |release: &String| self.release.split('.').take(2).eq(release.split('.'));
        let of_repository = logged.repository.clone().filter(|release| !is_own(release));
        of_repository.or_else(|| self.extended.then(|| format!("{}-ESM", self.release)))
    }

    /// `findings` counts those in its packages, and is `None` if the report has no result for them.
    fn gap(&self, findings: Option<usize>, logged: &LoggedFacts, omitted: Omissions) -> Option<ScanGap> {
        let name = format!("{} {}", self.family, self.release.trim_end_matches("-ESM"));
        let name = name[..name.floor_char_boundary(MAX_NAME)].trim_end().replace(char::is_control, " ");
        // Debian testing and unstable call themselves `NAME/sid`.
        let is_unreleased = self.family == "debian" && !self.release.starts_with(|c: char| c.is_ascii_digit());
        let (reason, is_total) = match self.family.as_str() {
            "" if !omitted.has_unknown_distribution => return None,
            WITHOUT_PACKAGES => return None,
            "" | "none" => ("its distribution is unknown, so its packages were not matched".to_owned(), true),
            family if findings.is_none() || is_unreleased || NEVER_MATCHED.contains(&family) => {
                (format!("Trivy has no advisories for {name}, so its packages were not matched"), true)
            }
            _ if logged.lacks_package_list => (format!("it is based on {name}, but has no list of packages"), false),
            _ if self.has_ended => (format!("{name} is past its end of life, so advisories may be missing"), false),
            // The database may know a release that is newer than the program.
            _ if logged.is_unknown_release && findings == Some(0) && self.advisory_release(logged).is_none() => {
                (format!("this Trivy does not know {name}, so advisories may be missing"), false)
            }
            _ => return None,
        };
        Some(ScanGap { reason, is_total })
    }
}

/// The gaps of a scan, a total one first.
pub(crate) fn gaps(
    (system, findings): (&Distribution, Option<usize>),
    logged: &LoggedFacts,
    omitted: Omissions,
) -> Vec<ScanGap> {
    let archives = omitted.archives;
    let skipped =
        if archives == 1 { "1 Java archive was".to_owned() } else { format!("{archives} Java archives were") };
    let others = [
        (archives > 0).then(|| format!("{skipped} skipped, because scanner_java_database is not set")),
        logged.has_conda.then(|| "Trivy has no advisories for conda packages".to_owned()),
    ];
    let others = others.into_iter().flatten().map(|reason| ScanGap { reason, is_total: false });
    system.gap(findings, logged, omitted).into_iter().chain(others).collect()
}
