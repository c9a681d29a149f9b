//! The list of all that expires, for `doctor` and the early warnings. Pure.

use std::time::Duration;

use api_types::membership::OpenToken;
use api_types::overview::ProblemSeverity::{self, Error, Notice, Warning};
use api_types::overview::{Expiry, ExpiryKind, ProblemKind as Kind, rules};
use api_types::sites::{MeshOverview, SiteOverview};
use model::{ModelSnapshot, StoredItem};
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::governed::{GateException, KeyAccess};
use protocol::trust::{MeshTrust, RENEW_DAYS, SealedCa};
use site::ca::Authority;
use site::period;

use super::problem::{Problem, is_plain, sentence};

const WEEK: Duration = Duration::from_secs(7 * 86_400);
/// The notice of the CA's own end: every client needs the next one.
const CA_NOTICE_DAYS: u64 = 2 * 365;
const NEW_CA: &str = "portolan mesh root request new-ca --root-key FILE";

/// The state that has dates.
pub(super) struct ExpiryFacts<'a> {
    pub(super) mesh: &'a MeshOverview,
    /// `None` unless the site is in a mesh with others.
    pub(super) trust: Option<&'a MeshTrust>,
    /// `None` unless it is an authority.
    pub(super) model: Option<&'a ModelSnapshot>,
    pub(super) intermediate: Option<&'a Authority>,
    pub(super) escrow: Option<&'a SealedCa>,
    pub(super) enrolment_keys: &'a [OpenToken],
    pub(super) now: Timestamp,
}

/// An item of the list, with the identity of its problem.
pub(super) struct Entry {
    expiry: Expiry,
    problem: Option<Kind>,
    site: Option<String>,
    /// The problem's subject and key.
    about: Option<(String, String)>,
}

impl Entry {
    fn new(kind: ExpiryKind, what: String, ends: Timestamp, effect: &str) -> Self {
        let (effect, (renews_itself, severity, advice, command)) = (effect.into(), Default::default());
        let expiry = Expiry { kind, what, ends, effect, renews_itself, severity, advice, command };
        Self { expiry, problem: None, site: None, about: None }
    }

    const fn renewing(mut self, renews_itself: bool) -> Self {
        self.expiry.renews_itself = renews_itself;
        self
    }

    /// Makes it a problem, if it has a severity.
    fn raising(
        mut self,
        problem: Kind,
        severity: Option<ProblemSeverity>,
        advice: &str,
        command: Option<String>,
    ) -> Self {
        (self.expiry.severity, self.expiry.advice, self.expiry.command) = (severity, advice.into(), command);
        Self { problem: Some(problem), ..self }
    }

    fn about(self, subject: &str, key: impl Into<String>) -> Self {
        Self { about: Some((subject.into(), key.into())), ..self }
    }

    pub(super) fn problem(&self, now: Timestamp) -> Option<Problem> {
        let (Expiry { what, ends, effect, advice, command, .. }, severity) = (&self.expiry, self.expiry.severity?);
        let when = if *ends <= now {
            "has expired".into()
        } else {
            format!("expires in {}", period(ends.since(now).as_secs()))
        };
        let (summary, advice) =
            (sentence(&format!("{what} {when}")), format!("{} {}", sentence(effect), sentence(advice)));
        let problem =
            Problem::new(self.problem?, severity, summary, advice).since(Some(*ends).filter(|ends| *ends < now));
        let problem = self.site.iter().fold(problem, |problem, site| problem.at(site));
        let problem = self.about.iter().fold(problem, |problem, (subject, key)| problem.about(subject).keyed(key));
        Some(command.iter().fold(problem, |problem, command| problem.command(command)))
    }
}

/// The most urgent item of each kind. One that needs a person ranks above one that renews itself.
pub(super) fn most_urgent(mut entries: Vec<Entry>, now: Timestamp) -> Vec<Expiry> {
    entries.retain(|it| it.expiry.severity.is_some() || now < it.expiry.ends);
    entries.sort_by_key(|Entry { expiry: it, .. }| {
        (it.kind, it.severity.is_none(), it.severity, it.renews_itself, it.ends)
    });
    entries.dedup_by_key(|it| it.expiry.kind);
    entries.into_iter().map(|it| it.expiry).collect()
}

