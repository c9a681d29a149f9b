//! The `OTEL_*` variables. Those that the SDK reads itself are checked here too, because it ignores a wrong value.

use std::time::Duration;

use base::os::outbound::{Destination, TrustedRoots};
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;

const DEFAULT_ENDPOINT: &str = "http://localhost:4318";
const DEFAULT_TIMEOUT_MS: u64 = 10_000;
/// The bound of a time in milliseconds, and of a number of spans.
const MAX_NUMBER: u64 = 1_000_000;
const SAMPLERS: [&str; 6] = [
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
];

/// An unusable variable. The message never repeats an endpoint or a header, which may hold a secret.
#[derive(Debug, thiserror::Error)]
#[error("{name} {problem}")]
pub struct TraceSettingsError {
    name: String,
    problem: String,
}

type Checked<T> = Result<T, TraceSettingsError>;

/// The collector, and the way to talk to it.
pub struct TraceSettings {
    /// Scheme, host and port, for the log.
    pub(crate) origin: String,
    pub(crate) destination: Destination,
    pub(crate) path: Uri,
    pub(crate) headers: HeaderMap,
    pub(crate) trust: TrustedRoots,
    pub(crate) timeout: Duration,
    pub(crate) gzip: bool,
    pub(crate) propagates: bool,
    pub(crate) service_name: Option<String>,
}

impl TraceSettings {
    /// Reads the variables. `None`: traces are off.
    ///
    /// # Errors
    /// [`TraceSettingsError`], only if traces are on.
    pub fn read(environment: &dyn Fn(&str) -> Option<String>) -> Result<Option<Self>, TraceSettingsError> {
        let get = |name: &str| {
            let name = format!("OTEL_{name}");
            environment(&name).filter(|value| !value.trim().is_empty()).map(|value| Variable { name, value })
        };
        let otlp =
            |name: &str| get(&format!("EXPORTER_OTLP_TRACES_{name}")).or_else(|| get(&format!("EXPORTER_OTLP_{name}")));
        if get("SDK_DISABLED").is_some_and(|it| it.is("true")) {
            return Ok(None);
        }
        let endpoint = match (choice(get("TRACES_EXPORTER"), &["otlp", "none"])?, otlp("ENDPOINT")) {
            (Some("none"), _) | (None, None) => return Ok(None),
            (_, Some(endpoint)) => endpoint,
            (Some(_), None) => Variable { name: String::new(), value: DEFAULT_ENDPOINT.into() },
        };
        if let Some(protocol) = otlp("PROTOCOL").filter(|it| !it.is("http/protobuf")) {
            return Err(protocol.unsupported("http/protobuf, which collectors receive at port 4318"));
        }
        if let Some(identity) = otlp("CLIENT_CERTIFICATE").or_else(|| otlp("CLIENT_KEY")) {
            return Err(identity.refuse("is not supported: log in at the collector with OTEL_EXPORTER_OTLP_HEADERS"));
        }
        check_sampler(get("TRACES_SAMPLER"), get("TRACES_SAMPLER_ARG"))?;
        for name in ["BSP_SCHEDULE_DELAY", "BSP_MAX_QUEUE_SIZE", "BSP_MAX_EXPORT_BATCH_SIZE"] {
            get(name).map(|it| it.number()).transpose()?;
        }
        let (origin, destination, path) = endpoint.endpoint().ok_or_else(|| {
            endpoint.refuse("must be a URL such as http://collector:4318, with any login in OTEL_EXPORTER_OTLP_HEADERS")
        })?;
        Ok(Some(Self {
            origin,
            destination,
            path,
            headers: otlp("HEADERS").map(|it| it.headers()).transpose()?.unwrap_or_default(),
            trust: otlp("CERTIFICATE").map_or(Ok(TrustedRoots::System), |it| it.certificates())?,
            timeout: Duration::from_millis(otlp("TIMEOUT").map_or(Ok(DEFAULT_TIMEOUT_MS), |it| it.number())?),
            gzip: choice(otlp("COMPRESSION"), &["gzip", "none"])? == Some("gzip"),
            propagates: get("PROPAGATORS").map_or(Ok(true), |it| it.propagates())?,
            service_name: get("SERVICE_NAME").map(|it| it.value),
        }))
    }
}

fn choice(variable: Option<Variable>, words: &[&'static str]) -> Checked<Option<&'static str>> {
    let chosen = |it: Variable| {
        words.iter().copied().find(|word| it.is(word)).ok_or_else(|| it.unsupported(&words.join(" or ")))
    };
    variable.map(chosen).transpose()
}

fn check_sampler(sampler: Option<Variable>, ratio: Option<Variable>) -> Checked<()> {
    let Some(sampler) = sampler else { return Ok(()) };
    if !SAMPLERS.contains(&sampler.value.as_str()) {
        return Err(sampler.unsupported(&format!("one of {}", SAMPLERS.join(", "))));
    }
    let is_ratio = |it: &Variable| it.value.parse::<f64>().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio));
    let wrong = ratio.filter(|it| sampler.value.ends_with("ratio") && !is_ratio(it));
    wrong.map_or(Ok(()), |it| Err(it.unsupported("a number from 0 to 1")))
}

/// A variable that is set and not blank.
struct Variable {
    name: String,
    value: String,
}

impl Variable {
    fn is(&self, word: &str) -> bool {
        self.value.trim().eq_ignore_ascii_case(word)
    }

