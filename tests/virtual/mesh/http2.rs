//! Clients that speak HTTP/2 to a node from far away.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use tests::image::digest_of;
use tests::node::{ADMIN, PASSWORD, Setup, TestNode};
use virtual_fleet::{Line, Machine, elapsed};

const PORT: u16 = 5000;
const ROUND_TRIP: Duration = Duration::from_millis(400);

/// Starts a node, and connects to it from a distant machine.
fn distant_node() -> (TestNode, TcpStream) {
    let [hub, builder] = [(); 2].map(|()| Machine::new(Line { delay: ROUND_TRIP / 4, ..Line::default() }));
    let mut setup = Setup { public_port: Some(PORT), ..hub.setup(None) };
    setup.set("PORTOLAN__HTTP__PLAIN", "true");
    let node = TestNode::with(setup);
    (node, builder.space().inside(|| TcpStream::connect((hub.address(), PORT)).unwrap()))
}

/// Pushes layers side by side on one connection, and returns the number of round trips that this took.
fn round_trips_of_push(layers: u8, length: usize) -> u32 {
    let (_node, socket) = distant_node();
    socket.set_nonblocking(true).unwrap();
    let credentials = format!("Basic {}", BASE64_STANDARD.encode(format!("{ADMIN}:{PASSWORD}")));
    let start = elapsed();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let socket = tokio::net::TcpStream::from_std(socket).unwrap();
        let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
        let push = async {
            let mut responses = Vec::new();
            for number in 0..layers {
                let layer = vec![number; length];
                let url = format!("http://hub/v2/library/app/blobs/uploads/?digest={}", digest_of(&layer));
                let request = http::Request::post(url).header("authorization", &credentials).body(()).unwrap();
                std::future::poll_fn(|cx| client.poll_ready(cx)).await.unwrap();
                let (response, mut body) = client.send_request(request, false).unwrap();
                body.send_data(layer.into(), true).unwrap();
                responses.push(response);
            }
            for response in responses {
                assert_eq!(response.await.unwrap().status(), 201);
            }
        };
        tokio::select! {
            biased;
            () = push => {}
            ended = connection => panic!("the connection ended: {ended:?}"),
        }
    });
    (elapsed() - start).div_duration_f64(ROUND_TRIP).ceil() as u32
}

/// The simulated TCP carries at most 4 MiB in a round trip. A window that did not grow would take 96 round trips.
#[virtual_fleet::test]
fn a_distant_push_takes_few_round_trips() {
    for (layers, length) in [(1, 24 << 20), (4, 6 << 20)] {
        let round_trips = round_trips_of_push(layers, length);
        println!("{layers} layers: {round_trips} round trips");
        assert!(round_trips <= 16, "{layers} layers took {round_trips} round trips");
    }
}

#[virtual_fleet::test]
fn a_client_that_answers_no_ping_loses_its_connection_before_it_counts_as_idle() {
    const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
    const GET_ROOT: &[u8] = &[0, 0, 6, 1, 5, 0, 0, 0, 1, 0x82, 0x86, 0x84, 0x01, 0x01, b'x'];
    let (_node, mut socket) = distant_node();
    socket.write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", SETTINGS, GET_ROOT].concat()).unwrap();
    let start = elapsed();
    socket.read_to_end(&mut Vec::new()).unwrap();
    assert!((20..=41).contains(&(elapsed() - start).as_secs()), "{:?}", elapsed() - start);
}
