//! `portolan serve`.

use std::path::PathBuf;
use std::sync::Arc;

use base::config::load::Flag;
use base::config::origin::ConfigOrigin;
use base::config::read::{ConfigRequest, read};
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
    /// For the node that is about to upgrade to this program: only check its configuration and data.
    #[arg(long, value_name = "FORMAT,LEVEL", hide = true)]
    check: Option<String>,
}

impl Serve {
    pub(super) fn run(&self, session: &Session<'_>) -> Result<Exit, Failure> {
        session.local_only()?;
        if self.check.is_none() {
            self.launch(session)?;
        }
        let config = session.configuration(self.flags(session)?)?.config;
        upgrade::check_config(&config).map_err(|cause| Failure::new(Code::Config, cause))?;
        if let Some(data) = &self.check {
            return upgrade::check_data(data).map(|()| Exit::Ok).map_err(|cause| Failure::new(Code::Refused, cause));
        }
        // A further node of a site starts empty, and copies the database.
        if let Some(default) = self.service.as_ref().filter(|_| config.cluster.database.is_none()) {
            crate::service::claim(default, &config.storage.data)?;
        }
        let listen = config.http.listen.clone();
        (session.host.serve)(config).map_err(|cause| Failure::new(Code::Serve, cause).next(advice(&listen)))?;
        Ok(Exit::Ok)
    }

    /// Returns only if this process is to be the node. A downloaded version may know more keys, so it reads only one.
    fn launch(&self, session: &Session<'_>) -> Result<(), Failure> {
        let request =
            ConfigRequest { only: Some(crate::DATA_KEYS), ignores_unknown: true, ..session.wanted(Vec::new()) };
        let Ok(loaded) = read(request) else { return Ok(()) };
        let is_default = loaded.origins.get("storage.data") == Some(&ConfigOrigin::Default);
        let data = self.service.as_ref().filter(|_| is_default).unwrap_or(&loaded.config.storage.data);
        let programs = upgrade::Programs::at(Arc::clone(&session.host.file_system), data);
        match upgrade::launcher::launch(programs, Arc::clone(&session.host.clock)) {
            Ok(code) => code.map_or(Ok(()), |code| std::process::exit(code)),
            Err(error) => {
                Err(Failure::new(Code::Serve, format!("the programs in {} can't be run: {error}", data.display())))
            }
        }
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
