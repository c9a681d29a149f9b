//! A mock UPnP gateway on a host's NAT. It answers searches on the LAN, and forwards the ports that it is asked for.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::{Host, ROUTER, Space};

const SSDP: Ipv4Addr = Ipv4Addr::new(239, 255, 255, 250);

/// Lets the LAN reach the gateway, and forwarded ports reach the LAN.
const RULES: &str = "insert rule ip nat here iifname \"lan\" accept
insert rule ip nat through ct status dnat accept
add chain ip nat mapped { type nat hook prerouting priority -100; }";

const DEVICE: &str = "<root><device><serviceList><service>\
    <serviceType>urn:schemas-upnp-org:service:WANIPConnection:1</serviceType>\
    <SCPDURL>/actions</SCPDURL><controlURL>/control</controlURL>\
    </service></serviceList></device></root>";

const ARGUMENTS: [&str; 4] = ["NewProtocol", "NewExternalPort", "NewInternalClient", "NewInternalPort"];

/// The gateway runs until it is dropped.
#[derive(Debug)]
pub struct Gateway {
    state: Arc<State>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct State {
    nat: Space,
    public: Ipv4Addr,
    searches: AtomicUsize,
    mappings: Mutex<Vec<String>>,
    has_ended: AtomicBool,
}

impl Gateway {
    /// Starts it on the NAT of a host. It claims `public` as its address on the internet.
    pub fn start(host: &Host, public: Ipv4Addr) -> Self {
        let nat = host.nat().clone();
        nat.rules(RULES);
        let sockets = nat.inside(|| {
            let (search, control) = (UdpSocket::bind((SSDP, 1900))?, TcpListener::bind((ROUTER, 0))?);
            search.join_multicast_v4(&SSDP, &ROUTER)?;
            search.set_read_timeout(Some(Duration::from_millis(10)))?;
            control.set_nonblocking(true)?;
            io::Result::Ok((search, control))
        });
        let (search, control) = sockets.expect("the gateway's sockets");
        let (searches, mappings, has_ended) = Default::default();
        let state = Arc::new(State { nat, public, searches, mappings, has_ended });
        let served = Arc::clone(&state);
        let thread = thread::Builder::new().name("gateway".into()).spawn(move || served.serve(&search, &control));
        Self { state, thread: Some(thread.expect("a thread")) }
    }

    /// The number of searches that it has answered.
    pub fn searches(&self) -> usize {
        self.state.searches.load(Ordering::Relaxed)
    }

    /// The mappings that it has made, sorted, such as `udp 7420 192.168.7.2:7420`.
    pub fn mappings(&self) -> Vec<String> {
        let mut mappings = self.state.mappings.lock().expect("no panic").clone();
        mappings.sort();
        mappings
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.state.has_ended.store(true, Ordering::Relaxed);
        drop(self.thread.take().map(JoinHandle::join));
    }
}

impl State {
    fn serve(&self, search: &UdpSocket, control: &TcpListener) {
        let location = control.local_addr().expect("a bound socket");
        while !self.has_ended.load(Ordering::Relaxed) {
            if let Ok((_, from)) = search.recv_from(&mut [0; 1500]) {
                self.searches.fetch_add(1, Ordering::Relaxed);
                let answer = format!("HTTP/1.1 200 OK\r\nLOCATION: http://{location}/device\r\n\r\n");
                drop(search.send_to(answer.as_bytes(), from));
            }
            if let Ok((stream, _)) = control.accept() {
                drop(self.answer(&stream));
            }
        }
    }

    fn answer(&self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        let (mut reader, mut head) = (BufReader::new(stream), String::new());
        while reader.read_line(&mut head)? > "\r\n".len() {}
        let length = head.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut request = String::new();
        reader.take(length.unwrap_or(0)).read_to_string(&mut request)?;
        let body = if head.starts_with("GET /device") {
            DEVICE.to_owned()
        } else if head.starts_with("GET /actions") {
            let arguments =
                ARGUMENTS.map(|name| format!("<argument><name>{name}</name><direction>in</direction></argument>"));
            let action = format!("<name>AddPortMapping</name><argumentList>{}</argumentList>", arguments.concat());
            format!("<scpd><actionList><action>{action}</action></actionList></scpd>")
        } else if request.contains("AddPortMapping") {
            self.map(&request).ok_or(io::ErrorKind::InvalidData)?;
            "<Envelope><Body><AddPortMappingResponse/></Body></Envelope>".to_owned()
        } else {
            let address = format!("<NewExternalIPAddress>{}</NewExternalIPAddress>", self.public);
            let response = format!("<GetExternalIPAddressResponse>{address}</GetExternalIPAddressResponse>");
            format!("<Envelope><Body>{response}</Body></Envelope>")
        };
        write!(stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    }

    fn map(&self, request: &str) -> Option<()> {
        let value = |name: &str| Some(request.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.to_lowercase());
        let [protocol, port, client, inner] = ARGUMENTS.map(value);
        let (protocol, port, target) = (protocol?, port?, format!("{}:{}", client?, inner?));
        self.nat.rules(&format!("add rule ip nat mapped iifname \"wan\" {protocol} dport {port} dnat to {target}"));
        self.mappings.lock().expect("no panic").push(format!("{protocol} {port} {target}"));
        Some(())
    }
}
