//! `portolan identity workload test` and `portolan credential-provider`. The other commands of workloads come from their kind.

use std::path::{Path, PathBuf};

use api_types::workloads::WorkloadTest;
use clap::{Arg, ArgMatches, Args, Command, value_parser};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Session;
use crate::connection::{Connection, SHORT, file_or_stdin};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::transport::API;

/// The verb of the test.
pub(crate) const TEST: &str = "test";
const FILE: &str = "token-file";
/// The most bytes of a token, and of a kubelet's request.
const MAX_TOKEN: u64 = 32 * 1024;
const MAX_REQUEST: u64 = 1 << 20;
const KUBELET_API: &str = "credentialprovider.kubelet.k8s.io/v1";

pub(crate) fn test_command() -> Command {
    let file = Arg::new(FILE).value_name("FILE").required(true).value_parser(value_parser!(PathBuf));
    Command::new(TEST)
        .about("Show the claims of a token, and what each trust says to it. Exits with 4 if it is refused")
        .arg(file.help("File with the token, or - for stdin"))
}

pub(crate) fn test(session: &mut Session<'_>, node: &Connection, arguments: &ArgMatches) -> Result<Exit, Failure> {
    let file = arguments.get_one::<PathBuf>(FILE).map_or(Path::new("-"), PathBuf::as_path);
    let body = json!({ "token": file_or_stdin(file, MAX_TOKEN)? });
    let test: WorkloadTest = node.send_for(&format!("{API}/identity/workload-test"), &body, SHORT)?;
    let mut lines = vec!["claims:".to_owned()];
    lines.extend(test.claims.iter().map(|claim| format!("  {}", line(claim))));
    lines.push("trusts:".to_owned());
    lines.extend(test.trusts.iter().map(|trust| format!("  {}: {}", line(&trust.name), line(&trust.reason))));
    lines.push(
        test.robot.as_ref().map_or_else(|| "refused\n".to_owned(), |robot| format!("accepted as {}\n", line(robot))),
    );
    session.terminal.answer(&lines.join("\n"), &test)?;
    Ok(if test.robot.is_some() { Exit::Ok } else { Code::Denied.exit() })
}

/// Answer a kubelet's request for credentials with the pod's service-account token. The kubelet runs this command.
#[derive(Debug, Args)]
pub(super) struct CredentialProvider {
    /// The workload trust to prefer if several accept the token.
    #[arg(long, value_name = "NAME")]
    trust: Option<String>,
}

/// The fields of a `CredentialProviderRequest` that this command reads.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct KubeletRequest {
    api_version: String,
    image: String,
    #[serde(default)]
    service_account_token: String,
}

impl CredentialProvider {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let answer = self.answer(&file_or_stdin(Path::new("-"), MAX_REQUEST)?)?;
        session.terminal.text(&format!("{answer}\n"))?;
        Ok(Exit::Ok)
    }

    fn answer(&self, request: &str) -> Result<Value, Failure> {
        let usage = |cause: String| {
            Failure::new(Code::Usage, cause).next("see docs/how-to/workloads.md for the kubelet's configuration")
        };
        // The parser's message could repeat the token.
        let request: KubeletRequest = serde_json::from_str(request)
            .map_err(|_| usage("stdin holds no CredentialProviderRequest of a kubelet".into()))?;
        if request.api_version != KUBELET_API {
            return Err(usage(format!("the kubelet speaks {:?}, and this command {KUBELET_API}", request.api_version)));
        }
        if request.service_account_token.is_empty() {
            let cause = "the kubelet sent no service-account token: the provider needs tokenAttributes, and Kubernetes 1.33 or newer";
            return Err(usage(cause.into()));
        }
        let host = request.image.split('/').next().unwrap_or_default();
        let login = json!({ "username": self.trust.as_deref().unwrap_or("workload"), "password": request.service_account_token });
        // The token is the credential, so a cached answer could outlive it.
        Ok(json!({
            "apiVersion": KUBELET_API, "kind": "CredentialProviderResponse",
            "cacheKeyType": "Registry", "cacheDuration": "0s", "auth": { host: login },
        }))
    }
}
