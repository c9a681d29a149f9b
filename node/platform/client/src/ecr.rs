//! Amazon ECR's own API: exchanges an access key or the machine's role for the registry's password, creates
//! repositories and deletes images. Requests are signed (Signature Version 4), and go only to the API host that follows
//! from the registry's name. State: the last password, in memory.

use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderName, HeaderValue};
use protocol::Reference;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::UpstreamIo;
use crate::aws_role::role_keys;
use crate::config::{Login, UpstreamConfig, UpstreamSecret};
use crate::dial::hostile;
use crate::error::{UpstreamError, UpstreamViolation};
use crate::name::RemoteName;
use crate::pool::Question;
use crate::target::RemoteOrigin;
use crate::vendor_api::{VendorApi, post};
use crate::writing::{UpstreamWriteError, short_line};

/// The time for which a password is reused. ECR accepts it for twelve hours.
const PASSWORD_TIME: Duration = Duration::from_secs(30 * 60);
/// The pause between two exchanges after a failure or a refusal.
const RETRY_TIME: Duration = Duration::from_secs(5);

const URL_FORM: &str = "https://ACCOUNT.dkr.ecr.REGION.amazonaws.com";

/// An AWS identity that signs requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AwsSigner {
    /// The id of an access key, and its secret.
    Key(String, UpstreamSecret),
    /// This machine's role.
    Role,
}

impl AwsSigner {
    /// The access key in a login. The registry itself knows only the user `AWS`.
    pub(super) fn of(login: &Login) -> Option<Self> {
        let Login::Password { name, secret } = login else { return None };
        is_access_key(name).then(|| Self::Key(name.clone(), secret.clone()))
    }
}

fn is_access_key(name: &str) -> bool {
    (name.starts_with("AKIA") || name.starts_with("ASIA"))
        && name.len() == 20
        && name.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
}

/// Checks the URL and the user name of an upstream of any type for mistakes with ECR.
///
/// # Errors
/// The advice for a URL that is no registry, or at which an access key would be sent as a password.
pub fn check_ecr_upstream(url: &str, user: &str) -> Result<(), String> {
    let Ok(origin) = url.parse::<RemoteOrigin>() else { return Ok(()) };
    if origin.host().starts_with("api.ecr.") {
        return Err(format!("{} is ECR's API, not a registry: write {URL_FORM}", origin.host()));
    }
    if is_access_key(user) && user.starts_with("ASIA") {
        return Err("a temporary AWS key needs a session token: use a lasting key (AKIA…) or the machine's role".into());
    }
    if is_access_key(user) && EcrAddress::of(&origin).is_none() {
        return Err(format!("an AWS access key can be used only with a URL of the form {URL_FORM}"));
    }
    Ok(())
}

/// The parts of a registry's host name, and the hosts that follow from them.
#[derive(Debug)]
struct EcrAddress {
    account: String,
    region: String,
    api: RemoteOrigin,
    sts: RemoteOrigin,
}

impl EcrAddress {
    /// `None` unless only Amazon can have this name. Customers have names below `amazonaws.com` too, such as buckets.
    fn of(origin: &RemoteOrigin) -> Option<Self> {
        let labels: Vec<&str> = origin.host().split('.').collect();
        let (account, region, api, sts) = match labels[..] {
            [account, "dkr", "ecr", region, "amazonaws", "com"] => {
                (account, region, ("api.ecr", "amazonaws.com"), ("sts", "amazonaws.com"))
            }
            [account, "dkr", "ecr", region, "amazonaws", "com", "cn"] => {
                (account, region, ("api.ecr", "amazonaws.com.cn"), ("sts", "amazonaws.com.cn"))
            }
            [account, "dkr", "ecr-fips", region, "amazonaws", "com"] => {
                (account, region, ("ecr-fips", "amazonaws.com"), ("sts", "amazonaws.com"))
            }
            [account, "dkr-ecr", region, "on", "aws"] => (account, region, ("ecr", "api.aws"), ("sts", "api.aws")),
            [account, "dkr-ecr-fips", region, "on", "aws"] => {
                (account, region, ("ecr-fips", "api.aws"), ("sts", "api.aws"))
            }
            [account, "dkr-ecr", region, "on", "amazonwebservices", "com", "cn"] => {
                (account, region, ("ecr", "api.amazonwebservices.com.cn"), ("sts", "amazonaws.com.cn"))
            }
            _ => return None,
        };
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let (area, number) = region.rsplit_once('-')?;
        let is_area = area.find('-') == Some(2) && area.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
        let is_https = origin.is_secure() && origin.port() == 443;
        if !(is_https && is_area && is_number(number) && account.len() == 12 && is_number(account)) {
            return None;
        }
        let host = |(service, domain): (&str, &str)| format!("{service}.{region}.{domain}").parse().ok();
        Some(Self { account: account.to_owned(), region: region.to_owned(), api: host(api)?, sts: host(sts)? })
    }
}

/// The last exchange: its time, its signer and its outcome.
type Exchanged = (Duration, AwsSigner, Result<Login, UpstreamError>);

