//! The command line, with one file for each group of commands.
//!
//! A command gets a [`Session`] and returns an exit code or a [`Failure`]. Its dependencies on the running program
//! (clock, disk, serving) come in a [`CommandHost`]; this crate starts nothing itself. All output goes through
//! [`terminal`].

mod aliases;
mod annotation;
mod apply;
mod audit;
mod backup;
mod bundle;
mod certificate;
mod changes;
mod completions;
mod concurrent;
mod config;
mod config_files;
mod confirmed;
mod connection;
mod content;
mod deleted;
mod device_login;
mod discovery;
pub mod doctor;
mod each_site;
mod events;
mod examples;
pub mod exit;
pub mod failure;
mod field_flags;
mod file_images;
mod find;
mod findings;
pub mod format;
mod governed;
mod group;
mod help;
mod identity;
mod import;
mod job;
mod keep;
mod key;
mod kubernetes;
mod login;
mod logs;
mod maintenance;
mod member;
mod mesh;
mod mirror;
mod pasted;
pub mod plain;
mod policy;
mod policy_status;
mod prefetch;
mod problem;
mod programs;
mod project;
mod project_settings;
mod quota;
mod read_ahead;
mod readable;
mod record;
mod recover;
pub mod reference;
mod refusal;
mod release;
mod repeat;
mod replication;
mod restore;
mod retention;
mod robot;
mod role;
mod rollout;
mod scan;
mod screen;
mod secret;
mod security;
mod serve;
mod service;
mod settings;
pub mod setup;
mod status;
mod strangers;
mod support;
pub mod terminal;
mod transport;
mod typed;
mod user;
mod vocabulary;
mod wait;
mod warnings;
mod webhook;
pub mod welcome;
mod why;
mod workload;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use base::config::Config;
use base::config::load::{Flag, LoadedConfig};
use base::config::origin::ConfigOrigin;
use base::config::read::{ConfigRequest, read};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use protocol::io::{Clock, Entropy, FileSystem};

use connection::Connection;
use discovery::Place;
use exit::Exit;
use failure::{Code, Failure};
use terminal::{Format, Terminal};
use warnings::NodeWarnings;

pub use connection::SOCKET;
pub use discovery::WAITING;
pub use mirror::{ADDRESS, MIRROR_ADDRESS};

/// The program's services for commands. Created by `app`.
#[derive(Clone)]
pub struct CommandHost {
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The disk.
    pub file_system: Arc<dyn FileSystem>,
    /// Runs a node until it is stopped.
    pub serve: Run<()>,
    /// Rebuilds the index from the disk while no node runs. Returns a summary.
    pub rebuild_index: Run<String>,
    /// Accepts an invitation while no node runs. Returns the site's name.
    pub join: Join,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
}

/// A callback that accepts an invitation, with or without the node's existing data. It reports instructions for the
/// user line by line.
pub type Join = Arc<dyn Fn(Config, String, bool, &mut dyn FnMut(&str)) -> Result<String, String> + Send + Sync>;

/// A callback into the program, with a one-line error.
pub type Run<T> = Arc<dyn Fn(Config) -> Result<T, String> + Send + Sync>;

impl std::fmt::Debug for CommandHost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CommandHost").field("clock", &self.clock).finish_non_exhaustive()
    }
}

/// An edge registry for OCI artifacts.
///
/// A command acts on the node of this machine, through the socket in its data directory, or on the one at --server.
#[derive(Debug, Parser)]
#[command(name = "portolan", version, arg_required_else_help = true, max_term_width = 100)]
pub struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
    /// The arguments that name an image with a registry's host.
    #[arg(skip)]
    pasted: Vec<String>,
    /// The command's flags, each after the key of its field.
    #[arg(skip)]
    flags: Vec<(String, String)>,
}

