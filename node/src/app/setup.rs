//! The node's side of `portolan init` and `portolan join`: it stores their keys in the data directory, and starts again.
//!
//! The node does this itself, so it works the same under any service manager. It serves until the new configuration is
//! checked and the inviting site has admitted it, so a failed request changes nothing.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;

use base::config::read::{SETUP, read_with_setup};
use base::config::{HostPattern, USUAL_MESH_LISTEN};
use base::os::SocketPath;
use cli::setup::{SETUP_SOCKET, SetupReply, SetupRequest};
use protocol::trust::MeshTrust;
use site::invitation::InvitationToken;
use site::membership::leaving::has_left;
use storage::meta::MeshMembership;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::UnixListener;

use super::sites::{Retry, check_may_join, decide_join};
use super::*;

const HTTPS_PORT: u16 = 443;
const MAX_REQUEST: u64 = 128 * 1024;
const MAX_SETUP: u64 = 1 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The keys of the file [`SETUP`], by their dotted names.
type Keys = BTreeMap<String, toml::Value>;

/// Binds the socket. Its folder admits only the node's user, and the caller holds the directory's lock.
pub(super) fn listen(data: &Path) -> Option<UnixListener> {
    let path = data.join(SETUP_SOCKET);
    drop(std::fs::remove_file(&path));
    let listener = SocketPath::of(&path).and_then(|path| UnixListener::bind(path.path()));
    let listener = listener.and_then(|it| std::fs::set_permissions(&path, Permissions::from_mode(0o600)).map(|()| it));
    listener.inspect_err(|error| tracing::warn!(%error, "`portolan init` and `join` can't reach this node")).ok()
}

/// Answers one request at a time. Returns when the node has to start again.
pub(super) async fn until_changed(node: &Node, listener: Option<&UnixListener>) {
    let Some(listener) = listener else { return std::future::pending().await };
    let clock = &node.storage.env.clock;
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            clock.sleep(Duration::from_secs(1)).await;
            continue;
        };
        let (reader, writer) = stream.into_split();
        let (mut reader, mut line) = (BufReader::new(reader.take(MAX_REQUEST)), String::new());
        // Replies are a few short lines, which the socket's buffer holds.
        let reply = |reply: SetupReply| drop(writer.try_write(reply.to_line().as_bytes()));
        clock.within(REQUEST_TIMEOUT, reader.read_line(&mut line)).await;
        drop(writer.writable().await);
        let Some(request) = SetupRequest::from_line(&line) else {
            reply(SetupReply::Failed("the node runs another version: restart it".into()));
            continue;
        };
        let mut progress = |line: &str| reply(SetupReply::Progress(line.into()));
        let outcome = tokio::select! {
            outcome = apply(node, &request, &mut progress) => outcome,
            // The command was interrupted while it waited for an approval.
            _ = reader.read_u8() => continue,
        };
        let restarts = outcome == Ok(true);
        reply(outcome.map_or_else(SetupReply::Failed, |restarts| SetupReply::Done { restarts }));
        if restarts {
            return tracing::info!("the setup has changed: starting again");
        }
    }
}

/// Returns whether anything has changed.
async fn apply(node: &Node, request: &SetupRequest, progress: &mut dyn FnMut(&str)) -> Result<bool, String> {
    let NodeStorage { config, env, store, secret, .. } = &*node.storage;
    let mut keys = stored_keys(config)?;
    let present_port = mesh_port(config).filter(|_| !request.mesh_hosts.is_empty());
    let mut mesh = mesh_keys(&request.mesh_hosts, request.mesh_port.or(present_port));
    mesh.extend(request.upgrade_keys.iter().map(|pem| ("upgrade.keys".into(), pem.as_str().into())));
    keys.extend(mesh.clone());
    mesh.extend(keys.get_key_value("upgrade.keys").map(|(key, value)| (key.clone(), value.clone())));
    let Some(token) = &request.token else {
        keys.extend(https_keys(config, &request.https_hosts, request.https_port));
        return store_keys(node, &keys, progress);
    };
    let token: InvitationToken = token.parse().map_err(|error| MeshStart::from(error).to_string())?;
    let membership = store.meta().membership();
    let is_out = site::was_removed(store.meta()) || has_left(store.meta()).map_err(|error| error.to_string())?;
    if membership.root == token.root && !is_out {
        let site = membership.site().unwrap_or_default();
        progress(&format!("this node is already the site {site} of that mesh, so the token is not used"));
        keys.extend(https_keys(config, &https_hosts(&membership), request.https_port));
        return store_keys(node, &keys, progress);
    }
    check_may_join(config, env, store.meta(), &node.handles.model, request.with_data)
        .map_err(|error| error.to_string())?;
    // The next start must not fail once the token is spent.
    let listen = request.https_port.map(|port| ("http.listen".into(), format!("127.0.0.1:{port}").into()));
    let usual = [("mesh.listen".into(), USUAL_MESH_LISTEN.into())];
    check(node, &usual.into_iter().chain(mesh.clone()).chain(listen).collect())?;
    let joined = decide_join(config, env, secret, &token, Retry::ForApproval, progress).await;
    let membership = joined.map_err(|error| error.to_string())?;
    mesh.extend(https_keys(config, &https_hosts(&membership), request.https_port));
    if let Err(cause) = store_keys(node, &mesh, progress) {
        progress(&format!("HTTPS and upgrades are not turned on: {cause}. Mend that, and repeat this command"));
    }
    Ok(true)
}

