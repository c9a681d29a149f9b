//! The rules of the overview, on facts that real nodes would take long to produce.

use api_types::jobs::{JobInfo, JobState, JobTrigger};
use api_types::node::NodeStatus;
use api_types::overview::ProblemSeverity::{Error, Notice, Warning};
use api_types::overview::{LinkPath, MeshLink, MeshProblem, MeshProblems, MissingState, ProblemKind as Kind};
use api_types::sites::{MeshOverview, RecordLimitWarning, SiteAbsence, SiteHearsay, SiteOverview, SiteReport};
use client::{Allowance, UpstreamError, UpstreamHealth};
use protocol::Timestamp;

use super::problem::{self, MAX_OF_KIND, Problem};
use super::report::ProblemReport;
use super::sites::SiteFacts;
use super::{leaves, missing, sites, work};
use crate::testing::healthy;

const NOW: Timestamp = Timestamp(1_800_000_000_000);

fn ago(seconds: u64) -> Timestamp {
    Timestamp(NOW.0 - seconds * 1000)
}

fn ranked(problems: Vec<Problem>) -> MeshProblems {
    problem::ranked(problems.into_iter().map(|problem| problem.identified(&[1; 32])).collect())
}

fn running(name: &str) -> SiteOverview {
    SiteOverview {
        site: name.into(),
        node: name.into(),
        here: name == "hub",
        standing: "in".into(),
        authority: true,
        grant_ends: u64::MAX,
        fresh: true,
        last_seen: Some(0),
        status: Some(SiteReport { disk_used: 1, disk_total: 100, ..SiteReport::default() }),
        ..SiteOverview::default()
    }
}

fn lost(name: &str, shut_down: bool) -> SiteOverview {
    let absence =
        Some(SiteAbsence { since: Some(ago(90)), shut_down, unreported: false, cause: Some("The link broke.".into()) });
    SiteOverview { fresh: false, last_seen: Some(200), last_contact: Some(ago(90)), absence, ..running(name) }
}

fn reporting(change: impl FnOnce(&mut SiteReport)) -> SiteOverview {
    let mut site = running("shop");
    change(site.status.as_mut().unwrap());
    site
}

fn found(alone: Option<u64>, others: impl IntoIterator<Item = SiteOverview>, links: &[MeshLink]) -> MeshProblems {
    let sites = [running("hub")].into_iter().chain(others).collect();
    let (site, grant_ends) = ("hub".into(), u64::MAX);
    let mesh =
        MeshOverview { site, grant_ends, takes_part: true, agreed: Some(1), alone, sites, ..MeshOverview::default() };
    ranked(sites::problems(&SiteFacts {
        mesh: &mesh,
        status: &healthy(),
        links,
        closed: &[],
        reports: &Default::default(),
        now: NOW,
    }))
}

fn of(site: SiteOverview) -> Vec<MeshProblem> {
    found(None, [site], &[]).problems
}

fn kinds(problems: &[MeshProblem]) -> Vec<Kind> {
    problems.iter().map(|problem| problem.kind).collect()
}

#[test]
fn a_site_that_is_cut_off_says_so_once() {
    let shops = || (0..400).map(|number| lost(&format!("shop-{number}"), false));
    let cut_off = found(Some(80), shops(), &[]).problems;
    assert_eq!(kinds(&cut_off), [Kind::CutOff]);
    assert_eq!((cut_off[0].severity, cut_off[0].since), (Error, Some(ago(80))));
    assert_eq!(found(Some(3), shops(), &[]).groups[0].count, 400);
    // Sites that announced their shutdown do not indicate a fault here, and neither does a single lost one.
    let three = found(Some(80), [lost("a", true), lost("b", true), lost("c", false)], &[]).problems;
    assert_eq!(kinds(&three), [Kind::SiteAway; 3]);
    assert!(three[2].cause.as_ref().unwrap().contains("the fault may be here"), "{three:?}");
}

