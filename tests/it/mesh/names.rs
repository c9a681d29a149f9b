//! A metered site finds its hub by DNS names, although it gets no statuses.

use tests::mesh::{SOON, invite, said, setup, site};
use tests::node::{Setup, TestNode};
use tests::{port, wait};

#[test]
fn names_come_by_invitation_and_hello_and_outlast_a_restart() {
    let mut hub = TestNode::with(Setup { tls: true, ..setup(None) });
    let name = said(&hub, &["mesh", "status"])["site"].as_str().unwrap().to_owned();
    let (https, later) = (hub.registry().host.rsplit(':').next().unwrap().to_owned(), port::free());
    let reconfigure = |hub: &mut TestNode, listen: u16, advertise: u16, has_https: bool| {
        hub.stop();
        let setup = hub.setup_mut();
        setup.set("PORTOLAN__MESH__LISTEN", &format!("127.0.0.1:{listen}"));
        setup.set("PORTOLAN__MESH__ADVERTISE", &format!("localhost:{advertise}"));
        setup.unset("PORTOLAN__MESH__HTTPS");
        if has_https {
            setup.set("PORTOLAN__MESH__HTTPS", &format!("localhost:{https}"));
        }
        hub.restart();
    };
    let await_link = |ship: &TestNode, port: &str| {
        wait::until(&format!("a link to port {port}"), SOON, || {
            site(ship, &name)?["remote"].as_str()?.ends_with(port).then_some(())
        });
    };
    // The name of the HTTPS port is the only way in, and nobody can dial the ship.
    reconfigure(&mut hub, port::free(), 1, true);
    let mut joining = setup(Some(invite(&hub, "ship", &["--label", "metered=true"])));
    joining.config.push_str("advertise = \"127.0.0.1:1\"\n");
    let mut ship = TestNode::with(joining);
    await_link(&ship, &https);

    for (listen, has_https, port) in [(port::free(), true, https.clone()), (later, false, later.to_string())] {
        ship.stop();
        reconfigure(&mut hub, listen, later, has_https);
        ship.restart();
        await_link(&ship, &port);
    }
}
