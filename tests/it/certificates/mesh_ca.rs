//! A certificate of the mesh's own CA is replaced under an open connection.

use tests::mesh::{invite, setup};

use super::*;

#[test]
fn a_site_gets_a_new_certificate_under_an_open_connection() {
    let (first, folder) = (TestNode::with(setup(None)), tempfile::tempdir().unwrap());
    let root = folder.path().join("ca.crt");
    std::fs::write(&root, first.cli(&["mesh", "ca"]).expect_success().stdout()).unwrap();
    let mut joins = setup(Some(invite(&first, "shop", &["--label", "https=a.test"])));
    joins.config.push_str("[http]\nnames = \"a.test,b.test\"\n");
    joins.trust = Some(root.clone());
    let shop = TestNode::with(joins);
    assert!(Connection::now(&shop, "b.test", &root).is_none());
    assert_eq!(shop.web().get("/api/v2.0/systeminfo/getcert").text(), std::fs::read_to_string(&root).unwrap());
    let mut open = BufReader::new(Connection::to(&shop, "a.test", &root).0);
    let mut ask = || {
        open.get_mut().write_all(b"GET /livez HTTP/1.1\r\nHost: node\r\n\r\n").unwrap();
        assert!((&mut open).lines().any(|line| line.unwrap() == "alive"));
    };
    ask();
    first.cli(&["mesh", "label", "shop", "https.2=b.test"]).expect_success();
    Connection::to(&shop, "b.test", &root);
    ask();
    assert!(matches!(metrics(&shop.web(), "mesh"), [1..=u64::MAX, 0]));
}
