//! `portolan serve`.

use base::config::load::Flag;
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
}

impl Serve {
    pub(super) fn run(&self, session: &Session<'_>) -> Result<Exit, Failure> {
        session.local_only()?;
        let config = session.configuration(self.flags())?.config;
        let listen = config.http.listen.clone();
        (session.host.serve)(config).map_err(|cause| Failure::new(Code::Serve, cause).next(advice(&listen)))?;
        Ok(Exit::Ok)
    }

    fn flags(&self) -> Vec<Flag> {
        let listen = self.listen.iter();
        listen.map(|listen| Flag { name: "--listen", key: "http.listen", value: listen.clone() }).collect()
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
