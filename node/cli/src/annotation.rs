//! `portolan artifact annotation`: prints the annotation by which a deployment names its images.

use std::collections::BTreeSet;
use std::path::PathBuf;

use api_types::content::Artifact;
use clap::Args;
use protocol::RepositoryName;
use protocol::deployment::{IMAGES_ANNOTATION, MAX_IMAGES, NeededImage, annotation_value};
use serde_json::json;

use crate::Session;
use crate::concurrent::{self, CONCURRENCY};
use crate::connection::Connection;
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::file_images::FileImages;
use crate::plain::line;
use crate::transport::artifact;

/// Print the annotation by which a deployment names the images that it needs.
///
/// Add it to the manifest of a Flux artifact, a chart or a Compose file. Sites then fetch and keep the images with the
/// deployment, and serve its tag at the earlier version until they have them all. Tags are resolved to their digests.
#[derive(Debug, Args)]
pub(super) struct Annotation {
    /// A list of images, a Kubernetes file or a Compose file, or - for stdin.
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// A host under which the file names the sites. Repeatable.
    #[arg(long, value_name = "HOST")]
    host: Vec<String>,
    /// Leave out the matching images, as the file writes them: 'quay.io/vendor/**'. Repeatable.
    #[arg(long, value_name = "PATTERN")]
    except_image: Vec<String>,
    /// Add an image that the file does not spell out: PROJECT/REPOSITORY:TAG. Repeatable.
    #[arg(long)]
    image: Vec<String>,
    /// Print only the value, without the annotation's name.
    #[arg(long)]
    value: bool,
}

impl Annotation {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let FileImages { mut names, unnamed } = FileImages::read(&self.from, &self.host, &self.except_image)?;
        // A list that silently lacks an image would let sites serve the deployment without it.
        if !unnamed.is_empty() {
            let details = unnamed.iter().map(|(word, advice)| format!("{}: {advice}", line(word))).collect();
            let failure = usage("the file has words that are not known as images of the sites".into());
            let advice =
                "add an image of the sites by its full name with --image, and leave the word out with --except-image";
            return Err(Failure { details, ..failure }.next(advice));
        }
        names.extend(self.image.iter().cloned());
        if !(1..=MAX_IMAGES).contains(&names.len()) {
            return Err(usage(format!("a deployment has 1 to {MAX_IMAGES} images, not {}", names.len())));
        }
        let names = Vec::from_iter(names);
        // An invalid name has no path, and fails when it is resolved.
        let paths = Vec::from_iter(names.iter().filter_map(|name| artifact(name).ok()));
        let node = session.connection()?.read_each_ahead(&paths)?;
        let images = concurrent::map_until(&names, CONCURRENCY, Result::is_err, |name| resolve(&node, name));
        let images = images.into_iter().collect::<Result<BTreeSet<_>, _>>()?;
        let projects = BTreeSet::from_iter(images.iter().map(|image| image.repository.project_str()));
        if projects.len() > 1 {
            return Err(usage(format!(
                "the images are in the projects {}, but a deployment can only name those of its own: copy the others \
                 there with `portolan artifact copy`, or leave them out with --except-image",
                Vec::from_iter(projects).join(", ")
            )));
        }
        let value = annotation_value(&images);
        let text = if self.value { format!("{value}\n") } else { format!("{IMAGES_ANNOTATION}={value}\n") };
        session.terminal.answer(&text, &json!({ IMAGES_ANNOTATION: value }))?;
        Ok(Exit::Ok)
    }
}

fn usage(text: String) -> Failure {
    Failure::new(Code::Usage, text)
}

/// Asks the node for the digest of an image, which also shows that it exists.
fn resolve(node: &Connection, name: &str) -> Result<NeededImage, Failure> {
    let repository = model::TypedImage::parse(name).name.parse::<RepositoryName>();
    let repository = repository.map_err(|why| usage(format!("{name}: {why}")))?;
    let found = node.get::<Artifact>(&artifact(name)?);
    let found = found.map_err(|failure| Failure { cause: format!("{name}: {}", failure.cause), ..failure })?;
    let digest = found.digest.parse().map_err(|why| usage(format!("{name}: {why}")))?;
    Ok(NeededImage { repository, digest })
}
