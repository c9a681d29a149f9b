//! The request by which a command changes the setup of this machine's node: one line of JSON, and lines in reply.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;

use base::os::SocketPath;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::failure::{Code, Failure};

/// The socket in the data directory. It is apart from the API, which other sites can reach.
pub const SETUP_SOCKET: &str = "run/setup.sock";

/// A change of the node's setup.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[expect(missing_debug_implementations, reason = "the token is a secret")]
pub struct SetupRequest {
    /// The hosts at which other sites reach the node.
    pub mesh_hosts: Vec<String>,
    /// Default: the present port, or the usual one.
    pub mesh_port: Option<u16>,
    /// The hosts at which clients reach it. With a token, the site's labels name them.
    pub https_hosts: Vec<String>,
    /// Default: 443 if it is free, or else the present port.
    pub https_port: Option<u16>,
    /// An invitation or an enrolment key.
    pub token: Option<String>,
    /// Whether a node with content may join.
    pub with_data: bool,
    /// The public keys that sign releases, as PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade_keys: Option<String>,
}

/// A line of the response.
#[derive(Debug, Serialize, Deserialize)]
pub enum SetupReply {
    /// An instruction or a warning for the user.
    Progress(String),
    /// Nothing has changed, for this reason.
    Failed(String),
    /// The setup is stored.
    Done {
        /// Whether the node starts again to apply it.
        restarts: bool,
    },
}

impl SetupReply {
    /// The reply on the wire.
    #[must_use]
    pub fn to_line(&self) -> String {
        format!("{}\n", json!(self))
    }
}

impl SetupRequest {
    /// `None` for a request of another version.
    #[must_use]
    pub fn from_line(line: &str) -> Option<Self> {
        serde_json::from_str(line).ok()
    }

    /// Returns whether the node starts again.
    pub(super) fn send(&self, data: &Path, progress: &mut dyn FnMut(&str)) -> Result<bool, Failure> {
        let stream = SocketPath::of(&data.join(SETUP_SOCKET)).and_then(|path| UnixStream::connect(path.path()));
        let sent = stream.and_then(|mut stream| writeln!(stream, "{}", json!(self)).map(|()| stream));
        let stream = sent.map_err(|error| {
            Failure::new(Code::Refused, format!("this node can't be set up by a command: {error}"))
                .next("restart it if it was upgraded; a site of several nodes is set up in its configuration file")
        })?;
        for line in BufReader::new(stream).lines().map_while(Result::ok) {
            match serde_json::from_str(&line) {
                Ok(SetupReply::Progress(line)) => progress(&line),
                Ok(SetupReply::Failed(cause)) => return Err(Failure::new(Code::Refused, cause)),
                Ok(SetupReply::Done { restarts }) => return Ok(restarts),
                Err(_) => {}
            }
        }
        Err(Failure::new(Code::Unreachable, "the node has stopped").next("start it, and repeat this command"))
    }
}
