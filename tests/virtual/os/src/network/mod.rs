//! IPv4 between the machines.
//!
//! A program's socket is one end of a pair of local sockets, so the kernel's `epoll`, `read` and `sendfile` work on it. The
//! network has the *far end*. For a listener or a UDP socket, it writes a byte there to make the socket readable. For a
//! connection, the far end is the peer's socket, or a [`Pipe`] carries the bytes to another machine.

mod lines;
mod pipes;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::time::Duration;

pub use lines::Line;
use lines::Lines;
pub(crate) use lines::address_of;
use pipes::Pipe;

use crate::world::Random;
use crate::{MachineId, ProcessId, real};

/// The ports that the system chooses from.
const EPHEMERAL_PORTS: std::ops::Range<u16> = 32_768..61_000;

/// The most datagrams that wait in one socket.
const MAX_WAITING: usize = 2048;

/// The number of sockets that are opened between two searches for closed ones.
const SWEEP_AFTER: u32 = 128;

/// The inode of the program's end. It is only ever a key, since it differs between runs.
pub(crate) type SocketId = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Tcp,
    Udp,
}

pub(crate) struct Datagram {
    pub(crate) from: SocketAddrV4,
    pub(crate) to: SocketAddrV4,
    pub(crate) bytes: Vec<u8>,
}

struct Socket {
    kind: Kind,
    machine: MachineId,
    process: ProcessId,
    local: SocketAddrV4,
    peer: Option<SocketAddrV4>,
    /// `None` for a connection.
    far_end: Option<OwnedFd>,
    is_listening: bool,
    connections: VecDeque<(OwnedFd, SocketAddrV4)>,
    datagrams: VecDeque<Datagram>,
}

impl Socket {
    fn new(kind: Kind, machine: MachineId, process: ProcessId) -> Self {
        Self {
            kind,
            machine,
            process,
            local: SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0),
            peer: None,
            far_end: None,
            is_listening: false,
            connections: VecDeque::new(),
            datagrams: VecDeque::new(),
        }
    }

    /// Whether the program still has its end of a socket that is no connection.
    fn is_open(&self) -> bool {
        let is_held =
            |end: &OwnedFd| real::poll(&mut [libc::pollfd { fd: end.as_raw_fd(), events: 0, revents: 0 }]) == 0;
        self.far_end.as_ref().is_some_and(is_held)
    }

    fn make_readable(&self) {
        drop(self.far_end.as_ref().map(|end| real::send(end.as_raw_fd(), &[0])));
    }
}

pub(crate) struct Network {
    lines: Lines,
    sockets: BTreeMap<SocketId, Socket>,
    ports: BTreeMap<(MachineId, Kind, u16), SocketId>,
    /// All sockets of programs, also local ones, in the order of their opening.
    owned: Vec<(ProcessId, RawFd, SocketId)>,
    opened: u32,
    last_port: u16,
    /// The datagrams on their way, by their arrival and their number.
    in_flight: BTreeMap<(Duration, u64), (MachineId, Datagram)>,
    sent: u64,
    pipes: Vec<Pipe>,
}

pub(crate) fn error(code: i32) -> io::Error {
    io::Error::from_raw_os_error(code)
}

impl Network {
    pub(crate) fn new(random: Random) -> Self {
        Self {
            lines: Lines::new(random),
            sockets: BTreeMap::new(),
            ports: BTreeMap::new(),
            owned: Vec::new(),
            opened: 0,
            last_port: EPHEMERAL_PORTS.start,
            in_flight: BTreeMap::new(),
            sent: 0,
            pipes: Vec::new(),
        }
    }

    pub(crate) fn add_machine(&mut self, line: Line) -> MachineId {
        self.lines.add(line)
    }

    pub(crate) fn line(&mut self, machine: MachineId) -> &mut Line {
        self.lines.get(machine)
    }

    pub(crate) fn set_apart(&mut self, one: MachineId, other: MachineId, is_apart: bool) {
        self.lines.set_apart(one, other, is_apart);
    }

    pub(crate) fn kind_of(&self, id: SocketId) -> Option<Kind> {
        self.sockets.get(&id).map(|socket| socket.kind)
    }

    /// A socket's own address, and that of its peer.
    pub(crate) fn addresses(&self, id: SocketId) -> (SocketAddrV4, Option<SocketAddrV4>) {
        (self.sockets[&id].local, self.sockets[&id].peer)
    }

