//! `portolan prefetch`: images of other registries, fetched before anybody needs them.

use api_types::images::PrefetchReport;
use clap::Args;
use serde::Serialize;

use super::connection::{Connection, LONG};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::bytes;
use super::transport::{API, segment};
use super::{Session, format, plain};

/// Download images from upstreams or other sites ahead of the first pull.
///
/// Downloads the whole image with its signatures, for the platforms set in its project.
#[derive(Debug, Args)]
pub(super) struct Prefetch {
    /// The images, such as hub/library/nginx:1.27.
    #[arg(value_name = "PROJECT/REPOSITORY:TAG", required = true)]
    images: Vec<String>,
}

/// The output for one image.
#[derive(Serialize)]
struct FetchedImage {
    image: String,
    #[serde(flatten)]
    report: PrefetchReport,
}

/// Returns the API path of an operation on an image of a project.
pub(super) fn path(image: &str, what: &str) -> Result<String, Failure> {
    let project = image.split_once('/').map(|(project, _)| project).filter(|project| !project.is_empty());
    let project = project
        .ok_or_else(|| Failure::new(Code::Usage, format!("{image:?} names no image")).next("PROJECT/REPOSITORY:TAG"))?;
    Ok(format!("{API}/mesh/projects/{}/{what}?image={}", segment(project), segment(image)))
}

impl Prefetch {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let mut all = Vec::new();
        for image in &self.images {
            session.terminal.progress(&format!("fetching {image}"));
            all.push(fetch(&node, image)?);
        }
        let line = |FetchedImage { image, report }: &FetchedImage| {
            let result = match report.blobs {
                0 => "Already stored.".to_owned(),
                blobs => format!("Downloaded {} ({}).", format::count(blobs, "blob", "blobs"), bytes(report.bytes)),
            };
            let missing = format::count(report.missing_platforms, "platform", "platforms");
            let warning = format!("warning: the index has no image for {missing} of proxy_cache_platforms\n");
            let warning = if report.missing_platforms > 0 { warning.as_str() } else { "" };
            format!("{}: {result}\n{warning}", plain::line(image))
        };
        session.terminal.answer(&all.iter().map(line).collect::<String>(), &all)?;
        Ok(Exit::Ok)
    }
}

fn fetch(node: &Connection, image: &str) -> Result<FetchedImage, Failure> {
    Ok(FetchedImage { image: image.into(), report: node.post(&path(image, "prefetch")?, LONG)? })
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;

    #[test]
    fn an_image_is_fetched_in_its_project() {
        let (node, client) = canned(&[(200, r#"{"blobs":2,"bytes":1024,"here":1,"manifests":1}"#)]);
        let output = serde_json::to_value(fetch(&node, "hub/library/app:v1").unwrap()).unwrap();
        assert_eq!(output["image"], "hub/library/app:v1");
        assert_eq!(output["bytes"], 1024);
        let asked = "POST /api/v2.0/mesh/projects/hub/prefetch?image=hub%2Flibrary%2Fapp%3Av1";
        assert!(client.asked.lock()[0].starts_with(asked));
        assert_eq!(path("app:v1", "prefetch").unwrap_err().code, Code::Usage);
    }
}
