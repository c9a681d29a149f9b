//! [`Database`]: Debian's PostgreSQL with one database, whose owner is no superuser and needs a password.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{FaultProxy, READY, words};
use crate::net::Space;
use crate::process::{self, Daemon, Finished, Signal};
use crate::{port, tools};

/// The password of the user `portolan`.
pub const DATABASE_PASSWORD: &str = "database-secret-of-the-tests";

/// The arguments of `setpriv`. PostgreSQL refuses to run as root, and a change of user clears the parent-death signal.
const UNPRIVILEGED: &str = "--reuid nobody --regid nogroup --clear-groups --pdeathsig QUIT";

const ACCESS: &str = "host all,replication postgres 127.0.0.0/8 trust\nhost all all 127.0.0.0/8 scram-sha-256\n";

/// A database server.
#[derive(Debug)]
pub struct Database {
    /// The nodes' way to the server.
    pub proxy: FaultProxy,
    /// `None` between [`Database::crash`] and [`Database::restart`].
    daemon: Option<Daemon>,
    settings: Vec<String>,
    space: Space,
    port: u16,
    folder: TempDir,
}

impl Database {
    /// Starts a server with the default settings.
    pub fn start(space: &Space) -> Self {
        Self::with(space, &[])
    }

    /// Starts a server with settings of the form `fsync=off`.
    pub fn with(space: &Space, settings: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a temporary directory");
        process::output("chown", &["nobody", &folder.path().to_string_lossy()]);
        let (port, settings) = (port::free(), settings.iter().map(|setting| format!("--{setting}")).collect());
        let proxy = FaultProxy::start(space, port);
        let mut database = Self { proxy, daemon: None, settings, space: space.clone(), port, folder };
        let arguments = database.command("initdb", "-U postgres --no-sync --no-locale -E UTF8");
        process::run(&tools::require("setpriv"), &arguments, &[], Some(Path::new("/"))).expect_success();
        fs::write(database.data().join("pg_hba.conf"), ACCESS).expect("the access rules are written");
        database.restart();
        database.sql(&format!(
            "create user portolan password '{DATABASE_PASSWORD}'; alter database postgres owner to portolan"
        ));
        database
    }

    /// Starts an asynchronous standby of this server.
    pub fn standby(&self) -> Self {
        let (folder, port) = (tempfile::tempdir().expect("a temporary directory"), port::free());
        process::output("chown", &["nobody", &folder.path().to_string_lossy()]);
        let (proxy, settings) = (FaultProxy::start(&self.space, port), self.settings.clone());
        let mut standby = Self { proxy, daemon: None, settings, space: self.space.clone(), port, folder };
        let arguments =
            standby.command("pg_basebackup", &format!("-h 127.0.0.1 -p {} -U postgres -R -N -c fast", self.port));
        self.space
            .inside(|| process::run(&tools::require("setpriv"), &arguments, &[], Some(Path::new("/"))))
            .expect_success();
        standby.restart();
        standby
    }

    /// Ends this server, and promotes a standby at its address.
    pub fn fail_over(&mut self, mut standby: Self) {
        self.crash();
        standby.restart();
        standby.sql("select pg_promote()");
        standby.crash();
        std::mem::swap(&mut self.folder, &mut standby.folder);
        self.restart();
    }

    /// The server's data directory.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// The server's own port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The value of `cluster.database` that leads through the proxy.
    pub fn url(&self) -> String {
        self.url_at(self.proxy.port())
    }

    /// The same for another port.
    pub fn url_at(&self, port: u16) -> String {
        format!("postgres://portolan:{DATABASE_PASSWORD}@127.0.0.1:{port}/postgres")
    }

    /// Runs statements as the superuser, and returns their rows with `|` between the columns.
    #[track_caller]
    pub fn sql(&self, statements: &str) -> String {
        psql(&self.space, self.port, statements).expect_success().stdout().trim_end().to_owned()
    }

    /// Ends the server without a checkpoint, so that its next start is a recovery.
    pub fn crash(&mut self) {
        self.daemon = None;
    }

    /// Starts the server on the same data and port.
    pub fn restart(&mut self) {
        self.crash();
        let options = format!("-p {} -h 127.0.0.1 --unix_socket_directories= --shared_buffers=32MB", self.port);
        let arguments = [self.command("postgres", &options), self.settings.clone()].concat();
        let (program, log) = (tools::require("setpriv"), self.folder.path().join("log"));
        let mut daemon =
            self.space.inside(|| Daemon::start("PostgreSQL", &program, &arguments, &[], &log, Signal::Quit));
        daemon.await_ready(READY, || psql(&self.space, self.port, "select").succeeded().then_some(()));
        self.daemon = Some(daemon);
    }

    fn command(&self, name: &str, options: &str) -> Vec<String> {
        let mut arguments = words(&format!("{UNPRIVILEGED} {} {options} -D", program(name).display()));
        arguments.push(self.data().display().to_string());
        arguments
    }
}

/// Debian keeps the programs in a folder for each version.
fn program(name: &str) -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let programs = versions.map(|version| version.path().join("bin").join(name));
    programs.filter(|program| program.exists()).max().expect("PostgreSQL is missing: run tests/setup")
}

fn psql(space: &Space, port: u16, statements: &str) -> Finished {
    let mut arguments = words(&format!("-XAtq -h 127.0.0.1 -p {port} -U postgres -d postgres -c"));
    arguments.push(statements.to_owned());
    space.inside(|| process::run(&program("psql"), &arguments, &[], None))
}