    fn socket(&mut self, id: SocketId) -> &mut Socket {
        self.sockets.get_mut(&id).expect("the socket is open")
    }

    /// Notes that a socket closes with a process.
    pub(crate) fn own(&mut self, descriptor: RawFd, process: ProcessId) -> Option<SocketId> {
        self.opened += 1;
        if self.opened.is_multiple_of(SWEEP_AFTER) {
            self.forget_closed();
        }
        let id = real::socket_inode(descriptor)?;
        self.owned.push((process, descriptor, id));
        Some(id)
    }

    /// Programs close their sockets without telling, so the tables are compared with the kernel's from time to time.
    fn forget_closed(&mut self) {
        for (process, descriptor, id) in std::mem::take(&mut self.owned) {
            if real::socket_inode(descriptor) == Some(id) || self.sockets.get(&id).is_some_and(Socket::is_open) {
                self.owned.push((process, descriptor, id));
            } else {
                self.sockets.remove(&id);
            }
        }
        self.ports.retain(|_, id| self.sockets.contains_key(id));
    }

    pub(crate) fn close_all(&mut self, process: ProcessId) {
        for (_, descriptor, id) in self.owned.extract_if(.., |(owner, ..)| *owner == process) {
            // The descriptor stays open, since a thread of the process may still close it.
            if real::socket_inode(descriptor) == Some(id) {
                real::shut_down(descriptor, libc::SHUT_RDWR);
            }
            self.sockets.remove(&id);
        }
    }

    fn add(&mut self, end: &OwnedFd, socket: Socket) {
        let id = self.own(end.as_raw_fd(), socket.process).expect("it is a socket");
        self.sockets.insert(id, socket);
    }

    pub(crate) fn open(&mut self, kind: Kind, machine: MachineId, process: ProcessId) -> io::Result<OwnedFd> {
        let [end, far_end] = real::socket_pair()?;
        self.add(&end, Socket { far_end: Some(far_end), ..Socket::new(kind, machine, process) });
        Ok(end)
    }

    /// The open socket at a port.
    fn bound_at(&self, machine: MachineId, kind: Kind, port: u16) -> Option<SocketId> {
        let id = self.ports.get(&(machine, kind, port))?;
        self.sockets.get(id).is_some_and(Socket::is_open).then_some(*id)
    }

    /// The socket that takes the packets for an address.
    fn receiver(&mut self, machine: MachineId, kind: Kind, to: SocketAddrV4) -> Option<&mut Socket> {
        let socket = self.socket(self.bound_at(machine, kind, to.port())?);
        (socket.local.ip().is_unspecified() || socket.local.ip() == to.ip()).then_some(socket)
    }

    pub(crate) fn bind(&mut self, id: SocketId, mut address: SocketAddrV4) -> io::Result<SocketAddrV4> {
        let Socket { kind, machine, .. } = self.sockets[&id];
        while address.port() == 0 {
            self.last_port =
                if self.last_port + 1 < EPHEMERAL_PORTS.end { self.last_port + 1 } else { EPHEMERAL_PORTS.start };
            if self.bound_at(machine, kind, self.last_port).is_none() {
                address.set_port(self.last_port);
            }
        }
        if self.bound_at(machine, kind, address.port()).is_some() {
            return Err(error(libc::EADDRINUSE));
        }
        self.ports.insert((machine, kind, address.port()), id);
        self.socket(id).local = address;
        Ok(address)
    }

    /// The address from which a socket sends to another. It is bound if it was not.
    fn source(&mut self, id: SocketId, to: SocketAddrV4) -> io::Result<SocketAddrV4> {
        let Socket { mut local, machine, .. } = self.sockets[&id];
        if local.port() == 0 {
            local = self.bind(id, local)?;
        }
        if local.ip().is_unspecified() {
            local.set_ip(if to.ip().is_loopback() { Ipv4Addr::LOCALHOST } else { address_of(machine) });
        }
        Ok(local)
    }

    pub(crate) fn listen(&mut self, id: SocketId) {
        self.socket(id).is_listening = true;
    }

