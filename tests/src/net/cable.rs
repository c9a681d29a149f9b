//! [`Cable`]: two directly connected machines, for measurements. The kernel alone carries the packets, so it costs next
//! to nothing. A [`super::Link`] can do more, but takes a processor at a few hundred megabits a second.

use std::fs;
use std::net::Ipv4Addr;

use super::{DEVICE, Space};
use crate::process;

/// Two networks that reach each other and nobody else. Addresses are private ones, as sites have them.
#[derive(Debug)]
pub struct Cable {
    near: Space,
    far: Space,
}

impl Cable {
    /// The address of the near end.
    pub const NEAR: Ipv4Addr = Ipv4Addr::new(192, 168, 8, 1);
    /// The address of the far end.
    pub const FAR: Ipv4Addr = Ipv4Addr::new(192, 168, 8, 2);

    /// Creates a cable that carries `kilobits` a second each way, or without a limit for `None`.
    pub fn new(kilobits: Option<u32>) -> Self {
        let [near, far] = [(); 2].map(|()| Space::new().expect("whoever wants a cable asks whether there can be one"));
        near.ip(&format!("link add {DEVICE} type veth peer name {DEVICE} netns {}", far.path()));
        for (space, address) in [(&near, Self::NEAR), (&far, Self::FAR)] {
            space.ip(&format!("addr add {address}/24 dev {DEVICE}"));
            space.ip(&format!("link set {DEVICE} up"));
            if let Some(kilobits) = kilobits {
                hold_back(space, kilobits);
            }
        }
        Self { near, far }
    }

    /// The network of the near end.
    pub fn near(&self) -> &Space {
        &self.near
    }

    /// The network of the far end.
    pub fn far(&self) -> &Space {
        &self.far
    }

    /// Bytes received at the near end, with all their headers.
    pub fn came(&self) -> u64 {
        let devices =
            self.near.inside(|| fs::read_to_string("/proc/thread-self/net/dev")).expect("devices are counted");
        let line = devices.lines().find_map(|line| line.trim().strip_prefix(DEVICE)?.strip_prefix(':'));
        line.and_then(|counts| counts.split_whitespace().next()?.parse().ok()).expect("the device is counted")
    }
}

/// Has the kernel limit the outgoing traffic of [`DEVICE`] to `kilobits` a second.
pub(super) fn hold_back(space: &Space, kilobits: u32) {
    // The burst must hold what the kernel sends at once: ten milliseconds' worth, or some packets.
    let burst = (u64::from(kilobits) * 1000 / 8 / 100).max(16_384);
    let (rate, burst) = (format!("{kilobits}kbit"), format!("{burst}b"));
    let line = ["qdisc", "replace", "dev", DEVICE, "root", "tbf", "rate", &rate, "burst", &burst, "latency", "100ms"];
    space.inside(|| process::output("tc", &line));
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn what_comes_over_a_cable_is_counted() {
        let cable = Cable::new(Some(100_000));
        let listener = cable.far().inside(|| TcpListener::bind((Cable::FAR, 0))).unwrap();
        let port = listener.local_addr().unwrap().port();
        let before = cable.came();
        std::thread::scope(|scope| {
            scope.spawn(|| listener.accept().unwrap().0.write_all(&[7; 100_000]).unwrap());
            let mut stream = cable.near().inside(|| TcpStream::connect((Cable::FAR, port))).unwrap();
            assert_eq!(stream.read_to_end(&mut Vec::new()).unwrap(), 100_000);
        });
        assert!((100_000..110_000).contains(&(cable.came() - before)));
    }
}
