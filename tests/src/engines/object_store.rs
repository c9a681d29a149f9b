//! [`ObjectStore`]: SeaweedFS as an S3 server with one bucket. A namespace has room for one, since its ports are fixed.

use std::path::Path;
use std::{env, fs};

use tempfile::{NamedTempFile, TempDir};

use super::{FaultProxy, READY, words};
use crate::net::Space;
use crate::node::Setup;
use crate::process::{self, Daemon, Finished, Signal};
use crate::tools;

/// The name of the bucket.
pub const BUCKET: &str = "registry";

/// The secret half of the only access key.
pub const SECRET_KEY: &str = "bucket-secret-of-the-tests";

const ACCESS_KEY: &str = "PORTOLANTESTS";
const REGION: &str = "us-east-1";
const PORT: u16 = 8333;

/// The server's parts talk over sockets with fixed names in `/tmp`, so its folder is mounted there. The program is opened
/// first, because the mount may hide it.
const START: &str = r#"exec 3<"$0" && mount --bind "$1" /tmp && TMPDIR=/tmp exec /proc/self/fd/3 -logtostderr server \
    -dir=/tmp -ip=127.0.0.1 -s3 -s3.port.iceberg=0 -master.peers=none -master.telemetry=false -volume.max=100"#;

/// A running S3 server. Its own requests bypass the proxy.
#[derive(Debug)]
pub struct ObjectStore {
    /// The nodes' way to the server.
    pub proxy: FaultProxy,
    space: Space,
    _daemon: Daemon,
    _folder: TempDir,
}

impl ObjectStore {
    /// Starts the server, and waits until it stores objects.
    pub fn start(space: &Space) -> Self {
        Self::start_in(space, &env::temp_dir())
    }

    /// The same, with its data below `parent`.
    pub fn start_in(space: &Space, parent: &Path) -> Self {
        let folder = tempfile::tempdir_in(parent).expect("a temporary directory");
        let mut arguments = words("--mount sh -c");
        arguments.extend([
            START.into(),
            tools::require("weed").display().to_string(),
            folder.path().display().to_string(),
        ]);
        let (program, log) = (tools::require("unshare"), folder.path().join("log"));
        let mut daemon =
            space.inside(|| Daemon::start("SeaweedFS", &program, &arguments, &variables(PORT), &log, Signal::Kill));
        daemon.await_ready(READY, || space.inside(|| std::net::TcpStream::connect(("127.0.0.1", PORT))).ok());
        // The server takes a first write at once, and holds or refuses the next ones until it has run for 15 s.
        let write = ("/ready", "-X PUT -d yes -H Content-Type:text/plain");
        for (path, arguments) in [("", "-X PUT"), write, write, ("/ready", "-X DELETE")] {
            let arguments: Vec<&str> = arguments.split(' ').collect();
            daemon.await_ready(READY, || request(space, path, &arguments).succeeded().then_some(()));
        }
        Self { proxy: FaultProxy::start(space, PORT), space: space.clone(), _daemon: daemon, _folder: folder }
    }

    /// The value of `storage.bucket` for a prefix.
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// The variables of a client that goes through the proxy.
    pub fn environment(&self) -> Vec<(String, String)> {
        variables(self.proxy.port())
    }

    /// The variables of a client that bypasses the proxy.
    pub fn direct_environment(&self) -> Vec<(String, String)> {
        variables(PORT)
    }

    /// The setup of a node that keeps its blobs under `prefix`.
    pub fn setup(&self, prefix: &str) -> Setup {
        let mut setup = Setup { space: Some(self.space.clone()), environment: self.environment(), ..Setup::default() };
        setup.set("PORTOLAN__STORAGE__BUCKET", &self.url(prefix));
        setup
    }

    /// The whole names of the objects that begin with `prefix`.
    pub fn objects(&self, prefix: &str) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        loop {
            let query = format!("?marker={}&prefix={prefix}", names.last().map_or("", String::as_str));
            let page = request(&self.space, &query.replace('/', "%2F"), &[]).expect_success().stdout();
            names.extend(page.split("<Key>").skip(1).filter_map(|rest| Some(rest.split_once('<')?.0.to_owned())));
            if !page.contains("<IsTruncated>true") {
                return names;
            }
        }
    }

    /// Reads an object.
    pub fn get(&self, name: &str) -> Vec<u8> {
        let file = NamedTempFile::new().expect("a temporary file");
        request(&self.space, &format!("/{name}"), &["-o", &file.path().to_string_lossy()]).expect_success();
        fs::read(file.path()).expect("curl wrote the object")
    }

    /// Writes an object.
    pub fn put(&self, name: &str, bytes: &[u8]) {
        let file = NamedTempFile::new().expect("a temporary file");
        fs::write(file.path(), bytes).expect("the file is written");
        request(&self.space, &format!("/{name}"), &["-T", &file.path().to_string_lossy()]).expect_success();
    }

    /// Deletes an object.
    pub fn delete(&self, name: &str) {
        request(&self.space, &format!("/{name}"), &["-X", "DELETE"]).expect_success();
    }
}

fn variables(port: u16) -> Vec<(String, String)> {
    let endpoint = format!("http://127.0.0.1:{port}");
    [("ACCESS_KEY_ID", ACCESS_KEY), ("SECRET_ACCESS_KEY", SECRET_KEY), ("REGION", REGION), ("ENDPOINT_URL", &endpoint)]
        .map(|(name, value)| (format!("AWS_{name}"), value.to_owned()))
        .to_vec()
}

fn request(space: &Space, path: &str, more: &[&str]) -> Finished {
    let mut arguments = words(&format!(
        "-sS --fail-with-body --aws-sigv4 aws:amz:{REGION}:s3 -u {ACCESS_KEY}:{SECRET_KEY} \
         -H x-amz-content-sha256:UNSIGNED-PAYLOAD http://127.0.0.1:{PORT}/{BUCKET}{path}"
    ));
    arguments.extend(more.iter().map(ToString::to_string));
    space.inside(|| process::run(&tools::require("curl"), &arguments, &[], None))
}