#[test]
fn many_absent_sites_are_summed_up_and_hide_no_other_problem() {
    let labels = || [("region".to_owned(), "north".to_owned())].into();
    let shops = (0..400).map(|number| SiteOverview { labels: labels(), ..lost(&format!("shop-{number}"), false) });
    let MeshProblems { problems, more, groups, .. } =
        found(None, shops.chain([reporting(|it| it.clock_ahead = 60)]), &[]);
    assert_eq!((problems.len(), more), (MAX_OF_KIND + 1, 400 - MAX_OF_KIND as u64));
    assert_eq!((groups.len(), groups[0].count, groups[0].sites.len()), (2, 400, 400));
    assert!(problems[0].cause.as_ref().unwrap().contains("region=north"));
    assert_eq!((problems[1].since, problems[MAX_OF_KIND].kind), (Some(ago(90)), Kind::Clock));
}

#[test]
fn a_full_hub_is_a_problem_at_both_ends() {
    for (refused, hubs, expected) in [
        (0, vec![], vec![]),
        (2, vec![], vec!["here is full, and has refused 2 sites."]),
        (0, vec!["north".to_owned()], vec!["here has found no hub with room: it was refused by north."]),
    ] {
        let found = ranked(leaves::problems("here", refused, &hubs).collect()).problems;
        assert_eq!(found.iter().map(|problem| problem.summary.as_str()).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn two_members_of_one_name_are_a_problem_and_a_removed_one_is_not() {
    for (standing, expected) in [("in", 1), ("ended", 0)] {
        let twin = SiteOverview { node: "other key".into(), standing: standing.into(), ..running("shop") };
        let problems = found(None, [running("shop"), twin], &[]).problems;
        assert_eq!(problems.iter().filter(|it| it.summary == "2 sites are called shop.").count(), expected);
    }
}

#[test]
fn a_lagging_site_has_its_causes() {
    let lagging = |site: SiteOverview, links: &[MeshLink]| {
        let problems = found(None, [site], links).problems;
        problems.into_iter().find(|problem| problem.kind == Kind::SiteLagging)
    };
    let behind = |error: &str, ahead| {
        reporting(|it| (it.lag, it.age, it.last_error, it.clock_ahead) = (700, 20, error.into(), ahead))
    };
    let plain = lagging(behind("", 0), &[]).unwrap();
    assert_eq!((plain.since, plain.cause, plain.site.as_deref()), (Some(ago(720)), None, Some("shop")));
    let link = |loss, round_trip, age| MeshLink {
        from: "hub".into(),
        to: "shop".into(),
        path: LinkPath::Quic,
        round_trip_micros: Some(round_trip),
        loss: Some(loss),
        sent_per_second: 0,
        received_per_second: 0,
        since: Some(ago(age)),
        measured: NOW,
    };
    let limit =
        RecordLimitWarning { state: "full".into(), problem: "has reached its limit".into(), fix: "raise it".into() };
    let sound = || link(0.0, 900, 900);
    for (site, link, cause) in [
        (behind("read-only: sync failed", 0), sound(), "Its store is read-only and can't keep changes: sync failed."),
        (behind("refuses uploads: 99% used", 0), sound(), "Its disk is full: 99% used."),
        (behind("", 7200), sound(), "Its clock is 2 h ahead, so other sites decline its changes."),
        (SiteOverview { record_limit: Some(limit), ..behind("", 0) }, sound(), "It has reached its limit."),
        (behind("", 0), link(0.3, 900, 900), "The link between hub and shop loses 30 % of its packets."),
        (
            behind("", 0),
            link(0.0, 2_500_000, 900),
            "The link between hub and shop is slow: a round trip takes 2500 ms.",
        ),
    ] {
        assert_eq!(lagging(site, &[link]).unwrap().cause.unwrap(), cause);
    }
    assert_eq!(lagging(reporting(|it| it.lag = 100), &[]), None);
    assert_eq!(lagging(SiteOverview { metered: true, ..behind("", 0) }, &[]), None, "usual for a metered site");
}

#[test]
fn what_a_site_reports_becomes_one_problem_of_the_right_kind() {
    assert_eq!(of(running("shop")), []);
    for (site, kind, severity) in [
        (reporting(|it| it.last_error = "read-only: sync failed".into()), Kind::ReadOnly, Error),
        (reporting(|it| it.last_error = "refuses uploads: no room".into()), Kind::Disk, Error),
        (reporting(|it| it.last_error = "is running out of its monthly allowance".into()), Kind::Allowance, Warning),
        (reporting(|it| it.last_error = "has used up its monthly allowance".into()), Kind::Allowance, Error),
        (reporting(|it| it.disk_used = 92), Kind::Disk, Warning),
        (reporting(|it| it.last_error = "the last scrub failed".into()), Kind::Ailment, Warning),
        (reporting(|it| it.clock_ahead = u64::MAX), Kind::Clock, Error),
        (SiteOverview { blamed: Some((2, "a forged record".into())), ..running("shop") }, Kind::Blamed, Warning),
    ] {
        let found: Vec<_> =
            of(site).into_iter().map(|problem| (problem.kind, problem.severity, problem.site)).collect();
        assert_eq!(found, [(kind, severity, Some("shop".into()))]);
    }
    let failing = of(reporting(|it| it.last_error = "replication lags: failing".into()));
    assert_eq!(failing[0].summary, "shop can't fetch the images of a policy: its downloads fail.");
    let lapsed = SiteOverview { standing: "lapsed".into(), grant_ends: ago(5).0, fresh: false, ..running("shop") };
    assert_eq!(kinds(&of(lapsed.clone())), [Kind::Authorities]);
    assert_eq!(kinds(&found(Some(3), [lapsed], &[]).problems), [Kind::SiteAway]);
}

#[test]
fn a_site_of_another_region_is_not_away_while_others_see_it() {
    let far = |hearsay| SiteOverview { fresh: false, status: None, hearsay: Some(hearsay), ..running("far") };
    assert_eq!(of(far(SiteHearsay::default())), []);
    let absence = Some(SiteAbsence { unreported: true, ..SiteAbsence::default() });
    let unheard = |name| SiteOverview { last_seen: None, absence: absence.clone(), ..lost(name, false) };
    let unheard = found(None, ["a", "b"].map(unheard), &[]).problems;
    assert_eq!(
        (unheard.len(), unheard[0].severity, &*unheard[0].summary),
        (1, Notice, "The state of 2 sites is unknown.")
    );
    let ill = of(far(SiteHearsay { ailing: true, disk_nearly_full: false, lagging: true }));
    assert_eq!((kinds(&ill), ill[0].since), (vec![Kind::SiteLagging, Kind::Ailment], None));
}

#[test]
fn a_name_that_a_shell_would_interpret_gets_no_command() {
    assert_eq!(of(lost("shop-2", true))[0].command.as_deref(), Some("portolan mesh ping shop-2"));
    for name in ["a; b", "$(a)", "--help"] {
        assert_eq!(of(lost(name, true))[0].command, None);
    }
}

#[test]
fn only_the_last_job_of_a_kind_counts() {
    let job = |kind: &str, state, trigger, age| JobInfo {
        id: format!("{kind}-1"),
        kind: kind.into(),
        state,
        trigger,
        ended: Some(ago(age).0),
        ..JobInfo::default()
    };
    let jobs = [
        job("snapshot", JobState::Running, JobTrigger::Schedule, 0),
        job("snapshot", JobState::Failed, JobTrigger::Schedule, 200_000),
        job("gc", JobState::Succeeded, JobTrigger::Schedule, 1),
        job("gc", JobState::Failed, JobTrigger::Schedule, 2),
        job("prefetch", JobState::Failed, JobTrigger::Manual, 5),
        job("import", JobState::Failed, JobTrigger::Manual, 200_000),
    ];
    let status = NodeStatus { gc: None, ..healthy() };
    let found = ranked(work::failed_jobs(&jobs, &status, NOW)).problems;
    let found: Vec<_> = found.iter().map(|problem| (problem.subject.as_deref().unwrap(), problem.severity)).collect();
    assert_eq!(found, [("snapshot-1", Warning), ("prefetch-1", Notice)]);
}

#[test]
fn every_id_can_be_read_back_and_hides_its_subject() {
    for &kind in Kind::ALL {
        let plain = Problem::new(kind, Warning, "", "");
        for one in
            [plain.clone(), plain.clone().at("shop-1"), plain.clone().about("secret"), plain.at("a").about("secret")]
        {
            let (one, elsewhere) = (one.clone().identified(&[1; 32]), one.identified(&[2; 32]));
            assert_eq!(problem::parse_id(&one.id), Some((kind, one.site.as_deref())));
            assert!(!one.id.contains("secret"));
            assert_eq!(
                one.id == elsewhere.id,
                one.subject.is_none() || [Kind::Copies, Kind::CredentialExpiry, Kind::Ailment].contains(&kind)
            );
        }
    }
}

#[test]
fn databases_and_backlogs_become_problems_with_age() {
    let is_old = |days: u64| work::scanner_database("hub", ago(days * 86_400), NOW).is_some();
    let is_late =
        |age| work::webhook(&webhooks::WebhookBacklog { since: ago(age), ..Default::default() }, NOW).is_some();
    assert_eq!([is_old(6), is_old(8), is_late(800), is_late(1000)], [false, true, false, true]);
}

#[test]
fn an_upstream_is_unhealthy_or_limited() {
    let host = || "registry.test".into();
    for (remaining, error, kind) in [
        (50, None, None),
        (
            50,
            Some(UpstreamError::LayersBlocked { host: host(), cause: "status 403".into() }),
            Some(Kind::UpstreamUnhealthy),
        ),
        (3, None, Some(Kind::UpstreamLimited)),
        (50, Some(UpstreamError::Limited { host: host(), after: None }), Some(Kind::UpstreamLimited)),
        (50, Some(UpstreamError::Failing { host: host(), status: 503 }), Some(Kind::UpstreamUnhealthy)),
    ] {
        let allowance = Some(Allowance { limit: 100, remaining, window: None });
        let health = UpstreamHealth { failure: error.clone(), allowance, ..UpstreamHealth::default() };
        let is_failing = matches!(error, Some(UpstreamError::Failing { .. }));
        for (is_bridged, kind) in [(false, kind), (true, kind.filter(|_| !is_failing))] {
            let found = ranked(Vec::from_iter(work::upstream("hub", &health, is_bridged)));
            assert_eq!(found.problems.first().map(|problem| problem.kind), kind, "{error:?}");
        }
    }
}

#[test]
fn a_push_counts_as_not_received_only_if_the_site_was_gone_by_then() {
    let state = |pushed, site: &SiteOverview| missing::without_answer(ago(pushed), site, NOW).0;
    let witnessed = lost("shop", true);
    assert_eq!([80, 100].map(|pushed| state(pushed, &witnessed)), [MissingState::NotReceived, MissingState::Unknown]);
    let seen = SiteOverview { last_seen: Some(9000), absence: Some(SiteAbsence::default()), ..witnessed };
    assert_eq!([80, 8900].map(|pushed| state(pushed, &seen)), [MissingState::NotReceived, MissingState::Unknown]);
    assert_eq!(state(1, &running("shop")), MissingState::Unknown);
}

fn private_problem(kind: Kind) -> MeshProblem {
    Problem::new(kind, Warning, "secret", "secret").about("secret").since(ago(60)).identified(&[1; 32])
}

#[test]
fn every_local_kind_reaches_an_authority_beside_the_ailment() {
    for kind in Kind::ALL.iter().filter(|kind| kind.is_local()) {
        let mut report = ProblemReport::default();
        report.sample(vec![private_problem(*kind); 2], None, NOW);
        for (ailment, expected) in [
            ("", &[Kind::Ailment][..]),
            ("has used up its monthly allowance", &[Kind::Allowance, Kind::Ailment]),
            ("read-only: sync failed", &[Kind::ReadOnly, Kind::Ailment]),
        ] {
            let text = report.text(ailment.into());
            let found = of(reporting(|it| it.last_error.clone_from(&text)));
            assert!(kinds(&found) == expected && !text.contains("secret"), "{text}: {found:?}");
            let command = format!("portolan problem show {} --site shop", kind.name());
            assert_eq!(found.last().unwrap().command, Some(command));
        }
    }
    let newer = of(reporting(|it| it.last_error = "open problems: $(new), newer".into()));
    assert_eq!((newer.len(), newer[0].command.as_deref()), (1, Some("portolan problem list --site shop")));
}

#[test]
fn problem_report_lists_only_open_and_lasting_warnings() {
    let backup = || private_problem(Kind::Backup);
    for (problem, is_listed) in [
        (backup(), [true, true]),
        (MeshProblem { since: None, ..backup() }, [false, true]),
        (MeshProblem { severity: Notice, ..backup() }, [false, false]),
        (MeshProblem { acknowledged: Some(Default::default()), ..backup() }, [false, false]),
        (private_problem(Kind::Worker), [false, false]),
        (private_problem(Kind::Disk), [false, false]),
    ] {
        let mut report = ProblemReport::default();
        for is_listed in is_listed {
            report.sample(vec![problem.clone()], Some(Kind::Worker), NOW);
            assert_eq!(report.text(String::new()), if is_listed { "open problems: backup" } else { "" }, "{problem:?}");
        }
    }
}

#[test]
fn problem_report_fits_into_a_status_with_errors_first() {
    let (mut report, all) = (ProblemReport::default(), Kind::ALL.iter().copied().map(private_problem));
    report.sample(all.chain([MeshProblem { severity: Error, ..private_problem(Kind::Worker) }]).collect(), None, NOW);
    assert!(report.text(String::new()).starts_with("open problems: worker, "));
    assert!((0..60).all(|length| report.text("€".repeat(length)).len() <= protocol::presence::MAX_ERROR));
}

#[test]
fn a_report_replaces_an_older_status_and_hearsay_that_is_no_worse() {
    // Whether hearsay tells of an error; without hearsay, there is a healthy status that is a minute old.
    for (hearsay, changed_ago, last_error, disk_used, expected) in [
        (Some(false), None, "", 1, None),
        (Some(false), None, "", 95, Some("95 % full")),
        (Some(true), None, "open problems: backup", 1, Some("The target is full")),
        (Some(true), None, "", 1, Some("Other sites report")),
        (Some(true), Some(5), "", 1, None),
        (None, Some(5), "", 95, Some("95 % full")),
        (None, Some(90), "", 95, None),
    ] {
        let hearsay = hearsay.map(|ailing| SiteHearsay { ailing, ..SiteHearsay::default() });
        let shop = SiteOverview { hearsay, ..reporting(|it| it.age = 60) };
        let problems = [("backup@shop".to_owned(), "The target is full.".to_owned())].into();
        let health =
            site_state::NodeHealth { disk_used, disk_total: 100, last_error: last_error.into(), problems, changed_ago };
        let reports = &[(shop.node.clone(), Some(health))].into();
        let sites = vec![SiteOverview { site: "hub".into(), node: "hub".into(), ..reporting(|_| {}) }, shop];
        let mesh = MeshOverview { takes_part: true, sites, ..MeshOverview::default() };
        let facts = SiteFacts { mesh: &mesh, status: &healthy(), links: &[], closed: &[], reports, now: NOW };
        let mut found = ranked(sites::problems(&facts)).problems;
        found.retain(|it| it.site.as_deref() == Some("shop"));
        assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
        assert!(expected.is_none_or(|text| format!("{found:?}").contains(text)), "{found:?}");
    }
}