/// The options of every command.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Common options")]
pub struct Global {
    /// Configuration file; FILE.d/*.toml is read after it.
    #[arg(long, global = true, value_name = "FILE", env = "PORTOLAN_CONFIG", hide_env_values = true)]
    config: Option<PathBuf>,
    /// Data directory of the node.
    #[arg(long, global = true, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Address of the node: HOST:PORT or a URL. Default, unless --data is given: PORTOLAN_SERVER, then the node in this
    /// folder or this machine's service, then the saved login.
    #[arg(long, global = true, value_name = "URL", conflicts_with = "data")]
    server: Option<String>,
    /// Run the command at this site of the mesh, or at each site of a selector such as tier=store.
    #[arg(id = "at_site", long = "site", global = true, value_name = "SITE")]
    site: Option<String>,
    /// User name. Default with --server: the user saved by `portolan login`, else admin. Default on the node's machine:
    /// the local operator, who has no account at other sites.
    #[arg(long, short, global = true, value_name = "NAME")]
    user: Option<String>,
    /// File with the password for --user, or - for stdin. Default: the variable PORTOLAN_PASSWORD.
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Trust only the CA certificates in this PEM file.
    #[arg(long, global = true, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Allow sending the password over plain HTTP to another machine.
    #[arg(long, global = true)]
    allow_plain: bool,
    /// Output format.
    #[arg(long, short, global = true, value_name = "FORMAT", default_value = "table")]
    output: Format,
    /// At a terminal, print every row and column unwrapped, as into a pipe.
    #[arg(long, global = true)]
    wide: bool,
    /// Do not print progress on stderr.
    #[arg(long, short, global = true)]
    quiet: bool,
    /// Answer every question with yes.
    #[arg(long, short, global = true)]
    yes: bool,
    /// The password, which is read once for all connections.
    #[arg(skip)]
    password: Arc<std::sync::OnceLock<api_types::Hidden>>,
    /// Whether the command only reads, so that it may run for several sites at once.
    #[arg(skip)]
    only_reads: bool,
}

