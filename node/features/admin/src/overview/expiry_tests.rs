//! The list of expiries is complete, and its commands fit the state of the mesh.

use std::collections::BTreeSet;
use std::path::Path;

use protocol::identity::NodeSecret;
use protocol::ledger::{Identity, Ledger};
use protocol::record::Incarnation;
use protocol::trust::Grant;

use super::*;

const fn day(number: u64) -> Timestamp {
    Timestamp(1_800_000_000_000 + number * 86_400_000)
}

#[test]
fn an_expiry_is_reported_shortly_before_and_after() {
    for (lifetime, reported) in [(365, 352..372), (30, 21..37), (1, 0..0)] {
        assert!((0..400).filter(|now| is_due(day(0), day(lifetime), day(*now))).eq(reported), "{lifetime}");
    }
}

/// The fields that hold the dates of a kind.
const fn fields(kind: ExpiryKind) -> &'static [&'static str] {
    match kind {
        ExpiryKind::Admission | ExpiryKind::OtherAdmission => &["Grant.not_after", "Renewal.not_after"],
        ExpiryKind::HttpsCertificate | ExpiryKind::Intermediate => &["Certified.until"],
        ExpiryKind::MeshCa => &["SealedCa.until"],
        ExpiryKind::FormerCa => &["SealedCa.former_until"],
        ExpiryKind::Other => &[],
        ExpiryKind::Robot => &["Robot.expires"],
        ExpiryKind::AccessKey => &["AccessKey.expires"],
        ExpiryKind::EnrolmentKey => &["Key.expires"],
        ExpiryKind::Exception => &["GateException.until", "KeptAllowlist.expires_at"],
    }
}

/// An invitation is for one machine, which reports its expiry.
const UNLISTED: [&str; 2] = ["Invitation.expires", "InvitationToken.expires"];

fn find_dates(path: &Path, found: &mut BTreeSet<String>) {
    path.read_dir().into_iter().flatten().for_each(|entry| find_dates(&entry.unwrap().path(), found));
    let (text, mut owner) = (std::fs::read_to_string(path).unwrap_or_default(), "");
    for line in text.lines() {
        owner = line.strip_prefix("pub struct ").map_or(owner, |rest| rest.trim_end_matches([' ', '{']));
        if let Some((name, kind)) = line.strip_prefix("    pub ").and_then(|field| field.split_once(": "))
            && !name.contains(' ')
            && ["expir", "until", "not_after"].iter().any(|word| name.contains(word))
            && ["Timestamp", "64"].iter().any(|word| kind.contains(word))
        {
            found.insert(format!("{owner}.{name}"));
        }
    }
}

#[test]
fn every_stored_end_date_belongs_to_a_kind_of_the_list() {
    let (root, mut found) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.."), BTreeSet::new());
    for folder in ["protocol/src/record", "protocol/src/trust", "node/core"] {
        find_dates(&root.join(folder), &mut found);
    }
    let known = ExpiryKind::ALL.iter().flat_map(|kind| fields(*kind)).chain(&UNLISTED);
    assert_eq!(found, known.map(ToString::to_string).collect(), "add an ExpiryKind for a new date");
}

#[test]
fn the_warning_of_an_authority_whose_issuer_is_lost_asks_for_its_promotion() {
    let [root, hq, hub] = [1, 2, 3].map(|seed| NodeSecret::from_seed([seed; 32]));
    let grant = |site: &NodeSecret| Grant::of_first_site(site.key(), "site".into(), day(0));
    let first = grant(&hq).by_root(&root, Incarnation(1), day(0), Vec::new()).unwrap();
    let identity = Identity { secret: hq.clone(), root: root.key(), grant: first.record.id() };
    let mut ledger = Ledger::open(identity, [], Incarnation(2));
    ledger.take(first.record, first.value, day(0));
    ledger.grant(&grant(&hub), "admin", day(0)).unwrap();
    let site = |(name, secret): (&str, &NodeSecret)| SiteOverview {
        site: name.into(),
        node: secret.key().to_string(),
        here: name == "hub",
        standing: "in".into(),
        authority: name != "shop",
        grant_ends: day(180).0,
        ..SiteOverview::default()
    };
    let sites = [("hub", &hub), ("hq", &hq), ("shop", &root)].map(site).into();
    let mesh = &MeshOverview { sites, grant_ends: day(180).0, ..MeshOverview::default() };
    let all = [root_request(false, "hub"), root_request(true, "hq"), "portolan mesh ping shop".into()];
    for (today, severity, commands) in
        [(120, Warning, &all[..0]), (125, Warning, &all[1..2]), (135, Warning, &all), (181, Error, &all)]
    {
        let (trust, now) = (Some(ledger.trust()), day(today));
        let facts =
            ExpiryFacts { mesh, trust, model: None, intermediate: None, escrow: None, enrolment_keys: &[], now };
        let problems = Vec::from_iter(facts.list().iter().filter_map(|it| Some(it.problem(now)?.identified(&[0; 32]))));
        assert!(problems.iter().all(|it| it.severity == severity), "day {today}");
        assert_eq!(Vec::from_iter(problems.into_iter().filter_map(|it| it.command)), commands, "day {today}");
    }
}
