//! Tests of the deployments in `deploy/`, following their instructions.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use serde_json::Value;
use tests::net::Space;
use tests::{node, wait};

/// The three sites, in a network of their own; they end with it.
struct Three {
    space: Space,
    data: tempfile::TempDir,
}

impl Three {
    fn run(&self, program: &Path, arguments: &[&str]) -> Output {
        let mut command = Command::new(program);
        command.args(arguments).env("THREE_SITES", self.data.path()).env("PORTOLAN", node::binary());
        self.space.inside(|| command.output().unwrap())
    }

    fn script(&self, name: &str) -> Output {
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/three-sites");
        self.run(&scripts.join(name), &[])
    }

    fn sites(&self) -> Vec<Value> {
        let data = self.data.path().join("1");
        let shown = self.run(&node::binary(), &["mesh", "sites", "--output", "json", "--data", data.to_str().unwrap()]);
        serde_json::from_slice(&shown.stdout).unwrap_or_default()
    }
}

impl Drop for Three {
    fn drop(&mut self) {
        self.script("down");
    }
}

#[test]
fn three_sites_start_with_one_command_and_end_with_another() {
    let three = Three { space: Space::new().unwrap(), data: tempfile::tempdir().unwrap() };
    for _ in 0..2 {
        let up = three.script("up");
        assert!(up.status.success(), "{up:?}");
        wait::until("three sites", Duration::from_secs(120), || {
            let fresh = three.sites().iter().filter(|site| site["fresh"] == true).count();
            (fresh == 3).then_some(())
        });
        let down = three.script("down");
        assert_eq!(String::from_utf8_lossy(&down.stdout).matches("has ended").count(), 3, "{down:?}");
    }
}
