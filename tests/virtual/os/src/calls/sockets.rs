//! The calls for sockets. They translate between the structures of libc and the [`Network`](crate::network::Network).

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{IntoRawFd as _, RawFd};
use std::time::Duration;

use libc::{addrinfo, iovec, sockaddr, sockaddr_in, socklen_t};

use super::{fail, finish, replace};
use crate::network::{Datagram, Kind, SocketId, error};
use crate::real;
use crate::scheduler::{self, Event, me};
use crate::world::world;

/// The time after which Linux gives up a connection that nobody answers.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(127);

/// The simulated socket behind a descriptor.
fn find(descriptor: RawFd) -> Option<(SocketId, Kind)> {
    let id = real::socket_inode(descriptor)?;
    world().network.kind_of(id).map(|kind| (id, kind))
}

fn find_udp(descriptor: RawFd) -> Option<SocketId> {
    find(descriptor).filter(|(_, kind)| *kind == Kind::Udp).map(|(id, _)| id)
}

unsafe fn read_address(address: *const sockaddr) -> Option<SocketAddrV4> {
    // SAFETY: a socket of IPv4 is given addresses of that family.
    let address = unsafe { address.cast::<sockaddr_in>().as_ref() }?;
    Some(SocketAddrV4::new(Ipv4Addr::from_bits(u32::from_be(address.sin_addr.s_addr)), u16::from_be(address.sin_port)))
}

unsafe fn write_address(address: SocketAddrV4, to: *mut sockaddr, length: *mut socklen_t) {
    if to.is_null() {
        return;
    }
    let address = sockaddr_in {
        sin_family: libc::AF_INET as libc::sa_family_t,
        sin_port: address.port().to_be(),
        sin_addr: libc::in_addr { s_addr: address.ip().to_bits().to_be() },
        sin_zero: [0; 8],
    };
    // SAFETY: every caller of libc has room for an address of the socket's family.
    unsafe {
        to.cast::<sockaddr_in>().write_unaligned(address);
        *length = size_of::<sockaddr_in>() as socklen_t;
    }
}

unsafe fn slice<'a, T>(first: *const T, length: usize) -> &'a [T] {
    // SAFETY: the caller of libc has that many.
    if length == 0 { &[] } else { unsafe { std::slice::from_raw_parts(first, length) } }
}

unsafe fn buffer<'a>(first: *mut c_void, length: usize) -> &'a mut [u8] {
    // SAFETY: the caller of libc has that many.
    if length == 0 { &mut [] } else { unsafe { std::slice::from_raw_parts_mut(first.cast(), length) } }
}

unsafe fn gather(parts: *const iovec, count: usize) -> Vec<u8> {
    // SAFETY: the caller of libc has that many parts, each of its length.
    unsafe {
        Vec::from_iter(slice(parts, count).iter().map(|part| slice(part.iov_base.cast::<u8>(), part.iov_len))).concat()
    }
}

/// Repeats an attempt on a blocking socket until it succeeds or the socket's timeout is over, and waits in virtual time.
fn blocking<T>(socket: RawFd, events: i16, flags: c_int, mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        let outcome = attempt();
        let would_block = outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        if !would_block || flags & libc::MSG_DONTWAIT != 0 || real::is_nonblocking(socket) {
            return outcome;
        }
        let deadline = timeout_of(socket, events).and_then(scheduler::after);
        if !scheduler::wait(Event::Descriptors(vec![libc::pollfd { fd: socket, events, revents: 0 }]), deadline) {
            return outcome;
        }
    }
}

fn timeout_of(socket: RawFd, events: i16) -> Option<Duration> {
    let option = if events == libc::POLLIN { libc::SO_RCVTIMEO } else { libc::SO_SNDTIMEO };
    let mut time = libc::timeval { tv_sec: 0, tv_usec: 0 };
    let mut length = size_of_val(&time) as socklen_t;
    // SAFETY: the call writes only these two values.
    unsafe { libc::getsockopt(socket, libc::SOL_SOCKET, option, (&raw mut time).cast(), &raw mut length) };
    Some(Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1000)).filter(|time| !time.is_zero())
}

replace! {
    fn socket(domain: c_int, flags: c_int, protocol: c_int) -> c_int {
        if domain == libc::AF_UNIX {
            let socket = real::call!(socket(domain: c_int, flags: c_int, protocol: c_int) -> c_int);
            world().network.own(socket, me().process);
            return Some(socket);
        }
        let kind = match (domain, flags & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC)) {
            (libc::AF_INET, libc::SOCK_STREAM) => Kind::Tcp,
            (libc::AF_INET, libc::SOCK_DGRAM) => Kind::Udp,
            _ => return Some(fail(libc::EAFNOSUPPORT)),
        };
        let socket = world().network.open(kind, me().machine(), me().process);
        Some(finish(socket.map(|socket| with_flags(socket.into_raw_fd(), flags))))
    }
}