/// The API of one ECR registry.
pub(super) struct Ecr {
    address: EcrAddress,
    terms: UpstreamConfig,
    io: UpstreamIo,
    last: Mutex<Option<Exchanged>>,
}

impl Ecr {
    /// `None` for any other registry.
    pub(super) fn of(terms: &UpstreamConfig, io: &UpstreamIo) -> Option<Self> {
        let address = EcrAddress::of(&terms.origin)?;
        Some(Self { address, terms: terms.clone(), io: io.clone(), last: Mutex::default() })
    }

    /// Returns the login for the registry. `refused`: the last one was rejected.
    pub(super) async fn login(&self, signer: AwsSigner, refused: bool) -> Result<Login, UpstreamError> {
        // Held during the exchange, so that concurrent requests share one.
        let mut last = self.last.lock().await;
        if let Some((at, known, outcome)) = &*last {
            let time = if refused || outcome.is_err() { RETRY_TIME } else { PASSWORD_TIME };
            if *known == signer && self.io.clock.monotonic().saturating_sub(*at) < time {
                return outcome.clone();
            }
        }
        let outcome = Box::pin(self.exchange(&signer)).await;
        *last = Some((self.io.clock.monotonic(), signer, outcome.clone()));
        outcome
    }

    async fn exchange(&self, signer: &AwsSigner) -> Result<Login, UpstreamError> {
        let said = self.call(signer, "GetAuthorizationToken", &json!({})).await.map_err(|error| match error {
            UpstreamWriteError::Upstream(error) => error,
            UpstreamWriteError::Refused { .. } => {
                UpstreamError::Credentials { host: self.terms.origin.host().into(), cause: error.to_string() }
            }
        })?;
        let token = said["authorizationData"][0]["authorizationToken"].as_str();
        let pair = token.and_then(|token| String::from_utf8(BASE64_STANDARD.decode(token).ok()?).ok());
        let pair = pair.as_deref().and_then(|pair| pair.split_once(':'));
        let (name, secret) = pair.ok_or_else(|| hostile(&self.address.api, UpstreamViolation::Unreadable("token")))?;
        Ok(Login::Password { name: name.to_owned(), secret: UpstreamSecret::new(secret) })
    }

