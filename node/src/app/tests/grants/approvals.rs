//! Machines that are approved in advance, through the real admission.

use api_types::membership::MachineApproval;
use site::{NewEnrolmentKey, VerdictSigner};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_machines_gets_an_approval_and_its_revocation_closes_the_others() {
    let first = Running::start(&Calendar::new(), None).await;
    let (site, good_for) = (&first.node.handles.site, Duration::from_secs(3600));
    let (labels, projects, addresses) = Default::default();
    let key = NewEnrolmentKey { name: "shops".into(), labels, projects, may_delete: false, good_for, addresses };
    let token = site.enrol(key).await.unwrap().to_string();
    let machines = [("SN 1", "shop-1"), ("SN 2", "shop-2")].map(|(machine, site)| MachineApproval {
        machine: machine.into(),
        site: site.into(),
        ..Default::default()
    });
    site.approve_all("shops", &machines, good_for).await.unwrap();
    // The machines' clocks are past the token's expiry.
    let ahead = Calendar::new();
    ahead.turn(3);
    let join = async |serial: &str| {
        let (dir, mut config) = place();
        std::fs::write(dir.path("serial"), serial).unwrap();
        config.mesh.machine_file = Some(dir.path("serial"));
        Box::pin(sites::take_up_empty(&config, &env(&ahead), &token, sites::Retry::Never, &mut |_| {})).await.ok()
    };
    let (one, other) = tokio::join!(join("SN 1\n"), join("sn 1\0"));
    assert_eq!(one.xor(other).as_deref(), Some("shop-1"));
    let pending = site.pending().unwrap();
    assert!(pending.machines.iter().map(|it| it.taken_by.as_deref()).eq([Some("shop-1")]), "{pending:?}");

    let preview = site.revocation_preview("shop-1", None, VerdictSigner::ThisSite).await.unwrap();
    assert!(preview.warnings.concat().contains("approvals of shop-2 are closed"), "{preview:?}");
    site.end("shop-1", SiteEndReason::Compromised { since: None }, None, act(&first.env)).await.unwrap();
    assert_eq!(join("SN 2").await, None);
    assert_eq!(site.approve_all("shops", &machines, good_for).await.unwrap().skipped, ["shop-1"]);
    assert_eq!(join("SN 2").await.as_deref(), Some("shop-2"));
    first.stop().await;
}