impl Cli {
    /// Parses a command line, including the hidden aliases.
    fn read(line: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self, clap::Error> {
        let known = aliases::known(examples::added(Self::command()));
        let line: Vec<OsString> = line.into_iter().map(Into::into).collect();
        let mut known =
            if line.last().is_some_and(|word| word == "help") { help::long(known) } else { help::short(known) };
        let said = known.try_get_matches_from_mut(&line);
        let said = said.map_err(|error| aliases::with_project_tip(error, &known, line))?;
        let mut cli = Self::from_arg_matches(&said).map_err(|error| error.format(&mut known))?;
        cli.global.yes |= aliases::is_forced(&said);
        cli.global.only_reads = each_site::only_reads(&said);
        cli.pasted = pasted::names(&known, &said);
        cli.flags = field_flags::of_command(&known, &said);
        Ok(cli)
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node.
    Serve(serve::Serve),
    Init(setup::Init),
    Join(setup::Join),
    /// Show the status of a node. Exits with 7 if the node is degraded.
    Status,
    /// Check a node and its machine, and suggest fixes. Exits with 7 if a check fails.
    Doctor,
    SupportBundle(support::SupportBundle),
    Logs(logs::Logs),
    /// Collect garbage now.
    Gc(maintenance::Gc),
    /// Check every blob against its digest. Exits with 8 if a blob is damaged or missing.
    Scrub,
    /// Take a snapshot of the metadata now.
    Snapshot,
    /// Rebuild the metadata from the newest intact snapshot and the blobs. The node must be stopped.
    RebuildIndex,
    Recover(recover::Recover),
    /// Back up this machine's node while it runs: into one file, or incrementally into a folder or a bucket. Exits with 8 if the node has damaged blobs.
    Backup(backup::Backup),
    /// Restore a data directory from a back-up, and verify every byte.
    Restore(backup::Restore),
    /// Carry records and images to sites without a connection, in signed files.
    #[command(subcommand)]
    Bundle(bundle::Bundle),
    /// Manage projects.
    #[command(subcommand)]
    Project(project::Project),
    /// Download images from upstreams or other sites ahead of the first pull.
    Prefetch(prefetch::Prefetch),
    Keep(keep::Keep),
    /// Search projects, repositories and artifacts.
    Search(find::Find),
    /// Scan images for vulnerabilities, or show their scans.
    Scan(scan::Scan),
    /// List, run, stop and schedule the background jobs of a node.
    #[command(subcommand)]
    Job(job::JobCommand),
    /// Import content from another registry, an OCI image layout or Harbor.
    #[command(subcommand)]
    Import(import::Import),
    /// Configure this machine's container runtimes to pull through a node.
    #[command(subcommand)]
    Mirror(mirror::Mirror),
    /// Manage users.
    #[command(subcommand)]
    User(user::User),
    /// Manage groups of users.
    #[command(subcommand)]
    Group(group::Group),
    /// Connect directories and identity providers, test them, and move users between them.
    #[command(subcommand)]
    Identity(identity::Identity),
    /// Manage robots: accounts for programs.
    #[command(subcommand)]
    Robot(robot::Robot),
    /// Manage access keys: named, limited and expiring passwords for docker login.
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Manage the members of a project and their roles.
    #[command(subcommand)]
    Member(member::Members),
    /// Manage grants: roles that apply to some repositories only.
    #[command(subcommand)]
    Grant(member::Grants),
    /// Copy images between sites (policies), and to or from other registries (rules).
    #[command(subcommand)]
    Replication(governed::ReplicationCommand),
    #[command(hide = true)]
    CredentialProvider(workload::CredentialProvider),
    #[command(flatten)]
    Governed(governed::TopLevelCommand),
    /// Show or change the settings of the whole mesh. For one node's configuration, see `portolan config`.
    #[command(subcommand)]
    Settings(settings::Settings),
    /// Manage repositories.
    #[command(subcommand)]
    Repository(content::Repository),
    /// Inspect, copy, block and delete images and other artifacts.
    #[command(subcommand)]
    Artifact(content::Artifact),
    /// Show the mesh, and add or remove sites.
    #[command(subcommand)]
    Mesh(mesh::Mesh),
    /// Manage tags.
    #[command(subcommand)]
    Tag(record::Tags),
    /// List and resolve conflicting changes from different sites.
    #[command(subcommand)]
    Conflicts(record::Conflicts),
    /// List and acknowledge problems, and mark sites as closed.
    #[command(subcommand)]
    Problem(problem::Problem),
    /// List, restore or permanently remove deleted images.
    #[command(subcommand)]
    RecycleBin(deleted::Deleted),
    /// Read and verify the audit log.
    #[command(subcommand)]
    Audit(audit::Audit),
    /// List or follow the events of projects: pushes, pulls, deletes, scans and more. JSON output has one event per line.
    Events(events::Events),
    Rollout(rollout::Rollout),
    /// Explain an access decision or a pull.
    #[command(subcommand)]
    Why(why::Why),
    /// Create and update projects, accounts and permissions to match a file.
    Apply(apply::Apply),
    /// Print projects, accounts, rules and settings as a file for apply.
    Export(apply::Export),
    /// Log in to a node. The password is saved for later commands, in a file that only you can read.
    Login(login::In),
    /// Remove the saved login for a node.
    Logout(login::Out),
    /// Show or validate a node's configuration, or set keys for sites.
    #[command(subcommand)]
    Config(config::Configuration),
    /// Print a shell completion script.
    Completions(completions::Completions),
    /// Print the version of this program, or with --site that of a site's node.
    Version,
}

/// A running command.
#[derive(Debug)]
pub struct Session<'a> {
    host: &'a CommandHost,
    global: &'a Global,
    terminal: Terminal,
    warnings: NodeWarnings,
}

/// The configuration keys of a command that only has to find the data directory.
const DATA_KEYS: &[&str] = &["storage.data"];

/// The configuration keys of a command that opens the store of a stopped node.
const STORE_KEYS: &[&str] = &["storage", "gc", "limits", "proxy"];

impl Session<'_> {
    /// Loads only the keys that a command uses, so that a mistake in another key does not stop a restore.
    fn configuration_of(&self, keys: &'static [&'static str]) -> Result<LoadedConfig, Failure> {
        let load =
            |ignores_unknown| read(ConfigRequest { only: Some(keys), ignores_unknown, ..self.wanted(Vec::new()) });
        // A downloaded version may know keys that the installed program, which runs the commands, does not.
        load(false)
            .or_else(|errors| load(true).ok().filter(|loaded| self.runs_download(loaded)).ok_or(errors))
            .map_err(|errors| Failure::config(&errors))
    }

    /// Whether this machine's node runs a downloaded program.
    fn runs_download(&self, loaded: &LoadedConfig) -> bool {
        let is_default = matches!(loaded.origins.get("storage.data"), None | Some(ConfigOrigin::Default));
        let usual = service::data_directories().into_iter().filter(|_| is_default);
        let mut places = std::iter::once(loaded.config.storage.data.clone()).chain(usual);
        places.any(|data| upgrade::Programs::at(Arc::clone(&self.host.file_system), &data).has_downloaded())
    }

    /// The whole configuration, with the flags every command takes and `more`.
    fn configuration(&self, more: Vec<Flag>) -> Result<LoadedConfig, Failure> {
        read(self.wanted(more)).map_err(|errors| Failure::config(&errors))
    }

    fn wanted(&self, more: Vec<Flag>) -> ConfigRequest {
        let data = self.global.data.as_ref();
        let data = data.map(|data| Flag { name: "--data", key: "storage.data", value: data.display().to_string() });
        let flags = data.into_iter().chain(more).collect();
        ConfigRequest { file: self.global.config.clone(), flags, ..ConfigRequest::default() }
    }

    /// The URL of the node to act on; `None` for this machine's node.
    fn server(&self) -> Option<String> {
        // Read the variable by hand, so that it does not break local-only commands.
        let variable = || std::env::var("PORTOLAN_SERVER").ok().filter(|url| !url.is_empty());
        self.global.server.clone().or_else(|| if self.global.data.is_none() { variable() } else { None })
    }

    /// Returns the node to act on: the one specified, or else the nearest.
    fn place(&self) -> Result<Place, Failure> {
        self.server().map_or_else(|| self.near(), |url| Ok(Place::There(url)))
    }

    /// Returns the nearest node, ignoring any specified server.
    fn near(&self) -> Result<Place, Failure> {
        let loaded = self.configuration_of(DATA_KEYS)?;
        let data = loaded.config.storage.data;
        match loaded.origins.get("storage.data") {
            None | Some(ConfigOrigin::Default | ConfigOrigin::Mesh(_)) => discovery::find(&data),
            Some(ConfigOrigin::File(_) | ConfigOrigin::DropIn(_) | ConfigOrigin::Env(_) | ConfigOrigin::Flag(_)) => {
                Ok(Place::Here(data))
            }
        }
    }

    /// The data directory of this machine's node, for commands that read its files.
    fn data_directory(&self) -> Result<PathBuf, Failure> {
        match self.near() {
            Ok(Place::Here(data)) => Ok(data),
            Err(closed) if closed.code == Code::Denied => Err(closed),
            Ok(Place::There(_)) | Err(_) => Ok(self.configuration_of(DATA_KEYS)?.config.storage.data),
        }
    }

    /// The node to act on.
    fn connection(&self) -> Result<Connection, Failure> {
        match &self.place()? {
            Place::There(url) => Connection::remote(url, self.global),
            Place::Here(data) => Connection::local(data)?.with_login(self.global),
        }
        .map(|connection| connection.at(self.global.site.as_deref()).reporting_to(&self.warnings))
    }

    /// Whether a flag names a node, for a command that otherwise reads this machine.
    const fn names_node(&self) -> bool {
        self.global.server.is_some() || self.global.site.is_some()
    }

    /// Rejects `--server` and `--site` for a local-only command.
    fn local_only(&self) -> Result<(), Failure> {
        let said = self.global.server.as_ref().map(|_| "--server").or(self.global.site.as_ref().map(|_| "--site"));
        match said {
            Some(flag) => Err(Failure::new(
                Code::Usage,
                format!("this command acts on this machine: {flag} can't be used with it"),
            )),
            None => Ok(()),
        }
    }
}