/// Whether an expiry is reported: from two weeks or a third of the lifetime before it, until a week after it. An account
/// for less than a week is meant to end.
fn is_due(created: Timestamp, expires: Timestamp, now: Timestamp) -> bool {
    let lifetime = expires.since(created);
    lifetime >= WEEK && expires.since(now) < (lifetime / 3).min(WEEK * 2) && now.since(expires) < WEEK
}

impl ExpiryFacts<'_> {
    pub(super) fn list(&self) -> Vec<Entry> {
        ExpiryKind::ALL.iter().filter_map(|kind| self.of_kind(*kind)).flatten().collect()
    }

    fn of_kind(&self, kind: ExpiryKind) -> Option<Vec<Entry>> {
        let (mesh, now) = (self.mesh, self.now);
        let members = mesh.sites.iter().filter(|site| site.is_member());
        Some(match kind {
            ExpiryKind::Admission => members.filter(|it| it.here).filter_map(|it| self.admission(kind, it)).collect(),
            // Without a connection, their renewals are unknown.
            ExpiryKind::OtherAdmission if mesh.alone.is_some() => return None,
            ExpiryKind::OtherAdmission => {
                members.filter(|it| !it.here).filter_map(|it| self.admission(kind, it)).collect()
            }
            // Its problem has other causes too, and comes from the same rule.
            ExpiryKind::HttpsCertificate => {
                let https = mesh.https.as_ref()?;
                let mut entry = Entry::new(
                    kind,
                    "the HTTPS certificate".into(),
                    https.validity?.not_after,
                    "clients can't connect",
                );
                if let Some(finding) = rules::certificate(https, now) {
                    (entry.expiry.severity, entry.expiry.advice) = (Some(finding.severity), finding.fix);
                }
                vec![entry.renewing(https.source != "files")]
            }
            ExpiryKind::Intermediate => vec![self.intermediate(kind)?],
            ExpiryKind::MeshCa => {
                let ends = self.model.and(self.escrow)?.until;
                let severity = (rules::days_left(ends, now) < CA_NOTICE_DAYS).then(|| self.of_https());
                let advice = "it does not renew itself. Replace it, and give clients the new one";
                let entry = Entry::new(kind, "the mesh's CA".into(), ends, "HTTPS stops at all sites that use it");
                vec![entry.raising(Kind::Certificate, severity, advice, Some(NEW_CA.into())).about("CA", "end")]
            }
            ExpiryKind::FormerCa => {
                let ends = self.model.and(self.escrow)?.former_until?;
                let severity = (now.since(ends) < WEEK).then(|| self.of_https());
                let advice = "it can't be renewed. Give all clients the new CA, then acknowledge this problem";
                let entry =
                    Entry::new(kind, "the former CA".into(), ends, "clients that trust only it can't connect then");
                vec![
                    entry
                        .raising(Kind::Certificate, severity, advice, Some("portolan mesh ca".into()))
                        .about("CA", "former"),
                ]
            }
            ExpiryKind::Other => return None,
            ExpiryKind::Robot => robots(self.model?, now),
            ExpiryKind::AccessKey => access_keys(self.model?, now),
            ExpiryKind::EnrolmentKey => self.enrolment_keys.iter().map(|key| enrolment_key(key, now)).collect(),
            ExpiryKind::Exception => exceptions(self.model?, now),
        })
    }

    fn admission(&self, kind: ExpiryKind, site: &SiteOverview) -> Option<Entry> {
        let (trust, now, name) = (self.trust?, self.now, site.site.as_str());
        let ends = Timestamp(if site.here { self.mesh.grant_ends } else { site.grant_ends });
        let effect = "an expired site serves what it has, but exchanges nothing with other sites";
        let entry =
            Entry { site: Some(name.into()), ..Entry::new(kind, format!("the admission of {name}"), ends, effect) };
        let overdue = rules::grant(ends, now).map(|finding| finding.severity);
        let node = site.authority.then(|| site.node.parse().ok()).flatten();
        let is_of_root = node.is_some_and(|node| has_grant_of_root(trust, &node));
        let is_above = |other, node| trust.lasting(&other).is_some_and(|grant| trust.is_above(&grant, &node));
        let has_no_issuer = node.is_some_and(|node| !trust.revokers().any(|other| is_above(other, node)));
        // A running authority that is overdue has lost those above it, whether or not they were removed.
        let is_stranded = site.authority && overdue.is_some() && !site.is_offline();
        if !has_no_issuer && !is_stranded {
            let advice = "it renews itself when it reaches a hub or an authority, also after the expiry. Restore its \
                          connection, or remove the site if it is gone for good";
            let command = if site.here { "portolan doctor".into() } else { format!("portolan mesh ping {name}") };
            return Some(entry.renewing(true).raising(Kind::Grant, overdue, advice, is_plain(name).then_some(command)));
        }
        // A site that still has the root key renews on the first day.
        let severity = overdue.or((rules::days_left(ends, now) < RENEW_DAYS - 1).then_some(Warning));
        let mut advice = "it does not renew itself: fetch the root key and its passphrase".to_owned();
        if !has_no_issuer {
            advice = "an authority above it renews it: restore their connection. If that one is lost, promote this one"
                .into();
        } else if site.is_offline() {
            advice += ". The site is offline: if it is gone for good, request `remove` instead";
        }
        let command = is_plain(name).then(|| root_request(is_of_root, name));
        Some(entry.renewing(!has_no_issuer || is_of_root && site.here && self.mesh.root_is_here).raising(
            Kind::RootKeyNeeded,
            severity,
            &advice,
            command,
        ))
    }

    /// The severity of the CA's problems. It is low if no site seems to use the CA.
    fn of_https(&self) -> ProblemSeverity {
        let has_name =
            |site: &SiteOverview| site.site.contains('.') || site.labels.keys().any(|it| it.starts_with("https"));
        let is_used =
            self.mesh.https.as_ref().is_some_and(|it| it.source == "mesh") || self.mesh.sites.iter().any(has_name);
        if is_used { Warning } else { Notice }
    }

    fn intermediate(&self, kind: ExpiryKind) -> Option<Entry> {
        let (own, name) = (self.model.and(self.intermediate).filter(|it| !it.is_root())?, &self.mesh.site);
        let ends = own.certified().until;
        let effect = "HTTPS stops then at the sites that have their certificates from it";
        let entry = Entry::new(kind, format!("the CA certificate of {name}"), ends, effect);
        let entry = Entry { site: Some(name.clone()), ..entry }.about("CA", "intermediate");
        let severity = if ends < self.now && self.of_https() == Warning { Error } else { self.of_https() };
        if self.escrow.is_none() {
            let has_first = |trust: &MeshTrust| {
                trust.revokers().filter_map(|it| trust.lasting(&it)).any(|it| trust.ids(&it).contains(1))
            };
            let (advice, command) = if self.trust.is_some_and(has_first) {
                (
                    "only the first site has the CA's key, and hands it over once it is upgraded. If that site is lost, remove it",
                    None,
                )
            } else {
                (
                    "it can't be renewed, because the CA's key was lost with the first site. Replace the CA",
                    Some(NEW_CA.into()),
                )
            };
            return Some(entry.raising(Kind::Certificate, Some(severity), advice, command));
        }
        let advice = "it comes with each renewal by the root key, of this authority or of one that it can reach";
        let me = self.mesh.sites.iter().find(|site| site.here).and_then(|site| site.node.parse().ok());
        let is_of_root = self.trust.zip(me).is_none_or(|(trust, me)| has_grant_of_root(trust, &me));
        let command = (is_of_root && is_plain(name)).then(|| root_request(true, name));
        Some(entry.renewing(!is_of_root || self.mesh.root_is_here).raising(
            Kind::Certificate,
            own.is_overdue(self.now).then_some(severity),
            advice,
            command,
        ))
    }
}

