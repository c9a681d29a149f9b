//! Transfers on a thin link that carries other traffic too. Replication should keep the round trip short, and a
//! client's pull should get its share beside a download.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::thread::{scope, sleep};
use std::time::Duration;

use rustix::net::sockopt::set_tcp_congestion;
use tests::net::{Host, Shape, Way};

use super::meter::{Meter, capacity};
use super::pull::Pull;
use super::sheet::Case;
use super::site::{Pair, Tagged, Topology, Transport};
use super::{MIB, Rig, Start};
use crate::load::now;
use crate::report::Bar;

/// The time that flows get to reach their steady state.
const WARM_UP: Duration = Duration::from_secs(5);

/// The interval between probes of the round trip.
const PROBE: Duration = Duration::from_millis(50);

/// The round trip with which a lost probe counts.
const LOST: Duration = Duration::from_secs(2);

type Measure = fn(&Rig<'_>, &Case<'_>, Shape, &Topology, &Pair, Start);

pub(super) fn run(rig: &Rig<'_>) {
    let kinds: [(&str, u64, Measure); 3] = [
        ("other traffic beside replication", 1000, replication),
        ("pull beside a cubic download", 1000, waiting_pull),
        ("pull beside a cubic download", 50, waiting_pull),
    ];
    let mut cases = Vec::new();
    for (kind, queue, measure) in kinds {
        for transport in Transport::BOTH {
            let name = format!("{kind}, 5 Mbit/s, queue of {queue} ms, {}", transport.name());
            cases.push((name, (Shape::line(5, 30).with_queue(queue), transport, measure)));
        }
    }
    rig.side_by_side(cases.len(), &cases, |case, &(shape, transport, measure), start| {
        let topology = Topology::new(shape, Some(transport));
        measure(rig, case, shape, &topology, &Pair::start(rig, case, &topology), start);
    });
}

fn window(rig: &Rig<'_>) -> Duration {
    Duration::from_secs(rig.scaled(20, 8))
}

fn replication(rig: &Rig<'_>, case: &Case<'_>, shape: Shape, topology: &Topology, pair: &Pair, start: Start) {
    let (till, server) = (topology.lan.host(), topology.network.backbone_host());
    pair.hub.publish(&Tagged::new("bulk", &[10 * MIB; 3]), [&pair.shop]);
    start.together();
    let quiet = round_trips(&till, &server, Duration::from_secs(1)).0;
    pair.hub.replicate("bulk");
    sleep(WARM_UP);
    let meter = Meter::start([topology.lan.link()]);
    let (median, p95) = round_trips(&till, &server, window(rig));
    let share = meter.carried(Way::Down) / meter.seconds() / capacity(shape);
    case.bar("ms more round trip, p95", Bar::AtMost(100.0), p95 - quiet);
    case.figure("ms more round trip, median", median - quiet);
    case.bar("share of the link", Bar::AtLeast(0.8), share);
    meter.vouch(case);
}

fn waiting_pull(rig: &Rig<'_>, case: &Case<'_>, shape: Shape, topology: &Topology, pair: &Pair, start: Start) {
    let (laptop, server) = (topology.lan.host(), topology.network.backbone_host());
    let tagged = Tagged::new("app", &[24 * MIB]);
    pair.hub.publish(&tagged, [&pair.shop]);
    let (sender, receiver) = cubic(&server, &laptop).expect("a TCP connection with cubic");
    start.together();
    scope(|scope| {
        scope.spawn(|| while (&sender).write_all(&[0; 1 << 16]).is_ok() {});
        scope.spawn(|| while (&receiver).read(&mut [0; 1 << 16]).is_ok_and(|length| length > 0) {});
        let _download = Hangup([&sender, &receiver]);
        // The download comes first, so the pull meets a queue that is already full.
        sleep(WARM_UP / 2);
        let meter = Meter::start([topology.lan.link()]);
        let pull = Pull::start(&pair.shop, &tagged);
        let share = pull.steady_rate(WARM_UP, window(rig)) / capacity(shape);
        case.bar_unless(pull.error(), "share of the link", Bar::AtLeast(0.35), share);
        meter.vouch(case);
    });
}

/// Both ends of a connection whose sender uses the kernel's cubic.
fn cubic(from: &Host, to: &Host) -> io::Result<(TcpStream, TcpStream)> {
    let listener = from.space().inside(|| TcpListener::bind((from.address(), 0)))?;
    set_tcp_congestion(&listener, "cubic")?;
    let receiver = to.space().inside(|| TcpStream::connect(listener.local_addr()?))?;
    Ok((listener.accept()?.0, receiver))
}

/// Shuts sockets down when dropped, which ends the threads that use them, also after a panic.
struct Hangup<'a>([&'a TcpStream; 2]);

impl Drop for Hangup<'_> {
    fn drop(&mut self) {
        for stream in self.0 {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

/// Median and 95th percentile of the round trips of small UDP echoes, in milliseconds.
fn round_trips(near: &Host, far: &Host, time: Duration) -> (f64, f64) {
    let [asker, echo] = [near, far].map(|host| {
        let socket = host.space().inside(|| UdpSocket::bind((host.own_address(), 0))).expect("a socket");
        socket.set_read_timeout(Some(LOST)).expect("a timeout");
        socket
    });
    asker.connect(echo.local_addr().expect("its address")).expect("a route to the echo");
    let (count, begin) = (time.div_duration_f64(PROBE) as usize, now());
    let clock = || begin.elapsed().as_secs_f64() * 1000.0;
    let mut times: Vec<f64> = scope(|scope| {
        scope.spawn(|| {
            let mut probe = [0; 8];
            (0..count)
                .try_for_each(|_| echo.recv_from(&mut probe).and_then(|(_, from)| echo.send_to(&probe, from)).map(drop))
        });
        scope.spawn(|| {
            for _ in 0..count {
                // A probe that can't be sent counts as lost.
                let _ = asker.send(&clock().to_le_bytes());
                sleep(PROBE);
            }
        });
        let mut probe = [0; 8];
        (0..count).map_while(|_| asker.recv(&mut probe).ok().map(|_| clock() - f64::from_le_bytes(probe))).collect()
    });
    times.resize(count, LOST.as_secs_f64() * 1000.0);
    times.sort_by(f64::total_cmp);
    (times[count / 2], times[count * 95 / 100])
}