fn with_flags(socket: RawFd, flags: c_int) -> RawFd {
    if flags & libc::SOCK_NONBLOCK != 0 {
        real::set_nonblocking(socket);
    }
    socket
}

replace! {
    fn bind(socket: c_int, address: *const sockaddr, length: socklen_t) -> c_int {
        let (id, _) = find(socket)?;
        Some(finish(world().network.bind(id, read_address(address)?).map(|_| 0)))
    }
}

replace! {
    fn listen(socket: c_int, backlog: c_int) -> c_int {
        let (id, _) = find(socket)?;
        world().network.listen(id);
        Some(0)
    }
}

/// Whether a local socket may belong to a real program. Those of a simulation are in folders that it holds open.
unsafe fn is_of_host(address: *const sockaddr) -> bool {
    // SAFETY: only local sockets are not simulated, and Rust gives them addresses of the full size.
    let path = unsafe { (*address.cast::<libc::sockaddr_un>()).sun_path }.map(|byte| byte.to_ne_bytes()[0]);
    matches!(path[0], b'/' | 0) && !path.starts_with(b"/proc/self/fd/")
}

replace! {
    fn connect(socket: c_int, address: *const sockaddr, length: socklen_t) -> c_int {
        let Some((id, _)) = find(socket) else { return is_of_host(address).then(|| fail(libc::ENOENT)) };
        let outcome = world().network.connect(id, read_address(address)?);
        Some(match outcome {
            Ok(true) => 0,
            Ok(false) if real::is_nonblocking(socket) => {
                // A full socket is never writable, so the caller waits as for an answer that does not come. It waits
                // until its own timeout, also if the line comes back.
                while real::send(socket, &[0; 1 << 16]).is_ok() {}
                fail(libc::EINPROGRESS)
            }
            Ok(false) => {
                scheduler::sleep(CONNECT_TIMEOUT);
                fail(libc::ETIMEDOUT)
            }
            Err(error) => finish(Err(error)),
        })
    }
}

replace! {
    fn accept4(socket: c_int, address: *mut sockaddr, length: *mut socklen_t, flags: c_int) -> c_int {
        let Some((id, _)) = find(socket) else {
            let accepted = real::call!(accept4(socket: c_int, address: *mut sockaddr, length: *mut socklen_t, flags: c_int) -> c_int);
            if accepted >= 0 {
                world().network.own(accepted, me().process);
            }
            return Some(accepted);
        };
        // The listener has one byte for each connection that waits.
        let accepted = blocking(socket, libc::POLLIN, 0, || real::receive(socket, &mut [0], 0)).and_then(|count| {
            let (accepted, peer) = world().network.accept(id).filter(|_| count > 0).ok_or(error(libc::EINVAL))?;
            write_address(peer, address, length);
            Ok(with_flags(accepted.into_raw_fd(), flags))
        });
        Some(finish(accepted))
    }
}

