//! Samba as Active Directory, in a network of its own because its ports are fixed. For `tests/long directory`.

use std::time::Duration;

use serde_json::json;
use tests::net::Space;
use tests::process::{self, Daemon, Signal};
use tests::tls::Authority;
use tests::tools;

use super::*;

const ADA: &str = "Ada-password-1";
const USERS: &str = "CN=Users,DC=ad,DC=test";

#[test]
#[ignore = "needs Samba, and takes a minute: tests/long directory"]
fn people_of_active_directory_log_in() {
    tools::need(&["samba", "samba-tool"]);
    let (space, folder, authority) = (Space::new().unwrap(), tempfile::tempdir().unwrap(), Authority::new());
    let at = folder.path().display().to_string();
    let options = [
        format!("tls keyfile={}", authority.key().display()),
        format!("tls certfile={}", authority.certificate().display()),
        format!("tls cafile={}", authority.root().display()),
        format!("pid directory={at}"),
        format!("ncalrpc dir={at}/ncalrpc"),
        format!("log file={at}/log"),
        "server services=ldap".into(),
        "old password allowed period=0".into(),
    ]
    .map(|option| format!("--option={option}"));
    let provision =
        format!("domain provision --realm=AD.TEST --domain=ADTEST --server-role=dc --targetdir={at} --host-name=dc");
    let provision: Vec<&str> =
        provision.split(' ').chain(["--adminpass=Admin-password-1", "--dns-backend=NONE"]).collect();
    space.inside(|| process::output("samba-tool", &provision));
    let tool = |command: &str| {
        let place = format!("-H {at}/private/sam.ldb -s {at}/etc/smb.conf");
        process::output("samba-tool", &command.split(' ').chain(place.split(' ')).collect::<Vec<_>>())
    };
    for command in [
        &format!("user create ada {ADA} --mail-address ada@ad.test"),
        "user create reader Reader-password-1",
        "group add devs",
        "group add staff",
        "group add everybody",
        "group addmembers devs ada",
        "group addmembers staff devs",
        "domain passwordsettings set --account-lockout-threshold=3",
    ] {
        tool(command);
    }
    let config = format!("{at}/etc/smb.conf");
    let nest =
        ["group", "addmembers", "everybody", "Domain Users", "-H", &format!("{at}/private/sam.ldb"), "-s", &config];
    process::output("samba-tool", &nest);
    let arguments = [&["-i", "-M", "single", "-s", &config].map(String::from)[..], &options].concat();
    let (program, log) = (tools::require("samba"), folder.path().join("output"));
    let mut samba = space.inside(|| Daemon::start("samba", &program, &arguments, &[], &log, Signal::Kill));
    samba.await_ready(Duration::from_secs(120), || space.inside(|| std::net::TcpStream::connect("127.0.0.1:636").ok()));

    let node = TestNode::with(Setup { config: NO_CACHE.into(), space: Some(space.clone()), ..Setup::default() });
    std::fs::write(folder.path().join("password"), "Reader-password-1").unwrap();
    let password = format!("--bind-password-file {at}/password");
    // A search from the top of the domain has referrals among its results.
    let search = format!("--base-dn DC=ad,DC=test --bind-dn reader@ad.test {password} --refresh 1s");
    run(&node, &format!("identity directory create corp --url ldap://127.0.0.1 --plain {search}"));
    assert!(refused(&node, "identity test corp").1.contains("the server requires TLS"));
    run(&node, &format!("identity directory edit corp --plain false {password}"));
    assert!(refused(&node, "identity test corp").1.contains("invalid peer certificate"));
    for url in ["ldap://127.0.0.1", "ldaps://127.0.0.1"] {
        run(
            &node,
            &format!(
                "identity directory edit corp --url {url} --certificates {} {password}",
                authority.root().display()
            ),
        );
        let test = run(&node, "identity test ada").to_string();
        assert!(test.contains("(Active Directory)") && test.contains(&format!("CN=staff,{USERS}")), "{test}");
    }
    map(&node, "staff", "team", "developer");
    map(&node, "everybody", "open", "guest");
    for (name, password) in [("ada", "wrong"), ("ada", ""), ("devs", ADA)] {
        assert_eq!(account(&node, name, password), None);
    }
    let client = Client::new(&node, "ADA", ADA);
    let identity = || run(&node, "user show ada")["identity"].clone();
    assert!(client.may_push());
    assert_eq!(identity()["groups"], json!(["everybody", "staff"]), "nested, and through the primary group");

    tool("group removemembers devs ada");
    until("the role to end", || !client.may_push());
    tool("group addmembers staff ada");
    until("the role to begin", || client.may_push());
    for (refuse, accept, reason) in [
        ("user disable ada", "user enable ada", "disabled"),
        ("user setexpiry ada --days=0", "user setexpiry ada --noexpiry", "expired"),
    ] {
        let client = Client::new(&node, "ada", ADA);
        tool(refuse);
        until("the refusal", || !client.is_logged_in());
        assert_eq!((account(&node, "ada", ADA), &identity()["refused"]), (None, &json!(reason)));
        tool(accept);
        until("the refusal to end", || identity()["refused"] == "");
    }
    let mut guesses = 0..;
    until("the lock", || {
        account(&node, "ada", &format!("guess-{:?}", guesses.next())).is_none() && identity()["refused"] == "locked"
    });
    assert_eq!(account(&node, "ada", ADA), None);
    tool("user unlock ada");

    let client = Client::new(&node, "ada", ADA);
    tool("user rename ada --samaccountname=ada.l");
    tool("user setpassword ada.l --newpassword=Second-password-2");
    until("the old password to be forgotten", || !client.is_logged_in());
    assert_eq!(logs_in(&node, "ada.l", "Second-password-2"), "ada");
    drop(samba);
    assert!(Client::new(&node, "ada.l", "Second-password-2").may_push());
}
