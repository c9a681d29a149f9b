//! A scanner adapter on the loopback. It pulls each image with the credential that it is given, as a real one does, and
//! finds one vulnerability in it.

use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Value, json};
use tests::server::{Request, Server};
use tests::{image::digest_of, push, web::Web};

/// The token that the adapter expects in `Authorization: Bearer`.
pub(super) const SECRET: &str = "secret-of-the-adapter";
pub(super) const REPORT: &str = "application/vnd.security.vulnerability.report; version=1.1";
pub(super) const OLD_REPORT: &str = "application/vnd.scanner.adapter.vuln.report.harbor+json; version=1.0";
const SBOM_REPORT: &str = "application/vnd.security.sbom.report+json; version=1.0";

/// A status, more headers, and a body.
pub(super) type Reply = (u16, String, String);

/// The adapter's behaviour, and the requests that it has received.
#[derive(Default)]
pub(super) struct Conduct {
    /// Whether it speaks version 1.0: no SBOMs, the older report, and the pull credential as a token.
    pub(super) is_old: bool,
    /// Whether it responds that no report is ready.
    pub(super) is_slow: bool,
    /// Its response to every request for a report.
    pub(super) reply: Option<Reply>,
    /// The bodies of the scans that it accepted.
    pub(super) scans: Vec<Value>,
    /// The target of each request.
    pub(super) asked: Vec<String>,
}

pub(super) struct Adapter {
    server: Server,
    conduct: Arc<Mutex<Conduct>>,
}

impl Adapter {
    pub(super) fn start() -> Self {
        let conduct = Arc::<Mutex<Conduct>>::default();
        let shared = Arc::clone(&conduct);
        Self { server: Server::start(move |stream| serve(&stream, &shared)), conduct }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/adapter", self.server.address)
    }

    pub(super) fn conduct(&self) -> MutexGuard<'_, Conduct> {
        self.conduct.lock().unwrap()
    }

    /// The body that registers it.
    pub(super) fn registration(&self) -> Value {
        json!({"name": "lookout", "url": self.url(), "auth": "Bearer", "access_credential": SECRET})
    }
}

fn serve(stream: &TcpStream, conduct: &Mutex<Conduct>) -> std::io::Result<()> {
    let request = Request::read(stream)?;
    let (target, header) = (request.target.as_str(), |name| request.header(name));
    let mut conduct = conduct.lock().unwrap();
    conduct.asked.push(target.to_owned());
    let (status, headers, body) = match target.strip_prefix("/adapter/api/v1/") {
        _ if header("authorization") != format!("Bearer {SECRET}") => refusal(401, "wrong credentials"),
        Some("metadata") => (200, String::new(), metadata(&conduct).to_string()),
        Some("scan") => {
            let request = request.json();
            pull(&request).map_or_else(
                || refusal(500, "the image can't be pulled"),
                |()| {
                    conduct.scans.push(request.clone());
                    (202, String::new(), json!({"id": format!("job-{}", conduct.scans.len())}).to_string())
                },
            )
        }
        Some(path) if path.starts_with("scan/job-") => report(&conduct, target, header("accept")),
        Some(_) | None => refusal(404, "no such path"),
    };
    drop(conduct);
    request.respond(stream, status, &headers, body.as_bytes())
}

pub(super) fn refusal(status: u16, message: &str) -> Reply {
    (status, String::new(), json!({"error": {"message": message}}).to_string())
}

fn scanner() -> Value {
    json!({"name": "Lookout", "vendor": "Tests", "version": "1.2"})
}

fn metadata(conduct: &Conduct) -> Value {
    let images = [push::MANIFEST, "application/vnd.docker.distribution.manifest.v2+json"];
    if conduct.is_old {
        let capabilities = [json!({"consumes_mime_types": images, "produces_mime_types": [OLD_REPORT]})];
        let properties = json!({"harbor.scanner-adapter/registry-authorization-type": "Bearer"});
        return json!({"scanner": scanner(), "capabilities": capabilities, "properties": properties});
    }
    let capabilities = json!([
        {"type": "vulnerability", "consumes_mime_types": images, "produces_mime_types": [OLD_REPORT, REPORT]},
        {"type": "sbom", "consumes_mime_types": images, "produces_mime_types": [SBOM_REPORT],
            "additional_attributes": {"sbom_media_types": ["application/spdx+json"]}},
    ]);
    // Like Trivy's adapter, it updates its database during the first scan.
    let updated = if conduct.scans.is_empty() { "2024-12-24T00:00:00Z" } else { "2025-01-02T03:04:05Z" };
    let properties = json!({"harbor.scanner-adapter/vulnerability-database-updated-at": updated});
    json!({"scanner": scanner(), "capabilities": capabilities, "properties": properties})
}

/// Pulls the image of a request as a registry client does: name and password are exchanged for a token.
fn pull(request: &Value) -> Option<()> {
    let (node, repository) =
        (Web::new(request["registry"]["url"].as_str()?, None), request["artifact"]["repository"].as_str()?);
    let get = |path: &str, login: &str| {
        node.try_send("GET", path, &[("Authorization", login)], b"").filter(|it| it.status == 200)
    };
    let mut login = request["registry"]["authorization"].as_str()?.to_owned();
    if login.starts_with("Basic ") {
        let token = get(&format!("/service/token?service=portolan&scope=repository:{repository}:pull"), &login)?;
        login = format!("Bearer {}", token.json()["token"].as_str()?);
    }
    get("/v2/", &login)?;
    let manifest =
        get(&format!("/v2/{repository}/manifests/{}", request["artifact"]["digest"].as_str()?), &login)?.json();
    for part in manifest["layers"].as_array()?.iter().chain([&manifest["config"]]) {
        let blob = get(&format!("/v2/{repository}/blobs/{}", part["digest"].as_str()?), &login)?;
        (digest_of(&blob.body) == part["digest"]).then_some(())?;
    }
    Some(())
}

fn report(conduct: &Conduct, target: &str, accept: &str) -> Reply {
    if let Some(reply) = &conduct.reply {
        return reply.clone();
    }
    if conduct.is_slow || conduct.asked.iter().filter(|asked| *asked == target).count() == 1 {
        return (302, format!("Location: {target}\r\nRefresh-After: 0\r\n"), String::new());
    }
    let mut answer = json!({"generated_at": "2025-01-03T00:00:00Z", "scanner": scanner()});
    if accept == SBOM_REPORT && target.ends_with("?sbom_media_type=application%2Fspdx%2Bjson") {
        answer["sbom"] = json!({"spdxVersion": "SPDX-2.3", "packages": [{"name": "openssl"}]});
    } else if accept == if conduct.is_old { OLD_REPORT } else { REPORT } {
        answer["vulnerabilities"] = json!([{
            "id": "CVE-2023-2650", "package": "openssl", "version": "3.0.8", "fix_version": "3.0.9", "severity": "High",
            "description": "Slow object identifiers.", "links": ["https://advisories.example/2650"],
            "preferred_cvss": {"score_v3": 7.5},
        }]);
    } else {
        return refusal(501, "no such report");
    }
    (200, String::new(), answer.to_string())
}
