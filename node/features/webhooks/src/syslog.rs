//! Forwards this site's audit log to a syslog server (RFC 5424). State: the position of the last entry that the server
//! received.

use std::error::Error as _;
use std::fmt::Write as _;
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::report;
use client::{LogConnection, RemoteOrigin, UpstreamError};
use protocol::url::UrlParts;
use storage::audit::{AuditEntry, AuditOutcome};
use storage::local_table;

use crate::Webhooks;

// The last forwarded entry, while a server is set. If it is unreadable, the log is sent again.
local_table!(pub(super) CURSOR: u64 = "syslog-cursor", JSON, Assume(0));

const SETTING: &str = "audit_log_forward_endpoint";

/// The entries read at once, and the most such reads before they are confirmed.
const PAGE: usize = 512;
const PAGES: usize = 16;

/// Entries count as received once TCP has acknowledged them, and the connection has stayed open for this long after them.
const CONFIRMED_AFTER: Duration = Duration::from_secs(1);

const BACKOFF: Backoff = Backoff::seconds(1, 30);
const FAILURE: &str = "the audit log can't be forwarded; this is tried again";

/// The default size limit of rsyslog, minus the header. A longer entry is sent without its `before` and `after`.
const MAX_MESSAGE: usize = 7600;

/// The facility "log audit", and the severities "warning" and "informational".
const FACILITY: u8 = 13;
const SEVERITIES: (u8, u8) = (4, 6);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transport {
    Tcp,
    Tls,
    Udp,
}

/// The address of a syslog server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyslogEndpoint {
    transport: Transport,
    origin: RemoteOrigin,
}

impl SyslogEndpoint {
    /// Reads `HOST:PORT`, which is TCP as in Harbor, or the same after `tcp://`, `tls://` or `udp://`. The port is optional.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim().trim_end_matches('/').to_ascii_lowercase();
        let UrlParts { scheme, rest: address, .. } = UrlParts::of(&text);
        let (transport, scheme, port) = match scheme.unwrap_or("tcp") {
            "tcp" => (Transport::Tcp, "http", 514),
            "tls" => (Transport::Tls, "https", 6514),
            "udp" => (Transport::Udp, "http", 514),
            _ => return None,
        };
        let has_port = address.rsplit(']').next().is_some_and(|end| end.contains(':'));
        let port = if has_port { String::new() } else { format!(":{port}") };
        Some(Self { transport, origin: format!("{scheme}://{address}{port}").parse().ok()? })
    }

    /// Frames an entry for this transport: a line for TCP, length-prefixed for TLS (RFC 5425), bare for UDP.
    fn frame(&self, entry: &AuditEntry, host: &str) -> String {
        let severity = if entry.told.outcome == AuditOutcome::Done { SEVERITIES.1 } else { SEVERITIES.0 };
        let mut json = serde_json::json!(entry);
        json["chain"] = entry.chain.to_string().into();
        if in_ascii(&json).len() > MAX_MESSAGE {
            (json["told"]["before"], json["told"]["after"]) = Default::default();
        }
        let json = in_ascii(&json);
        let (priority, time, kind) =
            (FACILITY * 8 + severity, api_types::time(entry.act.at), entry.told.event_type().name());
        let message = format!("<{priority}>1 {time} {host} portolan - {kind:.32} - {json}");
        match self.transport {
            Transport::Tcp => message + "\n",
            Transport::Tls => format!("{} {message}", message.len()),
            Transport::Udp => message,
        }
    }
}

/// JSON in ASCII. RFC 5424 wants a byte order mark before UTF-8, and many readers of JSON refuse one.
fn in_ascii(json: &serde_json::Value) -> String {
    let mut text = String::new();
    for unit in json.to_string().encode_utf16() {
        if let Some(byte) = u8::try_from(unit).ok().filter(u8::is_ascii) {
            text.push(char::from(byte));
        } else {
            let _ = write!(text, "\\u{unit:04x}");
        }
    }
    text
}

impl Webhooks {
    fn syslog_endpoint(&self) -> Option<SyslogEndpoint> {
        SyslogEndpoint::parse(&self.model.read(|snapshot| snapshot.configured_text(SETTING))?)
    }

