//! `portolan serve`.

use std::path::PathBuf;

use base::config::load::Flag;
use base::config::origin::ConfigOrigin;
use clap::Args;

use super::Session;
use super::doctor::port;
use super::doctor::port::Port;
use super::exit::Exit;
use super::failure::{Code, Failure};

/// Run a node.
#[derive(Debug, Args)]
pub(super) struct Serve {
    /// Address and port to listen on.
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<String>,
    /// For the systemd unit: the default of storage.data. Once the node has had data, it refuses an empty directory.
    #[arg(long, value_name = "DIR")]
    service: Option<PathBuf>,
}

impl Serve {
    pub(super) fn run(&self, session: &Session<'_>) -> Result<Exit, Failure> {
        session.local_only()?;
        let config = session.configuration(self.flags(session)?)?.config;
        // A further node of a site starts empty, and copies the database.
        if let Some(default) = self.service.as_ref().filter(|_| config.cluster.database.is_none()) {
            crate::service::claim(default, &config.storage.data)?;
        }
        let listen = config.http.listen.clone();
        (session.host.serve)(config).map_err(|cause| Failure::new(Code::Serve, cause).next(advice(&listen)))?;
        Ok(Exit::Ok)
    }

    fn flags(&self, session: &Session<'_>) -> Result<Vec<Flag>, Failure> {
        let listen = self.listen.iter().map(|it| Flag { name: "--listen", key: "http.listen", value: it.clone() });
        let mut flags = Vec::from_iter(listen);
        if let Some(default) = &self.service
            && session.configuration_of(crate::DATA_KEYS)?.origins.get("storage.data") == Some(&ConfigOrigin::Default)
        {
            flags.push(Flag { name: "--service", key: "storage.data", value: default.display().to_string() });
        }
        Ok(flags)
    }
}

/// Suggests another port only if a different program holds this one, because a second node would be empty.
fn advice(listen: &str) -> String {
    match port::look(listen) {
        Port::Taken(Some((name, _))) if name != "portolan" => {
            format!(
                "another port, since {name} uses this one: portolan serve --listen 127.0.0.1:5001; or portolan doctor"
            )
        }
        Port::Taken(_) | Port::Free | Port::Unusable(_) => "portolan doctor".into(),
    }
}