/// Runs the command on the command line and returns the process's exit code.
#[must_use]
pub fn main(host: &CommandHost) -> ExitCode {
    ExitCode::from(run_line(host, std::env::args_os().collect()))
}

/// Runs a command line, whose first word is the program, and returns the exit code.
#[must_use]
pub fn run_line(host: &CommandHost, line: Vec<OsString>) -> u8 {
    let cli = match read_line(host, line) {
        Ok(cli) => cli,
        Err(error) => {
            // A closed stream does not change the code.
            drop(error.print());
            return if error.use_stderr() { Exit::Usage.number() } else { Exit::Ok.number() };
        }
    };
    let terminal = Terminal::standard(cli.global.output, cli.global.quiet);
    let width = screen::of_stdout().filter(|_| !cli.global.wide && cli.global.output == Format::Table);
    screen::with_width(width, || run(&cli, host, terminal)).number()
}

/// Parses a command line, and takes this node's host from the names that were pasted with it.
fn read_line(host: &CommandHost, line: Vec<OsString>) -> Result<Cli, clap::Error> {
    let cli = Cli::read(line.iter().cloned())?;
    if cli.pasted.is_empty() {
        return Ok(cli);
    }
    let terminal = Terminal::standard(cli.global.output, true);
    let session = Session { host, global: &cli.global, terminal, warnings: NodeWarnings::default() };
    let mut without_hosts = Cli::read(pasted::without_hosts(&session, &cli.pasted, line.into_iter()))?;
    without_hosts.global.password = Arc::clone(&cli.global.password);
    Ok(without_hosts)
}