    /// Creates a repository with ECR's defaults. One that exists is no error.
    pub(super) async fn create_repository(
        &self,
        signer: &AwsSigner,
        repository: &RemoteName,
    ) -> Result<(), UpstreamWriteError> {
        let request = json!({ "registryId": self.address.account, "repositoryName": repository.as_str() });
        match self.call(signer, "CreateRepository", &request).await {
            Err(UpstreamWriteError::Refused { reason, .. }) if reason.contains("RepositoryAlreadyExists") => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    /// Deletes a tag or a manifest. ECR deletes an image with its last tag.
    pub(super) async fn delete_image(
        &self,
        signer: &AwsSigner,
        (repository, reference): (&RemoteName, &Reference),
    ) -> Result<(), UpstreamWriteError> {
        let key = if matches!(reference, Reference::Tag(_)) { "imageTag" } else { "imageDigest" };
        let images = [json!({ key: reference.to_string() })];
        let request =
            json!({ "registryId": self.address.account, "repositoryName": repository.as_str(), "imageIds": images });
        let said = self.call(signer, "BatchDeleteImage", &request).await?;
        let failure = &said["failures"][0];
        match failure["failureCode"].as_str() {
            None | Some("ImageNotFound") => Ok(()),
            Some(code) => Err(self.refused(409, code, &failure["failureReason"])),
        }
    }

    async fn call(&self, signer: &AwsSigner, action: &str, request: &Value) -> Result<Value, UpstreamWriteError> {
        let keys = match signer {
            AwsSigner::Key(id, secret) => Credentials::new(id, secret.reveal(), None, None, "upstream"),
            // The API's users set these, and could take the role's keys with a certificate of their own.
            AwsSigner::Role if self.terms.trust.insecure || !self.terms.trust.authorities.is_empty() => {
                let why = "the machine's role is used only with the system's certificates: remove the upstream's own, \
                           and switch insecure off";
                return Err(UpstreamError::Terms(why.into()).into());
            }
            AwsSigner::Role => Box::pin(role_keys(self.address.sts.clone(), &self.terms, &self.io)).await?,
        };
        let now = SystemTime::UNIX_EPOCH + Duration::from_millis(self.io.clock.now().0);
        let question = signed(&self.address, keys, now, (action, request.to_string()))
            .map_err(|error| UpstreamError::Terms(format!("a request to ECR can't be signed: {error}")))?;
        let api = VendorApi::open(self.address.api.clone(), &self.terms, &self.io).await?;
        let (status, body) = api.ask("/", &question).await?;
        let said: Value = serde_json::from_slice(&body).unwrap_or_default();
        let code = said["__type"].as_str().and_then(|name| name.rsplit('#').next()).unwrap_or("no reason given");
        if status.is_success() {
            Ok(said)
        } else if code == "ThrottlingException" {
            Err(UpstreamError::Limited { host: self.address.api.host().into(), after: None }.into())
        } else {
            Err(self.refused(status.as_u16(), code, said.get("message").unwrap_or(&said["Message"])))
        }
    }

    fn refused(&self, status: u16, code: &str, message: &Value) -> UpstreamWriteError {
        // Further lines may repeat the request, with its session token.
        let message = message.as_str().and_then(|text| text.lines().next()).unwrap_or_default();
        let reason = short_line(&format!("{code}: {message}"));
        UpstreamWriteError::Refused { host: self.address.api.host().to_owned(), status, reason }
    }
}

fn signed(
    address: &EcrAddress,
    keys: Credentials,
    time: SystemTime,
    (action, body): (&str, String),
) -> Result<Question, Box<dyn std::error::Error + Send + Sync>> {
    const JSON: &str = "application/x-amz-json-1.1";
    let (identity, target) = (keys.into(), format!("AmazonEC2ContainerRegistry_V20150921.{action}"));
    let parameters = v4::SigningParams::builder().identity(&identity).region(&address.region).name("ecr").time(time);
    let parameters = parameters.settings(SigningSettings::default()).build()?.into();
    let headers = [("content-type", JSON), ("x-amz-target", target.as_str())];
    let url = format!("{}/", address.api);
    let request = SignableRequest::new("POST", url, headers.into_iter(), SignableBody::Bytes(body.as_bytes()))?;
    let (instructions, _) = sign(request, &parameters)?.into_parts();
    let mut question = post(JSON, body);
    for (name, value) in instructions.headers().chain([("x-amz-target", target.as_str())]) {
        let mut value = HeaderValue::try_from(value)?;
        value.set_sensitive(true);
        question.headers.insert(HeaderName::try_from(name)?, value);
    }
    Ok(question)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(url: &str) -> Option<EcrAddress> {
        EcrAddress::of(&url.parse().unwrap())
    }

    #[test]
    fn only_names_that_are_amazons_own_have_an_api() {
        for (url, api) in [
            ("123456789012.dkr.ecr.eu-west-1.amazonaws.com", Some("api.ecr.eu-west-1.amazonaws.com")),
            ("123456789012.dkr.ecr.cn-north-1.amazonaws.com.cn", Some("api.ecr.cn-north-1.amazonaws.com.cn")),
            ("123456789012.dkr.ecr-fips.us-gov-west-1.amazonaws.com", Some("ecr-fips.us-gov-west-1.amazonaws.com")),
            ("123456789012.dkr-ecr.us-east-2.on.aws", Some("ecr.us-east-2.api.aws")),
            ("123456789012.dkr-ecr-fips.us-east-2.on.aws", Some("ecr-fips.us-east-2.api.aws")),
            (
                "123456789012.dkr-ecr.cn-north-1.on.amazonwebservices.com.cn",
                Some("ecr.cn-north-1.api.amazonwebservices.com.cn"),
            ),
            ("http://123456789012.dkr.ecr.eu-west-1.amazonaws.com", None),
            ("123456789012.dkr.ecr.eu-west-1.amazonaws.com:8443", None),
            ("123456789012.dkr.ecr.eu-west-1.amazonaws.com.example.org", None),
            ("123456789012.dkr.ecr.s3.amazonaws.com", None),
            ("123456789012.dkr.ecr.s3-eu-west-1.amazonaws.com", None),
            ("ours.dkr.ecr.eu-west-1.amazonaws.com", None),
        ] {
            assert_eq!(address(url).as_ref().map(|it| it.api.host()), api, "{url}");
            assert_eq!(check_ecr_upstream(url, "AKIAIOSFODNN7EXAMPLE").is_ok(), api.is_some(), "{url}");
            assert_eq!(check_ecr_upstream(url, "AWS"), Ok(()), "{url}");
        }
        assert!(check_ecr_upstream("https://api.ecr.eu-west-1.amazonaws.com", "").unwrap_err().contains("ACCOUNT"));
        assert!(check_ecr_upstream("r.example.org", "ASIAIOSFODNN7EXAMPLE").unwrap_err().contains("session token"));
        assert_eq!(check_ecr_upstream("r.example.org", "ASIAPACIFIC"), Ok(()));
    }

    /// The expected signature is botocore's.
    #[test]
    fn a_request_is_signed_as_by_amazons_python_library() {
        let address = address("123456789012.dkr.ecr.eu-west-1.amazonaws.com").unwrap();
        let keys = Credentials::new("ASIAEXAMPLE", "secret", Some("session".into()), None, "test");
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_795_000_000);
        let question = signed(&address, keys, time, ("GetAuthorizationToken", "{}".into())).unwrap();
        let expected = "AWS4-HMAC-SHA256 Credential=ASIAEXAMPLE/20261118/eu-west-1/ecr/aws4_request, \
                        SignedHeaders=content-type;host;x-amz-date;x-amz-security-token;x-amz-target, \
                        Signature=1b7c7c35229c7d039579d8d3ee0946ba1a2ebd4c4cedc0115d6931b177e3ac39";
        assert_eq!(question.headers["authorization"], expected);
        assert_eq!(question.headers["x-amz-security-token"], "session");
    }
}
