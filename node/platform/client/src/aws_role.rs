//! The temporary keys of this machine's AWS role. The node's environment alone says where they are, by the variables of
//! Amazon's SDKs: a web identity (EKS), a container's endpoint (ECS, EKS Pod Identity), or else EC2's metadata service.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aws_credential_types::Credentials;
use base::egress::cidr::AddressBlock;
use http::header::AUTHORIZATION;
use http::{HeaderName, HeaderValue, Method};
use serde_json::Value;

use crate::UpstreamIo;
use crate::config::UpstreamConfig;
use crate::error::UpstreamError;
use crate::keyring::read_credentials;
use crate::pool::Question;
use crate::target::{RemoteOrigin, RemoteUrl, encode};
use crate::vendor_api::{VendorApi, post};
use crate::writing::bare;

const EC2_METADATA: &str = "http://169.254.169.254";
const ECS_AGENT: &str = "http://169.254.170.2";
const ROLES: &str = "/latest/meta-data/iam/security-credentials/";

/// The timeout of a service on this machine or its host.
const NEARBY: Duration = Duration::from_secs(5);

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn missing(cause: impl std::fmt::Display) -> UpstreamError {
    UpstreamError::Credentials { host: "this machine's AWS role".into(), cause: cause.to_string() }
}

/// The role's keys. `sts` exchanges a web identity, and is reached under `terms`.
pub(super) async fn role_keys(
    sts: RemoteOrigin,
    terms: &UpstreamConfig,
    io: &UpstreamIo,
) -> Result<Credentials, UpstreamError> {
    if let (Some(file), Some(role)) = (variable("AWS_WEB_IDENTITY_TOKEN_FILE"), variable("AWS_ROLE_ARN")) {
        let mut form = String::from("Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleSessionName=portolan");
        for (name, value) in [("&RoleArn=", role), ("&WebIdentityToken=", read(file, io).await?)] {
            form.push_str(name);
            encode(&mut form, &value);
        }
        let api = VendorApi::open(sts, terms, io).await?;
        let (_, body) = api.ask("/", &post("application/x-www-form-urlencoded", form)).await?;
        return keys_in_xml(&String::from_utf8_lossy(&body));
    }
    let relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map(|path| format!("{ECS_AGENT}{path}"));
    let text = match relative.or_else(|| variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
        Some(url) => Box::pin(of_container(&url, io)).await?,
        None => Box::pin(of_instance(io)).await?,
    };
    let said: Value = serde_json::from_str(&text).unwrap_or_default();
    keys(["AccessKeyId", "SecretAccessKey", "Token"].map(|name| said[name].as_str()))
        .ok_or_else(|| missing("the answer has no keys"))
}

fn keys([id, secret, token]: [Option<&str>; 3]) -> Option<Credentials> {
    Some(Credentials::new(id?, secret?, Some(token?.to_owned()), None, "role"))
}

/// Keys and error codes have no characters that XML escapes.
fn keys_in_xml(xml: &str) -> Result<Credentials, UpstreamError> {
    let element = |name: &str| xml.split_once(&format!("<{name}>"))?.1.split('<').next().map(str::trim);
    keys(["AccessKeyId", "SecretAccessKey", "SessionToken"].map(element)).ok_or_else(|| {
        let code = element("Code").unwrap_or("no reason given");
        missing(format_args!("STS refuses the web identity ({code:.100})"))
    })
}

async fn read(path: String, io: &UpstreamIo) -> Result<String, UpstreamError> {
    let (fs, file) = (Arc::clone(&io.fs), PathBuf::from(&path));
    let text = io.scope.run_blocking("token of an AWS role", move || read_credentials(&*fs, &file)).await;
    let text = text.map_err(missing)?.map_err(|error| missing(format_args!("{path}: {error}")))?;
    Ok(text.trim().to_owned())
}

/// A client for an endpoint of this machine, and the path. It uses no proxy, and opens only the endpoint's own address.
async fn nearby(url: &str, io: &UpstreamIo) -> Result<(VendorApi, String), UpstreamError> {
    let RemoteUrl { origin, path } = RemoteUrl::parse(url).ok_or_else(|| missing("its endpoint is not a URL"))?;
    let mut terms = UpstreamConfig::new(origin.clone());
    let address = origin.address().or_else(|| (origin.host() == "localhost").then(|| IpAddr::from([127, 0, 0, 1])));
    terms.open.extend(address.and_then(|address| address.to_string().parse::<AddressBlock>().ok()));
    (terms.through, terms.patience.connect, terms.patience.answer) = (None, NEARBY, NEARBY);
    Ok((VendorApi::open(origin, &terms, io).await?, path))
}

fn with_header(method: Method, name: HeaderName, value: &str) -> Result<Question, UpstreamError> {
    let (mut question, mut value) = (bare(method), HeaderValue::try_from(value).map_err(missing)?);
    value.set_sensitive(true);
    question.headers.insert(name, value);
    Ok(question)
}

async fn text_at(api: &VendorApi, path: &str, question: &Question) -> Result<String, UpstreamError> {
    let (status, body) = api.ask(path, question).await?;
    if !status.is_success() {
        return Err(missing(format_args!("its endpoint answers {status}: check that a role is attached")));
    }
    Ok(String::from_utf8_lossy(&body).trim().to_owned())
}

async fn of_container(url: &str, io: &UpstreamIo) -> Result<String, UpstreamError> {
    let token = match variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        Some(file) => Some(read(file, io).await?),
        None => variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
    };
    let question = token.map_or_else(|| Ok(bare(Method::GET)), |it| with_header(Method::GET, AUTHORIZATION, &it))?;
    let (api, path) = nearby(url, io).await?;
    text_at(&api, &path, &question).await
}

/// By version 2 of the metadata service: a session token, the role's name, its keys.
async fn of_instance(io: &UpstreamIo) -> Result<String, UpstreamError> {
    let endpoint = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    let (api, _) = nearby(endpoint.as_deref().unwrap_or(EC2_METADATA), io).await?;
    let mut begin = with_header(Method::PUT, HeaderName::from_static("x-aws-ec2-metadata-token-ttl-seconds"), "60")?;
    begin.headers.insert(http::header::CONTENT_LENGTH, HeaderValue::from(0));
    let session = text_at(&api, "/latest/api/token", &begin).await?;
    let question = with_header(Method::GET, HeaderName::from_static("x-aws-ec2-metadata-token"), &session)?;
    let role = text_at(&api, ROLES, &question).await?;
    text_at(&api, &format!("{ROLES}{role}"), &question).await
}
