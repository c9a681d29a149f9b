//! Two authorities change who has access while they can't reach each other.

use tests::mesh::outcomes::ended_access::{each_takes_a_project, join, office_and_shop};
use tests::node::Setup;

use crate::released::previous;

#[test]
#[ignore = "wants the binary of the version before in PORTOLAN_PREVIOUS: tests/long builds it"]
fn sites_of_the_previous_version_follow_a_merge() {
    let old = || Setup { program: Some(previous()), ..Setup::default() };
    let (mut hq, mut shop) = office_and_shop(old());
    let mut dc = join(&hq, "dc", &["--authority"], old());
    each_takes_a_project(&mut hq, &mut dc, &mut shop);
}