    fn refuse(&self, problem: &str) -> TraceSettingsError {
        TraceSettingsError { name: self.name.clone(), problem: problem.into() }
    }

    fn unsupported(&self, supported: &str) -> TraceSettingsError {
        self.refuse(&format!("is {:?}, which is not supported: use {supported}", self.value))
    }

    fn number(&self) -> Checked<u64> {
        let number = self.value.parse().ok().filter(|number| (1..=MAX_NUMBER).contains(number));
        number.ok_or_else(|| self.unsupported(&format!("a number from 1 to {MAX_NUMBER}, without a unit")))
    }

    fn propagates(&self) -> Checked<bool> {
        let is_listed = self.value.split(',').any(|word| word.trim().eq_ignore_ascii_case("tracecontext"));
        if is_listed || self.is("none") { Ok(is_listed) } else { Err(self.unsupported("tracecontext or none")) }
    }

    fn certificates(&self) -> Checked<TrustedRoots> {
        let unreadable = |error| self.refuse(&format!("names a file that can't be read: {error}"));
        TrustedRoots::read(self.value.as_ref()).map_err(unreadable)
    }

    fn headers(&self) -> Checked<HeaderMap> {
        let header = |pair: &str| {
            let (name, value) = pair.split_once('=')?;
            let mut value = HeaderValue::try_from(percent_decode_str(value.trim()).collect::<Vec<u8>>()).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(name.trim()).ok()?, value))
        };
        let headers: Option<_> = self.value.split(',').filter(|pair| !pair.trim().is_empty()).map(header).collect();
        headers.ok_or_else(|| self.refuse("must be NAME=VALUE pairs with commas between them"))
    }

    /// The endpoint for traces is used as it is, and the common one gets their path.
    fn endpoint(&self) -> Option<(String, Destination, Uri)> {
        let url: Uri = self.value.trim().parse().ok()?;
        let authority = url.authority().filter(|it| !it.as_str().contains('@') && !it.host().is_empty())?;
        let port = if authority.as_str() == authority.host() { None } else { Some(authority.port_u16()?) };
        let (scheme, host) = (url.scheme_str()?, authority.host().trim_matches(['[', ']']).to_owned());
        let destination = match scheme {
            "http" => Destination::Plain { host, port: port.unwrap_or(80) },
            "https" => Destination::Tls { host, port: port.unwrap_or(443) },
            _ => return None,
        };
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        let path = if self.name.contains("_TRACES_") {
            format!("{}{query}", url.path())
        } else {
            format!("{}/v1/traces{query}", url.path().trim_end_matches('/'))
        };
        Some((format!("{scheme}://{authority}"), destination, path.parse().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `NAME=VALUE;…`, where a name lacks its prefix.
    fn read(variables: &str) -> Checked<Option<TraceSettings>> {
        TraceSettings::read(&|name| {
            let name = name.trim_start_matches("OTEL_").trim_start_matches("EXPORTER_OTLP_");
            variables.split(';').find_map(|pair| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
        })
    }

    #[test]
    fn the_variables_name_a_collector_or_none() {
        for (variables, url) in [
            ("", None),
            ("ENDPOINT= ;PROTOCOL=grpc;SERVICE_NAME=x", None),
            ("ENDPOINT=http://c;PROTOCOL=grpc;SDK_DISABLED=TRUE", None),
            ("ENDPOINT=http://c;TRACES_EXPORTER=none", None),
            ("TRACES_EXPORTER=otlp", Some("http://localhost:4318/v1/traces")),
            ("ENDPOINT=https://c/otlp/ ;PROPAGATORS=baggage, tracecontext", Some("https://c/otlp/v1/traces")),
            ("ENDPOINT=http://c;TRACES_ENDPOINT=http://[::1]:9/in?a=b", Some("http://[::1]:9/in?a=b")),
            ("TRACES_ENDPOINT=http://c;PROTOCOL=grpc;TRACES_PROTOCOL=http/protobuf", Some("http://c/")),
        ] {
            let found = read(variables).unwrap().map(|it| format!("{}{}", it.origin, it.path));
            assert_eq!(found.as_deref(), url, "{variables}");
        }
    }

    #[test]
    fn an_unusable_variable_is_named_without_its_secret() {
        for variables in [
            "PROTOCOL=grpc",
            "TRACES_PROTOCOL=http/json",
            "TRACES_EXPORTER=zipkin",
            "ENDPOINT=collector:4318",
            "ENDPOINT=http://c:99999",
            "ENDPOINT=https://ann:s3cret@c",
            "HEADERS=Authorization: Bearer s3cret",
            "HEADERS=key=s3cret%0A",
            "COMPRESSION=zstd",
            "TIMEOUT=10s",
            "CERTIFICATE=absent.pem",
            "CLIENT_KEY=key.pem",
            "PROPAGATORS=b3",
            "TRACES_SAMPLER=xray",
            "TRACES_SAMPLER_ARG=10%;TRACES_SAMPLER=traceidratio",
            "BSP_SCHEDULE_DELAY=0",
        ] {
            let error = read(&format!("{variables};ENDPOINT=http://c")).err().expect(variables);
            assert!(error.name.ends_with(variables.split('=').next().unwrap()), "{error}");
            assert!(!error.to_string().contains("s3cret"), "{error}");
        }
    }
}
