//! Entry into the configured mesh, before the node opens: by `mesh.join`, or else by `mesh.secret_file`.
//!
//! An empty node enters, or does not start. A node with data always starts, and reports a mesh that it is not in.

use base::config::PeerGroup;
use mesh::join::{JoinRefusal, MeshJoinError};
use protocol::identity::NodeKey;
use site::invitation::InvitationToken;
use site::membership::founders::Founders;

use super::sites::Retry;
use super::*;

const HAS_DATA: &str =
    "this node has data of its own. To bring it into that mesh, set mesh.join_with_data; to stay, unset mesh.join";

/// The outcome of the entry.
#[derive(Default)]
pub(super) struct Entry {
    founders: Option<Founders>,
    /// The reason that the node is not in the configured mesh.
    problem: Option<String>,
}

impl Entry {
    /// Enters the configured mesh. This may have to wait for a user, or for peers.
    pub(super) async fn make(config: &Config, env: &Environment) -> Result<Self, ServeError> {
        // An invalid list was rejected with the configuration.
        let group = config.mesh.peer_group().unwrap_or_default();
        let files = identity_files(config, env);
        if let Some(tokens) = config.mesh.join.as_deref().filter(|tokens| !tokens.trim().is_empty()) {
            let problem = join(config, env, (tokens, group.as_ref()), files.mesh_root()?).await?;
            return Ok(Self { founders: None, problem });
        }
        let (Some(group), Some(file)) = (group, &config.mesh.secret_file) else { return Ok(Self::default()) };
        let founders = Founders::new(group, &founding::read_secret(&*env.fs, file)?);
        if files.mesh_root()?.is_none() && !sites::knows_something(config, env)? {
            founding::enter(config, env, &founders).await?;
        }
        if files.mesh_root()? != Some(founders.root.key()) {
            let problem = "this node's mesh was not founded with the secret in mesh.secret_file, so it admits no peers: \
                           put the first secret back, or set mesh.join to a `portolan mesh invite NAME --count N --authority`";
            return Ok(Self { founders: None, problem: Some(problem.into()) });
        }
        // Each site renews its own grant with it.
        if files.root()?.is_none() {
            files.keep_root(&founders.root)?;
        }
        Ok(Self { founders: Some(founders), problem: None })
    }

    /// The outcome for one more set of services. A site with several nodes has no peer group.
    pub(super) fn again(&self) -> Self {
        Self { founders: None, problem: self.problem.clone() }
    }

    /// Passes the outcome to the opened site.
    pub(super) fn report_to(self, site: &Site) {
        if let Some(founders) = self.founders {
            site.set_founders(founders);
        }
        if let Some(problem) = self.problem {
            tracing::error!("{problem}");
            site.is_kept_out(Some(problem));
        }
    }
}

/// Picks this node's part of an invitation for several sites.
fn own_token(tokens: &str, group: Option<&PeerGroup>) -> Result<InvitationToken, MeshStart> {
    let tokens: Vec<&str> = tokens.split(',').collect();
    let position = if tokens.len() == 1 { Some(0) } else { group.map(|group| group.position) };
    Ok(position.and_then(|position| tokens.get(position)).ok_or(MeshStart::NoPosition(tokens.len()))?.parse()?)
}

/// Accepts the invitation, unless the node is in its mesh. Returns the reason if a node with data stays out.
async fn join(
    config: &Config,
    env: &Environment,
    (tokens, group): (&str, Option<&PeerGroup>),
    root: Option<NodeKey>,
) -> Result<Option<String>, ServeError> {
    let tell = &mut |line: &str| tracing::info!("{line}");
    if root.is_none() && !sites::knows_something(config, env)? {
        let token = own_token(tokens, group)?.to_string();
        let joined = sites::take_up_empty(config, env, &token, Retry::Always, tell).await;
        if let Err(ServeError::Mesh(MeshStart::NotJoined(MeshJoinError::Refused(JoinRefusal::NotInvited)))) = &joined {
            return Err(MeshStart::Spent.into());
        }
        let site = joined?;
        tracing::info!(site, "the invitation was accepted");
        return Ok(None);
    }
    if tokens.split(',').any(|token| token.parse::<InvitationToken>().is_ok_and(|token| Some(token.root) == root)) {
        return Ok(None);
    }
    let with_data = config.mesh.join_with_data;
    let cause = match own_token(tokens, group) {
        Err(error) => error.to_string(),
        // The nodes of a site share their metadata, so one of them can't take it into another mesh.
        Ok(_) if config.cluster.database.is_some() => HAS_DATA.into(),
        Ok(token) => {
            match sites::take_up_with_data(config, env, &token.to_string(), with_data, Retry::Never, tell).await {
                Ok(site) => {
                    tracing::info!(site, "the invitation was accepted; see `portolan mesh migration`");
                    return Ok(None);
                }
                Err(ServeError::Mesh(MeshStart::Used(_))) => HAS_DATA.into(),
                Err(error) => format!("{error}. The next start tries again"),
            }
        }
    };
    Ok(Some(format!("mesh.join was not followed: {cause}")))
}
