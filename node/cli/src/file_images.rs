//! The images of a list, a Kubernetes file or a Compose file, under the names that they have in this registry.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::ImageName;

use crate::failure::Failure;

/// The images of a file.
#[derive(Debug, Default)]
pub(crate) struct FileImages {
    /// The names here: `PROJECT/REPOSITORY:TAG`, or with `@DIGEST`.
    pub(crate) names: BTreeSet<String>,
    /// The words of the file that have no such name, each with the advice for it.
    pub(crate) unnamed: BTreeMap<String, String>,
}

impl FileImages {
    /// `hosts` and `exceptions` are the values of `--host` and `--except-image`.
    pub(crate) fn read(file: &Path, hosts: &[String], exceptions: &[String]) -> Result<Self, Failure> {
        let (clear, doubtful) = crate::keep::images_in(file, hosts)?;
        let is_wanted = |name: &&String| !exceptions.iter().any(|it| auth::policy::rights::matches(it, name));
        let mut found = Self::default();
        for image in clear.union(&doubtful).filter(is_wanted) {
            let doubt = || Err("it may be an image: ignore it with --except-image".into());
            match if clear.contains(image) { local_name(image, hosts) } else { doubt() } {
                Ok(name) => found.names.extend([name]),
                Err(why) => found.unnamed.extend([(image.clone(), why)]),
            }
        }
        Ok(found)
    }
}

/// The name here of an image as a pod has it. The same path at another host is another image.
fn local_name(image: &str, hosts: &[String]) -> Result<String, String> {
    let ImageName { registry, repository, reference } = ImageName::split(image);
    let mut hosts = hosts.iter().map(|it| it.split_once('=').unwrap_or((it.as_str(), "")));
    let name = format!("{repository}{}{reference}", if image.contains('@') { '@' } else { ':' });
    match hosts.find(|(host, _)| host.eq_ignore_ascii_case(registry)) {
        Some((_, "")) => Ok(name),
        Some((_, project)) => Ok(format!("{project}/{name}")),
        None => Err(format!("pass --host {registry} if that means the sites, or {registry}=PROJECT for its cache")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_image_of_a_named_host_has_a_name_here() {
        for (image, name) in [("r.test/a/b", "a/b:latest"), ("b:1", "hub/library/b:1"), ("other.test/a/b", "")] {
            assert_eq!(local_name(image, &["r.test".into(), "docker.io=hub".into()]).unwrap_or_default(), name);
        }
    }
}
