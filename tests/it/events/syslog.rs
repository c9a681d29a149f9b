//! The audit log reaches a real rsyslog, and a purge keeps what was not forwarded.

use std::io::Read as _;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tests::mesh::SOON;
use tests::node::{Setup, TestNode};
use tests::process::{Daemon, Signal};
use tests::tls::Authority;
use tests::{port, push, tools, wait};

/// An rsyslog that listens on loopback, and writes the fields that it parsed into `received` in this folder.
fn rsyslog(folder: &Path, authority: &Authority, [tcp, tls, udp]: [u16; 3]) -> Daemon {
    let (at, certificate, key, root) = (folder.display(), authority.certificate(), authority.key(), authority.root());
    let config = format!(
        r#"global(workDirectory="{at}" defaultNetstreamDriverCAFile="{}"
                  defaultNetstreamDriverCertFile="{}" defaultNetstreamDriverKeyFile="{}")
        module(load="imtcp")
        module(load="imudp")
        input(type="imtcp" name="tcp" address="127.0.0.1" port="{tcp}")
        input(type="imtcp" name="tls" address="127.0.0.1" port="{tls}"
              streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="anon")
        input(type="imudp" name="udp" address="127.0.0.1" port="{udp}")
        template(name="fields" type="string" string="%inputname% %protocol-version% %pri% %app-name% %msgid% %msg%\n")
        action(type="omfile" file="{at}/received" template="fields")
        "#,
        root.display(),
        certificate.display(),
        key.display(),
    );
    std::fs::write(folder.join("rsyslog.conf"), config).unwrap();
    let arguments = ["-n", "-i", "NONE", "-f", &format!("{at}/rsyslog.conf")].map(str::to_owned);
    Daemon::start("rsyslog", &tools::require("rsyslogd"), &arguments, &[], &folder.join("log"), Signal::Kill)
}

#[test]
fn the_audit_log_reaches_rsyslog_by_tcp_tls_and_udp_also_after_an_outage_a_purge_and_a_crash() {
    tools::need(&["rsyslogd"]);
    let (folder, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let ports = [port::free(), port::free(), port::free()];
    let environment = vec![("SSL_CERT_FILE".to_owned(), authority.root().display().to_string())];
    let mut node = TestNode::with(Setup { environment, ..Setup::default() });
    let forward = |node: &TestNode, endpoint: String| {
        node.cli(&["settings", "set", &format!("audit_log_forward_endpoint={endpoint}")]).expect_success();
    };
    let arrives = |input: &str, project: &str| {
        let front = format!("{input} 1 110 portolan create_project ");
        wait::until(&format!("{project} by {input}"), SOON, || {
            let text = std::fs::read_to_string(folder.path().join("received")).ok()?;
            let mut entries = text.lines().filter_map(|line| serde_json::from_str(line.strip_prefix(&front)?).ok());
            entries.find(|entry: &Value| entry["told"]["resource"] == project)
        })
    };

    // The server is not there yet.
    forward(&node, format!("127.0.0.1:{}", ports[0]));
    push::project(&node.admin(), "waiting", false);
    wait::until("a failure", SOON, || node.log().contains("can't be forwarded").then_some(()));
    node.kill9();
    // Three hours later, the entry is old enough for the purge.
    node.setup_mut().skew = 3 * 3600;
    node.restart();
    let parameters = json!({ "audit_retention_hour": 1, "include_event_types": "create_project" });
    let purge = json!({ "schedule": { "type": "Manual" }, "parameters": parameters });
    node.admin().post_json("/api/v2.0/system/purgeaudit/schedule", &purge).expect(201);
    let ended = || node.admin().get("/api/v2.0/system/purgeaudit/1").json()["job_status"] == "Success";
    wait::until("the purge", SOON, || ended().then_some(()));
    let log = node.admin().get("/api/v2.0/system/purgeaudit/1/log").text();
    assert!(log.contains("stay until syslog"), "{log}");
    let _server = rsyslog(folder.path(), &authority, ports);
    assert_eq!(arrives("tcp", "waiting")["act"]["actor"], "admin");

    for (input, port) in [("tls", ports[1]), ("udp", ports[2])] {
        forward(&node, format!("{input}://127.0.0.1:{port}"));
        push::project(&node.admin(), &format!("by-{input}"), false);
        arrives(input, &format!("by-{input}"));
    }
}

#[test]
fn entries_that_were_never_acknowledged_are_sent_again() {
    // With a full receive buffer the server acknowledges nothing more, as behind a dead link.
    let (node, server) = (TestNode::plain(), TcpListener::bind("127.0.0.1:0").unwrap());
    rustix::net::sockopt::set_socket_recv_buffer_size(&server, 1).unwrap();
    server.set_nonblocking(true).unwrap();
    let accept = || wait::until("a connection", SOON, || server.accept().ok()).0;
    node.cli(&["settings", "set", &format!("audit_log_forward_endpoint={}", server.local_addr().unwrap())])
        .expect_success();
    let (stuck, names) = (accept(), (10..30).map(|number| format!("during-{number}")).collect::<Vec<_>>());
    names.iter().for_each(|name| push::project(&node.admin(), name, false));
    // The outage lasts longer than the node waits for a connection to close.
    std::thread::sleep(Duration::from_millis(2500));
    let mut received = vec![0; 1 << 16];
    let acknowledged = stuck.peek(&mut received).unwrap();
    received.truncate(acknowledged);
    let has_all = |bytes: &[u8]| names.iter().all(|name| String::from_utf8_lossy(bytes).contains(name));
    assert!(!has_all(&received));
    drop(stuck);

    let mut next = accept();
    next.set_nonblocking(true).unwrap();
    wait::until("the entries of the outage", SOON, || {
        let _would_block = next.read_to_end(&mut received);
        has_all(&received).then_some(())
    });
}