fn has_grant_of_root(trust: &MeshTrust, node: &NodeKey) -> bool {
    trust.lasting(node).is_some_and(|grant| trust.path(&grant).len() == 1)
}

fn root_request(is_renewal: bool, site: &str) -> String {
    format!("portolan mesh root request {} {site} --root-key FILE", if is_renewal { "renew" } else { "authority" })
}

fn robots(snapshot: &ModelSnapshot, now: Timestamp) -> Vec<Entry> {
    let robots = snapshot.robots().filter_map(|entry| {
        let robot = &entry.is.is;
        let ends = robot.expires.filter(|_| !robot.disabled)?;
        let project = entry.scope.and_then(|scope| Some(format!("{}+", snapshot.project_of(&scope)?.name)));
        let name = format!("{}{}{}", snapshot.robot_prefix(), project.unwrap_or_default(), entry.is.name);
        let (severity, advice) =
            (is_due(robot.created, ends, now).then_some(Warning), "extend it, which keeps its secret, or delete it");
        // A robot's lifetime counts from its creation.
        let command =
            format!("portolan robot edit {} --expires-in {}d", robot.id, rules::days_left(now, robot.created) + 90);
        let entry = Entry::new(ExpiryKind::Robot, format!("the robot {name}"), ends, "an expired robot can't log in");
        Some(
            entry
                .raising(Kind::CredentialExpiry, severity, advice, Some(command))
                .about(&name, format!("robot {}", robot.id)),
        )
    });
    robots.collect()
}