/// The single hosts among those that a site's grant allows in its certificate.
fn https_hosts(membership: &MeshMembership) -> Vec<String> {
    let trust = MeshTrust::from_records(membership.root, &membership.chain);
    let names = trust.grant(&membership.grant).map(|grant| site::ca::names_of(&grant.site, &grant.labels));
    let always = site::ca::names_of("", []);
    names.into_iter().flatten().filter(|name| !always.contains(name) && !name.contains('/')).collect()
}

fn port_of(listen: &str) -> Option<u16> {
    listen.parse::<SocketAddr>().ok().map(|it| it.port())
}

fn mesh_port(config: &Config) -> Option<u16> {
    port_of(config.mesh.listen.as_deref().unwrap_or(USUAL_MESH_LISTEN))
}

/// The address to listen on for these hosts.
fn listen_address(hosts: &[String], port: u16) -> SocketAddr {
    let addresses = || hosts.iter().map(|host| if host == "localhost" { "127.0.0.1" } else { host }.parse::<IpAddr>());
    let ip = match addresses().next() {
        Some(Ok(first)) if addresses().all(|it| it.is_ok_and(|it| it.is_loopback())) => first,
        _ if addresses().any(|it| it.is_ok_and(|it| it.is_ipv6())) => [0_u16; 8].into(),
        _ => [0_u8; 4].into(),
    };
    SocketAddr::new(ip, port)
}

fn mesh_keys(hosts: &[String], port: Option<u16>) -> Keys {
    let Some(port) = port else { return Keys::new() };
    if hosts.is_empty() {
        return [("mesh.listen".into(), format!("0.0.0.0:{port}").into())].into();
    }
    let with_port = |host: &String| match host.parse() {
        Ok(HostPattern::Address(ip, _)) => SocketAddr::new(ip, port).to_string(),
        Ok(HostPattern::Name(_)) | Err(_) => format!("{host}:{port}"),
    };
    let (listen, advertise) = (listen_address(hosts, port), Vec::from_iter(hosts.iter().map(with_port)).join(","));
    [("mesh.listen".into(), listen.to_string().into()), ("mesh.advertise".into(), advertise.into())].into()
}

/// Without a port, a plain listener moves to 443 if the node can have that.
fn https_keys(config: &Config, hosts: &[String], port: Option<u16>) -> Keys {
    let usual = || !config.http.is_secure() && TcpListener::bind(listen_address(hosts, HTTPS_PORT)).is_ok();
    let port = port.or_else(|| usual().then_some(HTTPS_PORT)).or_else(|| port_of(&config.http.listen));
    let Some(port) = port.filter(|_| !hosts.is_empty()) else { return Keys::new() };
    let listen = listen_address(hosts, port).to_string();
    [("http.listen".into(), listen.into()), ("http.names".into(), hosts.join(",").into())].into()
}

fn stored_keys(config: &Config) -> Result<Keys, String> {
    let path = config.storage.data.join(SETUP);
    let text = match config::text::read(&path, MAX_SETUP) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(format!("{}: {error}", path.display())),
        text => text.unwrap_or_default(),
    };
    from_text(&text).map_err(|error| format!("{}: {error}", path.display()))
}

fn from_text(text: &str) -> Result<Keys, toml::de::Error> {
    let sections: BTreeMap<String, toml::Table> = toml::from_str(text)?;
    let mut keys = Keys::new();
    for (section, table) in sections {
        keys.extend(table.into_iter().map(|(key, value)| (format!("{section}.{key}"), value)));
    }
    Ok(keys)
}