/// Runs one command.
pub fn run(cli: &Cli, host: &CommandHost, terminal: Terminal) -> Exit {
    let mut session = Session { host, global: &cli.global, terminal, warnings: NodeWarnings::default() };
    let filters_by_site = matches!(&cli.command, Command::Rollout(_))
        || matches!(&cli.command, Command::Config(it) if it.is_change())
        || matches!(&cli.command, Command::Audit(it) if it.merges_sites(cli.global.output))
        || matches!(&cli.command, Command::SupportBundle(it) if it.names_one_file())
        || matches!(&cli.command, Command::Mesh(mesh::Mesh::Sites(it)) if it.filters_by_site());
    let command = |session: &mut Session<'_>| dispatch(&cli.command, session);
    let outcome = if filters_by_site { command(&mut session) } else { each_site::at(&mut session, command) };
    for warning in session.warnings.take() {
        session.terminal.warn(&warning);
    }
    match outcome {
        Ok(exit) => exit,
        Err(failure) => {
            let failure = field_flags::named_in(failure, &cli.flags);
            session.terminal.failure(&failure);
            failure.code.exit()
        }
    }
}

fn dispatch(command: &Command, session: &mut Session<'_>) -> Result<Exit, Failure> {
    match command {
        Command::Serve(serve) => serve.run(session),
        Command::Init(init) => init.run(session),
        Command::Join(join) => join.run(session),
        Command::Status => status::run(session),
        Command::Doctor => doctor::run(session),
        Command::Logs(logs) => logs.run(session),
        Command::SupportBundle(bundle) => bundle.run(session),
        Command::Gc(gc) => gc.run(session),
        Command::Scrub => maintenance::scrub(session),
        Command::Snapshot => maintenance::snapshot(session),
        Command::Recover(recover) => recover.run(session),
        Command::RebuildIndex => maintenance::rebuild_index(session),
        Command::Backup(backup) => backup.run(session),
        Command::Restore(restore) => restore.run(session),
        Command::Bundle(bundle) => bundle.run(session),
        Command::Project(project) => project.run(session),
        Command::Prefetch(prefetch) => prefetch.run(session),
        Command::Keep(keep) => keep.run(session),
        Command::Search(find) => find.run(session),
        Command::Scan(scan) => scan.run(session),
        Command::Job(job) => job.run(session),
        Command::Import(import) => import.run(session),
        Command::Mirror(mirror) => mirror.run(session),
        Command::User(user) => user.run(session),
        Command::Group(group) => group.run(session),
        Command::Identity(identity) => identity.run(session),
        Command::Robot(robot) => robot.run(session),
        Command::Key(key) => key.run(session),
        Command::Member(members) => members.run(session),
        Command::Grant(grants) => grants.run(session),
        Command::Replication(command) => command.run(session),
        Command::CredentialProvider(provider) => provider.run(session),
        Command::Governed(command) => command.run(session),
        Command::Settings(settings) => settings.run(session),
        Command::Repository(repository) => repository.run(session),
        Command::Artifact(artifact) => artifact.run(session),
        Command::Rollout(rollout) => rollout.run(session),
        Command::Why(why) => why.run(session),
        Command::Apply(apply) => apply.run(session),
        Command::Export(export) => export.run(session),
        Command::Login(login) => login.run(session),
        Command::Logout(logout) => logout.run(session),
        Command::Mesh(mesh) => mesh.run(session),
        Command::Tag(tags) => tags.run(session),
        Command::Problem(problem) => problem.run(session),
        Command::Conflicts(conflicts) => conflicts.run(session),
        Command::RecycleBin(deleted) => deleted.run(session),
        Command::Audit(audit) => audit.run(session),
        Command::Events(events) => events.run(session),
        Command::Config(configuration) => configuration.run(session),
        Command::Completions(completions) => completions.run(session),
        Command::Version => version(session),
    }
}

fn version(session: &mut Session<'_>) -> Result<Exit, Failure> {
    let version = match session.global.site {
        Some(_) => plain::line(&status::ask(&session.connection()?)?.version).to_string(),
        None => env!("CARGO_PKG_VERSION").to_owned(),
    };
    session.terminal.answer(&format!("portolan {version}\n"), &serde_json::json!({ "version": version }))?;
    Ok(Exit::Ok)
}

#[cfg(test)]
mod shown_tests;
#[cfg(test)]
mod site_tests;
#[cfg(test)]
#[path = "lib_tests.rs"]
mod tests;
