//! Selection of the site that runs a job that should happen once in the mesh. It needs no state and no messages.
//!
//! Every site ranks the candidates by a hash of the job's key and the site's key (rendezvous hashing), and takes the
//! first one that is present. Sites that agree on who is present agree on the executor.
//!
//! This is not a lock. During a partition each side that has a candidate runs the job. A run that falls due after the
//! executor went down, and before the others notice, is skipped. Such a job must be safe to run twice and must catch up
//! at its next run.

use std::collections::BTreeSet;

use protocol::identity::NodeKey;
use site::Site;
use site::roster::SiteRoster;

/// Whether `me`, the key of this site, is the executor of the job named `key`. Every candidate must have the job's schedule.
pub async fn is_executor(
    site: &Site,
    me: NodeKey,
    key: &str,
    is_candidate: impl Fn(&SiteRoster, &NodeKey) -> bool,
) -> bool {
    let mut present = BTreeSet::from([me]);
    if let Some(member) = site.member()
        && let Some(picture) = member.online().await
    {
        present.extend(picture.sites.iter().filter(|seen| seen.fresh || seen.link.is_some()).map(|seen| seen.key));
    }
    let roster = site.records().present();
    choose(key, roster.keys().iter().filter(|node| present.contains(node) && is_candidate(&roster, node))) == Some(me)
}

/// All versions in a mesh must choose alike, so the hash never changes.
fn choose<'a>(key: &str, present: impl IntoIterator<Item = &'a NodeKey>) -> Option<NodeKey> {
    let rank = |node: &NodeKey| blake3::derive_key("portolan job executor 1", format!("{node} {key}").as_bytes());
    present.into_iter().copied().max_by_key(rank)
}

#[cfg(test)]
mod tests {
    use protocol::identity::NodeSecret;

    use super::*;

    fn sites() -> Vec<NodeKey> {
        (0..5).map(|seed| NodeSecret::from_seed([seed; 32]).key()).collect()
    }

    #[test]
    fn jobs_are_spread_over_the_sites_and_the_choice_never_changes() {
        let sites = sites();
        let chosen = |job| sites.iter().position(|site| choose(&format!("job {job}"), &sites) == Some(*site));
        assert_eq!((0..24).map(|job| chosen(job).unwrap().to_string()).collect::<String>(), "441020242042222223323014");
    }

    #[test]
    fn each_side_of_any_partition_has_one_executor_and_the_usual_one_stays() {
        let sites = sites();
        let usual = choose("retention", &sites).unwrap();
        for split in 0..1 << sites.len() {
            let side: Vec<_> = (0..sites.len()).filter(|at| split >> at & 1 == 1).map(|at| sites[at]).collect();
            // Each site has the list in its own order.
            let chooses_itself =
                |at: &usize| choose("retention", side[*at..].iter().chain(&side[..*at])) == Some(side[*at]);
            let executors: Vec<_> = (0..side.len()).filter(chooses_itself).map(|at| side[at]).collect();
            assert_eq!(executors.len(), side.len().min(1));
            assert_eq!(executors.contains(&usual), side.contains(&usual));
        }
    }
}