    /// Connects a socket. Returns `false` if no answer will come.
    pub(crate) fn connect(&mut self, id: SocketId, mut to: SocketAddrV4) -> io::Result<bool> {
        if to.ip().is_unspecified() {
            to.set_ip(Ipv4Addr::LOCALHOST);
        }
        let from = self.source(id, to)?;
        let Socket { kind, machine, .. } = self.sockets[&id];
        if kind == Kind::Tcp {
            let target = self.lines.route(machine, from, to).ok_or(error(libc::ENETUNREACH))?;
            if !self.lines.may_dial(machine, target) {
                return Ok(false);
            }
            let listener =
                self.receiver(target, kind, to).filter(|it| it.is_listening).ok_or(error(libc::ECONNREFUSED))?;
            let accepted = Socket { local: to, peer: Some(from), ..Socket::new(kind, target, listener.process) };
            let mut end = self.socket(id).far_end.take().ok_or(error(libc::EISCONN))?;
            if target != machine {
                let [near, far] = real::socket_pair()?;
                self.pipes.extend(Pipe::both_ways((machine, end), (target, far)));
                end = near;
            }
            self.add(&end, accepted);
            let listener = self.receiver(target, kind, to).expect("it was there a moment ago");
            listener.connections.push_back((end, from));
            listener.make_readable();
        }
        self.socket(id).local = from;
        self.socket(id).peer = Some(to);
        Ok(true)
    }

    pub(crate) fn accept(&mut self, id: SocketId) -> Option<(OwnedFd, SocketAddrV4)> {
        self.sockets.get_mut(&id)?.connections.pop_front()
    }

    pub(crate) fn send_datagram(
        &mut self,
        id: SocketId,
        to: Option<SocketAddrV4>,
        bytes: &[u8],
        now: Duration,
    ) -> io::Result<()> {
        let Socket { machine, peer, .. } = self.sockets[&id];
        let to = to.or(peer).ok_or(error(libc::EDESTADDRREQ))?;
        let datagram = Datagram { from: self.source(id, to)?, to, bytes: bytes.to_vec() };
        if let Some((target, arrival)) = self.lines.carry(machine, &datagram, now) {
            self.sent += 1;
            self.in_flight.insert((arrival, self.sent), (target, datagram));
        }
        Ok(())
    }

    pub(crate) fn receive_datagram(&mut self, id: SocketId, descriptor: RawFd) -> io::Result<Datagram> {
        let waiting = &mut self.sockets.get_mut(&id).ok_or(error(libc::EBADF))?.datagrams;
        let datagram = waiting.pop_front().ok_or(error(libc::EAGAIN))?;
        if waiting.is_empty() {
            real::receive(descriptor, &mut [0], 0)?;
        }
        Ok(datagram)
    }

    /// The moment at which something arrives next.
    pub(crate) fn next_due(&self) -> Option<Duration> {
        let datagram = self.in_flight.first_key_value().map(|((arrival, _), _)| *arrival);
        self.pipes.iter().filter_map(Pipe::next_due).chain(datagram).min()
    }

    /// Hands over all that has arrived.
    pub(crate) fn deliver(&mut self, now: Duration, trace: &mut blake3::Hasher) {
        while let Some(first) = self.in_flight.first_entry().filter(|first| first.key().0 <= now) {
            let (machine, datagram) = first.remove();
            trace.update(&datagram.bytes);
            let Some(socket) = self.receiver(machine, Kind::Udp, datagram.to) else { continue };
            if socket.datagrams.len() >= MAX_WAITING || socket.peer.is_some_and(|peer| peer != datagram.from) {
                continue;
            }
            if socket.datagrams.is_empty() {
                socket.make_readable();
            }
            socket.datagrams.push_back(datagram);
        }
        self.pipes.retain_mut(|pipe| pipe.deliver(now, &self.lines));
    }

    /// For each pipe, the descriptor that it would read from.
    pub(crate) fn readable_ends(&self) -> Vec<libc::pollfd> {
        self.pipes.iter().map(Pipe::readable_end).collect()
    }

    /// Reads those of the [`Self::readable_ends`] that are ready.
    pub(crate) fn read_ends(&mut self, ends: &[libc::pollfd], now: Duration) {
        for (pipe, _) in self.pipes.iter_mut().zip(ends).filter(|(_, end)| end.revents != 0) {
            pipe.read(now, &self.lines);
        }
    }
}