    /// Forwards the audit log while a server is set, for as long as the node runs.
    pub async fn forward_audit(&self) {
        let (audit, meta) = (self.audit.log(), self.store.meta());
        let mut stored = CURSOR.get(meta, "").unwrap_or(Some(0));
        let (mut confirmed, mut pause) = (stored.unwrap_or(u64::MAX).min(audit.last()), BACKOFF.first);
        let mut connection = None;
        let mut entries = audit.changes();
        let mut settings = self.model.changes();
        loop {
            // Read before the setting, so the entry about the setting is the first that is forwarded.
            let last = audit.last();
            let endpoint = self.syslog_endpoint();
            let wanted = endpoint.as_ref().map(|_| confirmed);
            if wanted != stored {
                let write = wanted.map_or_else(|| CURSOR.removal(""), |position| CURSOR.row("", &position));
                stored = if meta.put_locals(vec![write]).await.is_ok() { wanted } else { stored };
            }
            let Some(endpoint) = endpoint else {
                (confirmed, connection, pause) = (last, None, BACKOFF.first);
                report(FAILURE, Ok::<_, String>(()));
                self.clock.sleep(BACKOFF.first).await;
                if stored.is_none() {
                    // `confirmed` has to follow the log, or a new server would get older entries.
                    tokio::select! {
                        _ = entries.changed() => {}
                        _ = settings.changed() => {}
                    }
                }
                continue;
            };
            let sent = self.forward_after(confirmed, endpoint, &mut connection).await;
            let sent =
                sent.map_err(|error| error.source().map_or(error.to_string(), |cause| format!("{error}: {cause}")));
            if let Some(sent) = report(FAILURE, sent) {
                (confirmed, pause) = (sent, BACKOFF.first);
            } else {
                self.clock.sleep(pause).await;
                pause = BACKOFF.after(pause);
            }
        }
    }

    /// Sends the entries after a position, and returns the position that is confirmed then. A failure drops the connection.
    async fn forward_after(
        &self,
        mut position: u64,
        endpoint: SyslogEndpoint,
        connection: &mut Option<(SyslogEndpoint, LogConnection)>,
    ) -> Result<u64, UpstreamError> {
        let mut open = match connection.take().filter(|(known, _)| *known == endpoint) {
            Some((_, open)) => open,
            None => self.cache.log_connection(endpoint.origin.clone(), endpoint.transport == Transport::Udp).await?,
        };
        let (host, confirmed) = (self.syslog_host(), position);
        for _ in 0..PAGES {
            let entries = self.audit.log().after(position, PAGE).await;
            let entries = report("the audit log can't be read for forwarding", entries).unwrap_or_default();
            // The setting may have changed while this connected or sent. Later entries are for the new server.
            if self.syslog_endpoint().is_some_and(|current| current != endpoint) {
                break;
            }
            for entry in &entries {
                open.send(endpoint.frame(entry, &host).as_bytes()).await?;
                position = entry.seq;
            }
            if entries.len() < PAGE {
                break;
            }
        }
        open.stays_open(CONFIRMED_AFTER).await?;
        if position != confirmed {
            open.acknowledged(CONFIRMED_AFTER).await?;
        }
        *connection = Some((endpoint, open));
        Ok(position)
    }

    /// The site's name, or outside a mesh the host of the node's URL.
    fn syslog_host(&self) -> String {
        let of_url = || Some(self.own_url()?.parse::<RemoteOrigin>().ok()?.host().to_owned());
        let name = Some(self.site.name()).filter(|name| !name.is_empty()).or_else(of_url).unwrap_or_else(|| "-".into());
        name.replace(|c: char| !c.is_ascii_graphic(), "_")
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn entries_are_ascii_and_say_the_same() {
        let json = serde_json::json!({ "name": "größe\u{2028}\u{1f6a2}\n" });
        assert!(in_ascii(&json).is_ascii());
        assert_eq!(serde_json::from_str::<serde_json::Value>(&in_ascii(&json)).unwrap(), json);
    }

    #[test]
    fn endpoints_are_read_as_people_type_them() {
        let read =
            |text| SyslogEndpoint::parse(text).map(|it| (it.transport, it.origin.host().to_owned(), it.origin.port()));
        assert_eq!(read("harbor-log:10514"), Some((Transport::Tcp, "harbor-log".into(), 10514)));
        assert_eq!(read(" TLS://Logs.example/"), Some((Transport::Tls, "logs.example".into(), 6514)));
        assert_eq!(read("udp://[::1]"), Some((Transport::Udp, "::1".into(), 514)));
        for bad in ["", "http://logs.example", "logs.example:x", "logs.example:514/path", "ann@logs.example"] {
            assert_eq!(read(bad), None, "{bad}");
        }
    }
}