fn to_text(keys: &Keys) -> String {
    let lines: String = keys.iter().map(|(key, value)| format!("{key} = {value}\n")).collect();
    format!("# Written by `portolan init` or `portolan join`. The configuration file overrides it.\n{lines}")
}

/// The configuration of the next start with these keys, if it is valid and its ports are free.
fn check(node: &Node, keys: &Keys) -> Result<Config, String> {
    let config = &*node.storage.config;
    let next = read_with_setup(config.request(), Some(&to_text(keys)))
        .map_err(|errors| Vec::from_iter(errors.iter().map(ToString::to_string)).join("; "))?
        .config;
    upgrade::check_config(&next)?;
    let own = [port_of(&config.http.listen), node.handles.site.member().and_then(|_| mesh_port(config))];
    for (listen, is_mesh) in [(Some(&next.http.listen), false), (next.mesh.listen.as_ref(), true)] {
        if let Some(listen) = listen.filter(|it| !own.contains(&port_of(it))) {
            let udp = || if is_mesh { UdpSocket::bind(listen).map(drop) } else { Ok(()) };
            let flag = if is_mesh { "--mesh-port" } else { "--port" };
            let bound = TcpListener::bind(listen).and_then(|_| udp());
            bound.map_err(|error| format!("the node can't listen on {listen}: {error}. Choose another {flag}"))?;
        }
    }
    Ok(next)
}

/// Returns whether the keys change the node's configuration.
fn store_keys(node: &Node, keys: &Keys, progress: &mut dyn FnMut(&str)) -> Result<bool, String> {
    let NodeStorage { config, env, .. } = &*node.storage;
    let (next, data) = (check(node, keys)?, &config.storage.data);
    for (key, in_force) in [
        ("http.listen", Some(&next.http.listen)),
        ("http.names", next.http.names.as_ref()),
        ("mesh.listen", next.mesh.listen.as_ref()),
        ("mesh.advertise", next.mesh.advertise.as_ref()),
        ("upgrade.keys", next.upgrade.keys.as_ref()),
    ] {
        if let Some(value) = keys.get(key).filter(|value| value.as_str() != in_force.map(String::as_str)) {
            progress(&format!("warning: {key} = {value} does not apply: the node's configuration overrides it"));
        }
    }
    let (part, path) = (data.join(format!("{SETUP}.part")), data.join(SETUP));
    let write = || {
        let file = env.fs.open(&part, Access::Create)?;
        file.set_len(0)?;
        file.write_all_at(to_text(keys).as_bytes(), 0)?;
        file.sync()?;
        env.fs.rename(&part, &path)?;
        env.fs.sync_dir(data)
    };
    write().map_err(|error| format!("{} can't be written: {error}", path.display()))?;
    if next.http != config.http
        && let Ok(listen) = next.http.listen.parse::<SocketAddr>()
        && listen.port() != 0
    {
        node.services.admin.moves_to(WelcomeAddress::of(&next, listen, &env.process.host_name()).url);
    }
    Ok((&next.http, &next.mesh, &next.upgrade) != (&config.http, &config.mesh, &config.upgrade))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_keys_are_read_back_whatever_they_hold() {
        let mut keys = mesh_keys(&["hq.test".into()], Some(7420));
        keys.insert("upgrade.keys".into(), "# \"a\" \u{200b}\nkey = AA==\r\n".into());
        assert_eq!(from_text(&to_text(&keys)).unwrap(), keys);
    }

    #[test]
    fn listeners_follow_the_hosts() {
        for (hosts, listen, advertise) in [
            ("hq.example.org", "0.0.0.0:7420", "hq.example.org:7420"),
            ("127.0.0.2", "127.0.0.2:7420", "127.0.0.2:7420"),
            ("localhost", "127.0.0.1:7420", "localhost:7420"),
            ("127.0.0.1 10.0.0.1", "0.0.0.0:7420", "127.0.0.1:7420,10.0.0.1:7420"),
            ("hq.test 2001:db8::1", "[::]:7420", "hq.test:7420,[2001:db8::1]:7420"),
        ] {
            let keys = mesh_keys(&Vec::from_iter(hosts.split(' ').map(String::from)), Some(7420));
            let mesh = config::load::parse_text(&to_text(&keys)).unwrap().config.mesh;
            assert_eq!((mesh.listen.as_deref(), mesh.advertise.as_deref()), (Some(listen), Some(advertise)));
        }
    }
}
