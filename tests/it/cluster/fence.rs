//! A paused leader that comes back, with the fence and without. The fence is in the database's functions, so the test
//! removes it there, and the nodes are the same in both cases.

use tests::engines::Cluster;
use tests::wait;

use super::RECOVERY;
use super::history::History;

const TAG: &str = "fenced";

/// A node's report of a broken log. An unfenced leader whose first write is not a push causes that, and may never lead again.
fn damage(site: &Cluster) -> Option<String> {
    let mut reports = ["the log in the database is damaged", "the database lacks acknowledged writes"].into_iter();
    reports.find(|report| site.nodes.iter().any(|node| node.log().contains(report))).map(str::to_owned)
}

#[test]
fn the_history_holds_with_the_fence_and_breaks_without_it() {
    let mut site = Cluster::start(2);
    let history = History::default();
    replace_paused_leader(&mut site, &history);
    history.check(&site);

    // The old leader now believes that it leads until one of its writes is refused.
    edit(&site, "portolan_renew", "holder = my_id and term = my_term", "true");
    replace_paused_leader(&mut site, &history);
    history.check(&site);
    assert_eq!(damage(&site), None);

    edit(&site, "portolan_append", "holder = my_id and term = my_term and entry = new_parent", "true");
    let insert = "insert into portolan_log";
    edit(&site, "portolan_append", insert, &format!("delete from portolan_log where seq >= new_seq; {insert}"));
    // The old leader may find out by a read before it writes.
    let violation = wait::until("a violation", RECOVERY, || {
        let old = replace_paused_leader(&mut site, &history);
        damage(&site).or_else(|| history.stale_pull()).or_else(|| history.loss_at(&site.nodes[old].web()))
    });
    println!("without the fence: {violation}");
}

/// Pushes at the leader, at its successor, and at the first again. Returns the first.
fn replace_paused_leader(site: &mut Cluster, history: &History) -> usize {
    let old = site.leader();
    history.insist(&site.nodes[old].admin(), TAG);
    site.nodes[old].pause();
    // As if the database's clock had jumped: the old leader's own clock gives it no warning.
    site.database.sql("update portolan_site set until = now()");
    let new = site.leader();
    history.insist(&site.nodes[new].admin(), TAG);
    site.nodes[old].resume();
    let is_settled = || history.push(&site.nodes[old].admin(), TAG).is_ok() || damage(site).is_some();
    wait::until("a push", RECOVERY, || is_settled().then_some(()));
    let _ = history.pull(&site.nodes[new].web(), TAG);
    old
}

fn edit(site: &Cluster, function: &str, old: &str, new: &str) {
    let source = site.database.sql(&format!("select pg_get_functiondef('{function}'::regproc)"));
    assert!(source.contains(old), "{source}");
    site.database.sql(&source.replace(old, new));
}
