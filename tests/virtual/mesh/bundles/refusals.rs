//! Rejected files and interrupted imports.

use std::io::{Read, Write};

use protocol::identity::{NodeKey, NodeSecret};
use serde_json::json;
use tests::mesh::tags;

use super::*;

fn secret_of(node: &TestNode) -> NodeSecret {
    let text = std::fs::read_to_string(node.data().join("identity/node.key")).unwrap();
    NodeSecret::from_seed(
        text.lines().find_map(|line| line.strip_prefix("seed ")).unwrap().parse::<NodeKey>().unwrap().0,
    )
}

type Files = Vec<(String, Vec<u8>)>;

/// A bundle whose statement and files were edited, and which was signed again if there is a key.
fn edited(bundle: &[u8], key: Option<&NodeSecret>, edit: impl FnOnce(&mut Value, &mut Files)) -> Vec<u8> {
    let mut files = Files::new();
    for mut entry in tar::Archive::new(bundle).entries().unwrap().map(Result::unwrap) {
        files.push((entry.path().unwrap().display().to_string(), Vec::new()));
        entry.read_to_end(&mut files.last_mut().unwrap().1).unwrap();
    }
    let mut statement = serde_json::from_slice(&files[2].1).unwrap();
    edit(&mut statement, &mut files);
    files[2].1 = statement.to_string().into_bytes();
    if let Some(key) = key {
        files[1].1 = key.sign(&blake3::derive_key("portolan bundle statement 1", &files[2].1)).0.to_vec();
    }
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, path, &content[..]).unwrap();
    }
    archive.into_inner().unwrap()
}

fn flipped(bundle: &[u8], near: &[u8]) -> Vec<u8> {
    let mut bytes = bundle.to_vec();
    bytes[bundle.windows(near.len()).rposition(|part| part == near).unwrap()] ^= 1;
    bytes
}

fn files_in(folder: &Path) -> usize {
    let count = |entry: std::fs::DirEntry| if entry.path().is_dir() { files_in(&entry.path()) } else { 1 };
    std::fs::read_dir(folder).unwrap().map(|entry| count(entry.unwrap())).sum()
}

