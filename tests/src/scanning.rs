//! Real Trivy for a node, and the images and vulnerability databases that `tests/scanning/push` describes.

use std::path::Path;

use crate::node::{ADMIN, PASSWORD, Setup, TestNode};
use crate::{process, tools};

/// The reference under which [`with_database`] pushes the database.
pub const DATABASE: &str = "library/trivy-db:2";

/// A setup whose node scans with this program, or not at all with `off`.
pub fn with_scanner(mut setup: Setup, program: &Path) -> Setup {
    setup.environment.push(("PORTOLAN__SCAN__TRIVY".into(), program.display().to_string()));
    setup
}

/// A setup whose node scans with the Trivy of `tests/setup`.
pub fn with_trivy(setup: Setup) -> Setup {
    with_scanner(setup, &tools::require("trivy"))
}

/// Pushes `vulnerable`, `clean`, `debian`, `testing`, `java`, `large`, `database` or `second-database` as
/// `REPOSITORY:TAG`, and returns its digest. The name is part of an image's content.
pub fn push(node: &TestNode, what: &str, name: &str) -> String {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scanning/push");
    let arguments = [&node.registry().address(), what, name, name].map(str::to_owned);
    let mut environment = vec![("LOGIN".to_owned(), format!("{ADMIN}:{PASSWORD}"))];
    environment.extend(node.registry().root.map(|root| ("CURL_CA_BUNDLE".to_owned(), root.display().to_string())));
    let pushed =
        crate::net::within(node.registry().space.as_ref(), || process::run(&script, &arguments, &environment, None));
    pushed.expect_success().stdout().trim().to_owned()
}

/// Pushes the first database, and makes it the mesh's.
pub fn with_database(node: &TestNode) {
    push(node, "database", DATABASE);
    node.cli(&["settings", "set", &format!("scanner_database={DATABASE}")]).expect_success();
}
