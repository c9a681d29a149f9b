//! Certificate files are replaced in the ways that renewal tools do it.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::UNIX_EPOCH;

use tests::node::Setup;
use tests::tls::Authority;

use super::*;

const FILES: [&str; 2] = ["tls.crt", "tls.key"];

/// Writes certificate and key, always with the same length and time of modification.
fn write(folder: &Path, from: &Authority) {
    fs::create_dir_all(folder).unwrap();
    for (name, source) in FILES.into_iter().zip([from.certificate(), from.key()]) {
        let mut file = fs::File::create(folder.join(name)).unwrap();
        file.write_all(format!("{:\n<2048}", fs::read_to_string(source).unwrap()).as_bytes()).unwrap();
        file.set_modified(UNIX_EPOCH).unwrap();
    }
}

fn link(folder: &Path, name: &str, target: &str) {
    symlink(target, folder.join("next")).unwrap();
    fs::rename(folder.join("next"), folder.join(name)).unwrap();
}

/// certbot points one link for each file into its archive.
fn as_certbot(folder: &Path, from: &Authority) {
    write(&folder.join("archive"), from);
    link(folder, "..data", "archive");
    for name in FILES {
        link(folder, name, &format!("..data/{name}"));
    }
}

/// The kubelet leaves those links alone, and switches the link to the directory.
fn as_kubelet(folder: &Path, from: &Authority) {
    write(&folder.join("..2"), from);
    link(folder, "..data", "..2");
}

#[test]
fn replaced_files_are_taken_up_during_a_push_and_a_broken_pair_is_not() {
    let (temporary, mut authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let folder = temporary.path();
    write(folder, &authority);
    let [cert, key] = FILES.map(|name| folder.join(name));
    let config = format!("[http.tls]\ncert = {cert:?}\nkey = {key:?}\n");
    let node = TestNode::with(Setup { config, trust: Some(authority.root()), ..Setup::default() });

    fs::copy(Authority::new().key(), &key).unwrap();
    wait::until("the failure", SOON, || matches!(metrics(&node.web(), "files"), [1..=u64::MAX, 1]).then_some(()));
    reports(&node, "can't be used together", "http.tls.key");

    for replace in [write, write, as_certbot, as_kubelet] {
        Connection::to(&node, "localhost", &authority.root()).push_across(|| {
            authority = Authority::new();
            replace(folder, &authority);
            Connection::to(&node, "localhost", &authority.root());
        });
    }
    assert!(node.cli(&["status"]).expect_success().stdout().contains("certificate (files) valid until"));
}