#[virtual_fleet::test]
fn corrupted_truncated_forged_and_replayed_bundles_are_refused_and_change_nothing() {
    let (mut hq, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    let (mut shop, mut kiosk) = (joined(&hq, "shop", &[]), joined(&hq, "kiosk", &[]));
    cut(&mut [&mut hq, &mut shop, &mut kiosk]);
    let (folder, base) = (folder.path(), noise("base", 3_000_000));
    let image = layered(&hq, "library/app", "1", &base, "one");
    let read = |(file, _): (String, Value)| std::fs::read(file).unwrap();
    let good = read(export(&hq, folder, "good", &["--since", "shop", "--images", "library/app"]));
    let for_kiosk = read(export(&hq, folder, "kiosk", &["--since", "kiosk", "--images", "library/app"]));
    let external = TestNode::plain();
    push::image(&external.admin(), "library/app", "1", "outside");
    let foreign = read(export(&external, folder, "foreign", &["--images", "library/app"]));
    let (own, other) = (secret_of(&hq), secret_of(&external));

    let state = |node: &TestNode| {
        wait::until("no staged files", SOON, || (files_in(&node.data().join("uploads")) == 0).then_some(()));
        let status = said(node, &["mesh", "status"]);
        (status["fingerprint"].clone(), tags(node, "library/app"), files_in(&node.data().join("blobs")))
    };
    let file = folder.join("tried").display().to_string();
    let refuses = |node: &TestNode, bytes: &[u8], why: &str| {
        let before = state(node);
        std::fs::write(&file, bytes).unwrap();
        let words = node.cli(&["bundle", "import", &file]).expect_failure();
        assert!(words.contains(why) && words.contains("Nothing was imported"), "{why}: {words}");
        assert_eq!(state(node), before, "{why}");
    };
    let forge_a_record = |statement: &mut Value, files: &mut Files| {
        files[3].1 = flipped(&files[3].1, b"admin");
        statement["records"][0]["digest"] = digest_of(&files[3].1).into();
    };
    for (bytes, why) in [
        (flipped(&good, &base[2_000_000..2_000_064]), "does not match its digest"),
        (flipped(&good, b"admin"), "portolan/records/0 does not match"),
        (flipped(&good, b"blobs/sha256/"), "tar header"),
        (good[..good.len() / 2].to_vec(), "truncated"),
        (good[..good.len() - 1].to_vec(), "truncated"),
        ([&good[..], b"more"].concat(), "after its end"),
        (base.clone(), "not a bundle"),
        (edited(&good, None, |it, _| it["sequence"] = 7.into()), "signature is invalid"),
        (edited(&good, Some(&other), |_, _| ()), "signature is invalid"),
        (
            edited(&good, Some(&other), |it, _| it["exporter"]["key"] = other.key().to_string().into()),
            "no site of this mesh",
        ),
        (edited(&good, Some(&own), forge_a_record), "record's signature is invalid"),
        (edited(&good, Some(&own), |it, _| it["index"]["size"] = json!(1_u64 << 40)), "more than"),
        (edited(&good, Some(&own), |it, _| it["format"] = 99.into()), "upgrade this site"),
        (foreign, "another mesh"),
        (for_kiosk, "for the site \"kiosk\""),
    ] {
        refuses(&shop, &bytes, why);
    }
    shop.web().send("POST", "/api/v2.0/mesh/bundles/import", &[], &good[..4096]).expect(401);

    // A site's signature does not put bytes where no record names them.
    let (before, elsewhere) = (state(&shop).2, |it: &mut Value, _: &mut Files| {
        it["manifests"][0]["repositories"] = json!(["library/other"]);
    });
    std::fs::write(&file, edited(&good, Some(&own), elsewhere)).unwrap();
    assert!(import_partly(&shop, &file)["problems"].to_string().contains("no valid record"));
    assert_eq!(state(&shop).2, before);

    // A dry run changes nothing; an import that is killed is repeated; a replay is refused.
    std::fs::write(&file, &good).unwrap();
    assert_eq!(said(&shop, &["bundle", "show", &file])["receiver"], "shop");
    assert_eq!(said(&shop, &["bundle", "import", &file, "--dry-run"])["new"]["blobs"], 3);
    assert_eq!(state(&shop).2, before);
    let mut socket = std::os::unix::net::UnixStream::connect(shop.data().join("portolan.sock")).unwrap();
    write!(
        socket,
        "POST /api/v2.0/mesh/bundles/import HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n",
        good.len()
    )
    .unwrap();
    socket.write_all(&good[..good.len() - 2000]).unwrap();
    wait::until("staged files", SOON, || (files_in(&shop.data().join("uploads")) > 2).then_some(()));
    shop.kill9();
    shop.restart();
    assert_eq!(state(&shop).2, before);
    said(&shop, &["bundle", "import", &file]);
    serves(&shop, "library/app", "1", &image);
    refuses(&shop, &good, "already imported");

    // A revoked site's exports are rejected wherever the revocation is known, and it gets nothing.
    let stolen = read(export(&kiosk, folder, "stolen", &["--since", &name_of(&hq)]));
    said(&hq, &["mesh", "revoke", "kiosk", "--yes"]);
    refuses(&hq, &stolen, "revoked");
    assert!(hq.cli(&["bundle", "export", &file, "--since", "kiosk", "--yes"]).expect_failure().contains("revoked"));
    wait::until("the audit entries", SOON, || {
        let log = hq.admin().get("/api/v2.0/auditlog-exts?page_size=100").text();
        (log.contains("bundle 1 from") && log.contains("\"resource\":\"bundle\"")).then_some(())
    });
}