replace! {
    fn getsockname(socket: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int {
        let (id, _) = find(socket)?;
        write_address(world().network.addresses(id).0, address, length);
        Some(0)
    }
}

replace! {
    fn getpeername(socket: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int {
        let (id, _) = find(socket)?;
        let Some(peer) = world().network.addresses(id).1 else { return Some(fail(libc::ENOTCONN)) };
        write_address(peer, address, length);
        Some(0)
    }
}

replace! {
    /// Timeouts apply. The offloading of UDP is refused, and all other options do nothing.
    fn setsockopt(socket: c_int, level: c_int, option: c_int, value: *const c_void, length: socklen_t) -> c_int {
        find(socket)?;
        match (level, option) {
            (libc::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) => None,
            (libc::SOL_UDP, _) => Some(fail(libc::ENOPROTOOPT)),
            _ => Some(0),
        }
    }
}

replace! {
    fn getsockopt(socket: c_int, level: c_int, option: c_int, value: *mut c_void, length: *mut socklen_t) -> c_int {
        (level != libc::SOL_SOCKET && find(socket).is_some()).then(|| fail(libc::ENOPROTOOPT))
    }
}

/// Sends on any socket.
fn send_bytes(socket: RawFd, bytes: &[u8], flags: c_int, to: impl FnOnce() -> Option<SocketAddrV4>) -> isize {
    let sent = match find_udp(socket) {
        Some(id) => {
            let world = &mut *world();
            world.network.send_datagram(id, to(), bytes, world.now).map(|()| bytes.len())
        }
        None => blocking(socket, libc::POLLOUT, flags, || real::send(socket, bytes)),
    };
    finish(sent.map(|count| count as isize))
}

replace! {
    fn send(socket: c_int, bytes: *const u8, length: usize, flags: c_int) -> isize {
        Some(send_bytes(socket, slice(bytes, length), flags, || None))
    }
}

replace! {
    fn sendto(socket: c_int, bytes: *const u8, length: usize, flags: c_int, to: *const sockaddr, size: socklen_t) -> isize {
        find_udp(socket)?;
        Some(send_bytes(socket, slice(bytes, length), flags, || read_address(to)))
    }
}

replace! {
    fn sendmsg(socket: c_int, message: *const libc::msghdr, flags: c_int) -> isize {
        find_udp(socket)?;
        let message = &*message;
        let bytes = gather(message.msg_iov, message.msg_iovlen);
        Some(send_bytes(socket, &bytes, flags, || read_address(message.msg_name.cast())))
    }
}

replace! {
    /// Only a blocking socket needs help.
    fn writev(socket: c_int, parts: *const iovec, count: c_int) -> isize {
        find(socket).filter(|_| !real::is_nonblocking(socket))?;
        Some(send_bytes(socket, &gather(parts, count as usize), 0, || None))
    }
}

/// Receives a datagram, and returns it with the number of its bytes that fit the buffer.
fn receive_datagram(socket: RawFd, id: SocketId, buffer: &mut [u8], flags: c_int) -> io::Result<(Datagram, usize)> {
    let datagram = blocking(socket, libc::POLLIN, flags, || world().network.receive_datagram(id, socket))?;
    let length = datagram.bytes.len().min(buffer.len());
    buffer[..length].copy_from_slice(&datagram.bytes[..length]);
    Ok((datagram, length))
}

replace! {
    fn recv(socket: c_int, to: *mut c_void, length: usize, flags: c_int) -> isize {
        let buffer = buffer(to, length);
        let received = match find_udp(socket) {
            Some(id) => receive_datagram(socket, id, buffer, flags).map(|(_, length)| length),
            None => blocking(socket, libc::POLLIN, flags, || real::receive(socket, buffer, flags)),
        };
        if let Ok(count) = received {
            world().trace.update(&buffer[..count]);
        }
        Some(finish(received.map(|count| count as isize)))
    }
}

replace! {
    fn recvfrom(socket: c_int, to: *mut c_void, length: usize, flags: c_int, from: *mut sockaddr, size: *mut socklen_t) -> isize {
        let received = receive_datagram(socket, find_udp(socket)?, buffer(to, length), flags).map(|(datagram, length)| {
            write_address(datagram.from, from, size);
            length as isize
        });
        Some(finish(received))
    }
}

replace! {
    /// Gives one datagram, in the first buffer, with the address that it was sent to.
    fn recvmmsg(socket: c_int, messages: *mut libc::mmsghdr, count: c_uint, flags: c_int, timeout: *mut libc::timespec) -> c_int {
        let id = find_udp(socket)?;
        let message = &mut *messages;
        let header = &mut message.msg_hdr;
        let first = buffer((*header.msg_iov).iov_base, (*header.msg_iov).iov_len);
        let received = receive_datagram(socket, id, first, flags).map(|(datagram, length)| {
            write_address(datagram.from, header.msg_name.cast(), &raw mut header.msg_namelen);
            write_destination(header, *datagram.to.ip());
            header.msg_flags = 0;
            message.msg_len = length as c_uint;
            1
        });
        Some(finish(received))
    }
}

/// Makes `IP_PKTINFO` the only control message, if there is room for it.
unsafe fn write_destination(header: &mut libc::msghdr, address: Ipv4Addr) {
    let size = size_of::<libc::in_pktinfo>() as c_uint;
    let address = libc::in_addr { s_addr: address.to_bits().to_be() };
    // SAFETY: nothing is written beyond the length that the caller of libc has stated.
    unsafe {
        let space = libc::CMSG_SPACE(size) as usize;
        if header.msg_controllen < space {
            header.msg_controllen = 0;
            return;
        }
        let control = libc::CMSG_FIRSTHDR(header);
        let cmsg_len = libc::CMSG_LEN(size) as usize;
        *control = libc::cmsghdr { cmsg_len, cmsg_level: libc::IPPROTO_IP, cmsg_type: libc::IP_PKTINFO };
        let info = libc::in_pktinfo { ipi_ifindex: 1, ipi_spec_dst: address, ipi_addr: address };
        libc::CMSG_DATA(control).cast::<libc::in_pktinfo>().write_unaligned(info);
        header.msg_controllen = space;
    }
}

replace! {
    /// Knows addresses and `localhost`, and asks no name server.
    fn getaddrinfo(name: *const c_char, service: *const c_char, hints: *const addrinfo, found: *mut *mut addrinfo) -> c_int {
        let is_local = !name.is_null() && CStr::from_ptr(name) == c"localhost";
        let name = if is_local { c"127.0.0.1".as_ptr() } else { name };
        let mut numeric: addrinfo = hints.as_ref().copied().unwrap_or(std::mem::zeroed());
        numeric.ai_flags = libc::AI_NUMERICHOST;
        let hints = &raw const numeric;
        Some(real::call!(getaddrinfo(
            name: *const c_char, service: *const c_char, hints: *const addrinfo, found: *mut *mut addrinfo
        ) -> c_int))
    }
}
