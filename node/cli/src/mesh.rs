//! `portolan mesh`: the subcommands and their dispatch.

mod admission;
mod constrained_ca;
mod csv;
mod editing;
mod joining;
mod label_doubts;
mod last_copies;
pub(crate) mod links;
mod overview;
mod rebuild;
mod removal;
mod root;
mod since;
mod sites;

use clap::Subcommand;

use super::Session;
use super::each_site::about;
use super::exit::Exit;
use super::failure::Failure;
use admission::{Approve, Enrol, Invite, Replace};
use last_copies::LastCopyFlags;

pub(super) use overview::{holders, overview};

#[derive(Debug, Subcommand)]
pub(super) enum Mesh {
    /// Invite a site. Prints a single-use token once; on the new machine, run `portolan join TOKEN`.
    Invite(Invite),
    /// Create an enrolment key for any number of machines. Each runs `portolan join KEY` and waits for approval.
    Enrol(Enrol),
    /// List machines that wait for approval, unused invitations and approvals, and enrolment keys.
    Pending,
    /// Approve a machine that waits to join, or the machines of a file in advance.
    Approve(Approve),
    /// Reject a machine that waits to join.
    Reject {
        /// The fingerprint that the machine prints, or a prefix of it.
        fingerprint: String,
    },
    /// Withdraw an unused invitation or approval, or an enrolment key.
    Withdraw {
        /// Name of the site or of the key.
        name: String,
    },
    /// Join a mesh while the node is stopped. `portolan join` does this for a service or a running node.
    Join {
        /// The token from `portolan mesh invite` or `portolan mesh enrol`, or - for stdin.
        token: String,
        /// Migrate this node's images and projects into the mesh. Without this, a node that has any is refused.
        #[arg(long)]
        with_data: bool,
    },
    /// Show the progress of migrating this node's earlier data into the mesh.
    Migration {
        /// End the migration and discard the data that was not migrated.
        #[arg(long)]
        end: bool,
    },
    /// List the sites with their state, version, replication and labels.
    Sites(sites::Sites),
    /// Summarise the mesh: connected sites, lag and problems.
    Status,
    /// Show which sites have an image, and why the others do not.
    #[command(hide = true)]
    Image {
        /// The image: `library/app:1.2`, `library/app@sha256:…`.
        #[arg(value_name = "REPOSITORY:TAG|REPOSITORY@DIGEST")]
        image: String,
    },
    /// Print the certificate of the mesh's own CA. Clients need it to verify the HTTPS certificates that it issues to sites.
    Ca {
        /// Print a copy that is valid only for these domains, addresses and networks, separated by commas. It is safe
        /// to install for a whole machine.
        #[arg(long, value_name = "NAME", value_delimiter = ',')]
        only: Vec<base::config::HostPattern>,
    },
    /// Measure the round-trip time to a site, and show the transport.
    Ping {
        /// A site's name, or a selector such as tier=store.
        site: String,
    },
    /// Permanently remove a site. Images that only it has are first copied to other sites; if it is offline, this needs
    /// --force. For a stolen or compromised site, use `revoke`.
    Remove {
        /// A site's name, or a selector such as tier=store.
        site: String,
        #[command(flatten)]
        last_copies: LastCopyFlags,
    },
    /// Replace a site whose machine or disk is lost. Removes it, and prints a token for a new machine with the same name,
    /// labels and projects; there, run `portolan mesh rebuild TOKEN`.
    Replace(Replace),
    /// Rebuild a lost site on this machine: join, fetch its images from other sites, and list those that no site has.
    /// Exits with 7 if any are missing.
    Rebuild {
        /// The token from `portolan mesh replace`, or - for stdin; the node must be stopped. Without a token, a running
        /// node that has joined fetches what is still missing.
        token: Option<String>,
    },
    /// Remove a compromised site. Its changes stay valid only if this node received them before the compromise.
    /// Shows the effect, and asks first unless --yes is given. Repeat it with --since to correct the time.
    Revoke {
        /// A site's name, or a selector such as tier=store.
        site: String,
        /// The time when the site was compromised: 2h, "3 days ago", "2026-01-31 18:00+01:00", or milliseconds since
        /// 1970. Default: the time of an earlier revocation, or else now.
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// Show what would go, stay and come back, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Set labels of a site, such as region=north. An empty value removes a label.
    Label(editing::Label),
    /// Change the projects that a site carries. It hands over the last copies of one that it loses, and drops the rest.
    Edit(editing::Edit),
    /// Give this site, or another, a new name.
    Rename(editing::Rename),
    /// Suspend another authority. It can't admit or remove sites until the root key reinstates it.
    Suspend {
        /// A site's name, or a selector such as tier=store.
        site: String,
    },
    /// Leave the mesh, once an authority has all records of this site. Images that only this site has are first copied
    /// to other sites. The node keeps serving its content.
    Leave {
        #[command(flatten)]
        last_copies: LastCopyFlags,
    },
    /// Export the root key, and sign the actions that need it.
    #[command(subcommand)]
    Root(root::Root),
}

impl Mesh {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        match self {
            Self::Invite(invite) => invite.run(session),
            Self::Enrol(enrol) => enrol.run(session),
            Self::Pending => admission::pending(session),
            Self::Approve(approve) => approve.run(session),
            Self::Reject { fingerprint } => admission::reject(session, fingerprint),
            Self::Withdraw { name } => admission::withdraw(session, name),
            Self::Label(label) => label.run(session),
            Self::Edit(edit) => edit.run(session),
            Self::Rename(rename) => rename.run(session),
            Self::Join { token, with_data } => joining::join(session, token, *with_data),
            Self::Migration { end: false } => joining::show_migration(session),
            Self::Migration { end: true } => joining::end_migration(session),
            Self::Sites(sites) => sites.run(session),
            Self::Status => overview::status(session),
            Self::Image { image } => overview::image(session, image),
            Self::Ca { only } => overview::ca(session, only),
            Self::Ping { site } => about(session, site, overview::ping),
            Self::Remove { site, last_copies } => {
                about(session, site, |session, site| removal::remove(session, site, last_copies))
            }
            Self::Replace(replace) => replace.run(session),
            Self::Rebuild { token } => rebuild::rebuild(session, token.as_deref()),
            Self::Revoke { site, since, dry_run } => {
                about(session, site, |session, site| removal::revoke(session, site, since.as_deref(), *dry_run))
            }
            Self::Suspend { site } => about(session, site, removal::suspend),
            Self::Leave { last_copies } => removal::leave(session, last_copies),
            Self::Root(root) => root.run(session),
        }
    }
}
