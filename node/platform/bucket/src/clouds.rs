//! Configures `object_store` for each cloud, from the variables that the cloud's own tools read.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base::config::{BucketUrl, Cloud};
use base::os::outbound::{Destination, TrustedRoots};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::HttpConnector;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::multipart::MultipartStore;
use object_store::prefix::PrefixStore;
use object_store::signer::Signer;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};
use protocol::url::UrlParts;

use crate::BucketError;
use crate::error::cause;
use crate::transport::destination;

/// Short, because a client waits for most requests, and retries on its own.
pub(crate) const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig { init_backoff: Duration::from_millis(50), max_backoff: Duration::from_secs(1), base: 4.0 },
    max_retries: 5,
    retry_timeout: Duration::from_secs(10),
};

/// Names in Azure's variables and connection strings, and the library's names for them.
const ALIASES: [(&str, &str); 7] = [
    ("AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"),
    ("AZURE_STORAGE_KEY", "AZURE_STORAGE_ACCOUNT_KEY"),
    ("IDENTITY_ENDPOINT", "AZURE_IDENTITY_ENDPOINT"),
    ("AccountName", "AZURE_STORAGE_ACCOUNT_NAME"),
    ("AccountKey", "AZURE_STORAGE_ACCOUNT_KEY"),
    ("SharedAccessSignature", "AZURE_STORAGE_SAS_TOKEN"),
    ("BlobEndpoint", "AZURE_STORAGE_ENDPOINT"),
];

/// The variables with a server's address, the strongest first.
const ENDPOINTS: [&str; 6] = [
    "AWS_ENDPOINT_URL_S3",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT",
    "GOOGLE_BASE_URL",
    "AZURE_STORAGE_ENDPOINT",
    "AZURE_ENDPOINT",
];

/// The variables that go into a header as they are.
const IN_HEADERS: [&str; 5] =
    ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION", "AZURE_STORAGE_ACCOUNT_NAME"];

/// The variables of one cloud that are not empty.
pub(crate) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(crate) fn of(cloud: Cloud, all: impl Iterator<Item = (String, String)>) -> Result<Self, BucketError> {
        let prefix = match cloud {
            Cloud::S3 => "AWS_",
            Cloud::Google => "GOOGLE_",
            Cloud::Azure => "AZURE_",
        };
        let all: BTreeMap<_, _> = all.collect();
        let connection = all.get("AZURE_STORAGE_CONNECTION_STRING").map_or("", String::as_str);
        let mut fields = connection.trim().split(';').filter_map(|field| field.split_once('='));
        let mut variables = BTreeMap::new();
        for (name, value) in fields.clone().chain(all.iter().map(|(name, value)| (name.as_str(), value.trim()))) {
            let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, name)| *name);
            if !name.starts_with(prefix) || value.is_empty() {
                continue;
            }
            if IN_HEADERS.contains(&name) && !value.chars().all(|c| c.is_ascii_graphic()) {
                return Err(BucketError::Invalid(format!("{name} has a space or a special character")));
            }
            variables.insert(name.to_owned(), value.to_owned());
        }
        // Azure's national clouds have their own domains.
        if let Some((_, suffix)) = fields.find(|(name, _)| *name == "EndpointSuffix")
            && let Some(account) = variables.get("AZURE_STORAGE_ACCOUNT_NAME")
        {
            let endpoint = format!("https://{account}.blob.{suffix}");
            variables.entry("AZURE_STORAGE_ENDPOINT".to_owned()).or_insert(endpoint);
        }
        // The connection string of a shared access signature names its account only in the host.
        let endpoint = variables.get("AZURE_STORAGE_ENDPOINT");
        if let Some(account) =
            endpoint.and_then(|url| Some(UrlParts::of(url).authority.split_once(".blob.")?.0.to_owned()))
        {
            variables.entry("AZURE_STORAGE_ACCOUNT_NAME".to_owned()).or_insert(account);
        }
        Ok(Self(variables))
    }

    pub(crate) fn roots(&self) -> Result<TrustedRoots, BucketError> {
        let Some(path) = self.0.get("AWS_CA_BUNDLE") else { return Ok(TrustedRoots::System) };
        let unreadable = |error| BucketError::Invalid(format!("AWS_CA_BUNDLE: {path}: {error}"));
        TrustedRoots::read(path.as_ref()).map_err(unreadable)
    }

    /// Checks the endpoint, and returns whether it is on another machine and has no TLS.
    fn is_plain_http(&self) -> Result<bool, BucketError> {
        let Some((name, url)) = ENDPOINTS.iter().find_map(|name| self.0.get_key_value(*name)) else { return Ok(false) };
        let is_valid = !url.contains(['@', '?', '#']) && object_store::signer::Url::parse(url).is_ok();
        let to = url.parse().ok().filter(|_| is_valid).and_then(|url| destination(&url));
        let to =
            to.ok_or_else(|| BucketError::Invalid(format!("{name} must be https://HOST:PORT or http://HOST:PORT")))?;
        let is_local = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        Ok(matches!(to, Destination::Plain { host, .. } if !is_local(&host)))
    }

    /// Passes the variables that a builder knows to it.
    fn apply<B, K: FromStr>(&self, builder: B, set: impl Fn(B, K, String) -> B) -> B {
        self.0.iter().fold(builder, |builder, (name, value)| match name.to_ascii_lowercase().parse() {
            Ok(key) => set(builder, key, value.clone()),
            Err(_) => builder,
        })
    }
}

/// The library's client for one bucket and prefix.
pub(crate) struct Backend {
    pub(crate) objects: Arc<dyn ObjectStore>,
    pub(crate) parts: Arc<dyn MultipartStore>,
    pub(crate) signer: Option<Arc<dyn Signer>>,
    pub(crate) plain_http: bool,
}

impl Backend {
    pub(crate) fn open(
        url: &BucketUrl,
        variables: &Variables,
        transport: impl HttpConnector,
    ) -> Result<Self, BucketError> {
        let plain_http = variables.is_plain_http()?;
        let built = match url.cloud {
            // A body is hashed for the signature only where nothing else protects it on its way.
            Cloud::S3 => variables
                .apply(AmazonS3Builder::new().with_unsigned_payload(!plain_http), AmazonS3Builder::with_config)
                .with_bucket_name(&url.name)
                .with_retry(RETRY)
                .with_http_connector(transport)
                .build()
                .map(|store| Self::new(store, url, plain_http)),
            Cloud::Google => variables
                .apply(GoogleCloudStorageBuilder::new(), GoogleCloudStorageBuilder::with_config)
                .with_bucket_name(&url.name)
                .with_retry(RETRY)
                .with_http_connector(transport)
                .build()
                .map(|store| Self::new(store, url, plain_http)),
            Cloud::Azure => variables
                .apply(MicrosoftAzureBuilder::new(), MicrosoftAzureBuilder::with_config)
                .with_container_name(&url.name)
                .with_retry(RETRY)
                .with_http_connector(transport)
                .build()
                .map(|store| Self::new(store, url, plain_http)),
        };
        built.map_err(|error| BucketError::Invalid(cause(std::error::Error::source(&error).unwrap_or(&error))))
    }

    fn new(store: impl ObjectStore + MultipartStore + Signer, url: &BucketUrl, plain_http: bool) -> Self {
        let store = Arc::new(PrefixStore::new(store, url.prefix.as_str()));
        Self { objects: Arc::clone(&store) as _, parts: Arc::clone(&store) as _, signer: Some(store), plain_http }
    }
}