fn access_keys(snapshot: &ModelSnapshot, now: Timestamp) -> Vec<Entry> {
    let mut found = Vec::new();
    for user in snapshot.users().filter(|user| !user.is.disabled) {
        for (id, key) in snapshot.access_keys_of(user).filter(|(_, key)| key.access != KeyAccess::Session) {
            let what = format!("the access key {} of {}", key.name, user.name);
            let severity = is_due(key.created, key.expires, now).then_some(Notice);
            let advice = "it can't be extended. Its user creates a new one, and deletes this one";
            let entry = Entry::new(ExpiryKind::AccessKey, what, key.expires, "an expired key can't log in");
            let entry =
                entry.raising(Kind::CredentialExpiry, severity, advice, Some("portolan key create NAME".into()));
            found.push(entry.about(&format!("{}/{}", user.name, key.name), format!("key {} {}", id.user, id.number)));
        }
    }
    found
}

fn enrolment_key(key: &OpenToken, now: Timestamp) -> Entry {
    let (what, ends) = (format!("the enrolment key {}", key.name), Timestamp(key.expires));
    let severity = (ends.since(now) < WEEK / 2).then_some(Notice);
    let advice = "it can't be extended. If more machines are to join, create another";
    let entry =
        Entry::new(ExpiryKind::EnrolmentKey, what, ends, "machines that have only this key can't ask to join then");
    let entry = entry.raising(Kind::CredentialExpiry, severity, advice, Some("portolan mesh enrol NAME".into()));
    entry.about(&format!("enrolment key {}", key.name), format!("enrolment {}", ends.0))
}

fn exceptions(snapshot: &ModelSnapshot, now: Timestamp) -> Vec<Entry> {
    let mut found = Vec::new();
    for project in snapshot.projects() {
        let name = project.name.as_str();
        let mut add = |what: String, id: u32, created, ends, command| {
            let (what, severity) = (format!("{what} of {name}"), is_due(created, ends, now).then_some(Warning));
            let advice = "it does not renew itself. Replace the images, or extend it";
            let entry = Entry::new(
                ExpiryKind::Exception,
                what.clone(),
                ends,
                "pulls of the images that it allows are refused then",
            );
            found.push(
                entry
                    .raising(Kind::CredentialExpiry, severity, advice, command)
                    .about(&what, format!("exception {} {id}", project.settings.id)),
            );
        };
        for it in GateException::all(snapshot, Some(project.scope)) {
            let command = format!("portolan exception edit {} --project {name} --expires-in 30d", it.name);
            add(
                format!("the exception {}", it.name),
                it.id,
                it.created,
                it.until,
                is_plain(&it.name).then_some(command),
            );
        }
        if let Some(ends) = gates::allowlist_expiry(snapshot, project) {
            add("the CVE allowlist".into(), 0, Timestamp(0), ends, None);
        }
    }
    found
}

#[cfg(test)]
#[path = "expiry_tests.rs"]
mod tests;
