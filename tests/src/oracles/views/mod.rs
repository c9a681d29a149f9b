//! Every view tells the same as the other views, and as real requests.
//!
//! Each response becomes [`Statement`]s in one vocabulary, by a function of [`responses`]. The caller adds the statements
//! that real requests make, and [`contradictions`] finds those that can't both be true.

pub mod responses;

use std::collections::BTreeMap;

/// A question about one site. An image is `REPOSITORY@DIGEST`, and a tag `REPOSITORY:TAG`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// Whether it belongs to the mesh.
    IsMember,
    /// Whether it can be reached.
    IsOnline,
    /// Whether it carries this project.
    Carries(String),
    /// Whether it has all platforms of this image on its disk.
    Stores(String),
    /// Whether a policy sends this image there.
    Wants(String),
    /// Whether its gates and blocks let this image pass.
    Admits(String),
    /// Whether its machines run this digest.
    Uses(String),
    /// The digest that it should serve for this tag.
    Expects(String),
    /// Whether it serves that digest for this tag without the uplink.
    Serves(String),
    /// Whether any policy selects it.
    HasPolicy,
    /// Whether it serves all that the policies of this project ask of it.
    IsUpToDate(String),
    /// Whether it lacks images that policies send there.
    LacksImages,
    /// Whether a policy fails there.
    Fails,
    /// Whether it has a fault that the list of problems must name.
    HasProblem,
    /// Whether its last request to this upstream succeeded.
    Reaches(String),
    /// Of the [`FLEET`]: the share of the sites that count for this tag.
    Count(String),
    /// Of the [`FLEET`]: the number of its sites.
    Size,
    /// Of the [`FLEET`]: whether an override applies, given as `TAG at SELECTOR`.
    Overrides(String),
}

/// The name that stands for all sites together.
pub const FLEET: &str = "the fleet";

/// The answer to a [`Subject`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// It is so.
    Yes,
    /// It is not so.
    No,
    /// The view says that it can't tell.
    Unknown,
    /// A digest or a number.
    Value(String),
}

impl From<bool> for Claim {
    fn from(is_so: bool) -> Self {
        if is_so { Self::Yes } else { Self::No }
    }
}

/// One claim of one source.
#[derive(Clone, Debug)]
pub struct Statement {
    /// The name of the site, or [`FLEET`].
    pub site: String,
    /// The question.
    pub subject: Subject,
    /// The answer.
    pub claim: Claim,
    /// The route or the real request that gave it.
    pub source: String,
}

/// The statements of one reading of all views.
#[derive(Debug, Default)]
pub struct Statements {
    /// In the order in which they were made.
    pub all: Vec<Statement>,
    /// The source of those that are added next.
    pub source: String,
}

impl Statements {
    /// Adds a statement of the present source.
    pub fn add(&mut self, site: &str, subject: Subject, claim: impl Into<Claim>) {
        self.all.push(Statement { site: site.to_owned(), subject, claim: claim.into(), source: self.source.clone() });
    }

    /// Whether any source affirms a subject.
    pub fn affirm(&self, site: &str, subject: &Subject) -> bool {
        self.all.iter().any(|it| it.site == site && it.subject == *subject && it.claim == Claim::Yes)
    }
}

/// Describes each subject on which the sources differ.
///
/// Ignorance contradicts nothing, but in one case: a site reports the images that policies send there, so every view
/// can know what one view knows of them. A pull also knows of those that the site had before a policy wanted them.
pub fn contradictions(statements: &Statements) -> Vec<String> {
    let mut by_subject = BTreeMap::<_, Vec<&Statement>>::new();
    for statement in &statements.all {
        by_subject.entry((statement.site.as_str(), &statement.subject)).or_default().push(statement);
    }
    let mut found = Vec::new();
    for ((site, subject), mut group) in by_subject {
        let reads_reports = |it: &Statement| !it.source.starts_with("a pull");
        let is_affirmed = group.iter().any(|it| it.claim == Claim::Yes && reads_reports(it));
        let is_reported = matches!(subject, Subject::Stores(image)
            if is_affirmed && statements.affirm(site, &Subject::Wants(image.clone())));
        group.retain(|it| is_reported || it.claim != Claim::Unknown);
        if group.iter().any(|it| it.claim != group[0].claim) {
            found.push(format!("of {site}, {subject:?} is {}", describe(&group)));
        }
    }
    found
}

fn describe(group: &[&Statement]) -> String {
    let mut sources = BTreeMap::<String, Vec<&str>>::new();
    for statement in group {
        let named = sources.entry(format!("{:?}", statement.claim)).or_default();
        if !named.contains(&statement.source.as_str()) {
            named.push(&statement.source);
        }
    }
    Vec::from_iter(sources.iter().map(|(claim, named)| format!("{claim} by {}", named.join(", ")))).join(", but ")
}
