//! Selection of the content to import, and its names at the target. Pure.

use std::collections::{BTreeMap, BTreeSet};

use auth::policy::rights::matches;
use clap::Args;
use client::RemoteName;
use protocol::{Digest, RepositoryName, Tag};

use super::layout::Listed;
use crate::failure::{Code, Failure};

/// The selection of a registry's content, and its destination.
#[derive(Debug, Default, Args)]
pub(super) struct Which {
    /// Only matching repositories: team/app, team/*, team/**. Default: all that the registry lists.
    #[arg(long, value_name = "PATTERN")]
    repository: Vec<String>,
    /// Only matching tags, with their signatures: 'v1.*'. Default: all.
    #[arg(long, value_name = "PATTERN")]
    tag: Vec<String>,
    /// Prefix for all names: old/app becomes PROJECT/PREFIX/old/app. Default: no prefix.
    #[arg(long, value_name = "PROJECT[/PREFIX]")]
    to: Option<String>,
}

impl Which {
    /// Returns the repositories if all are named exactly, so that no listing is needed.
    ///
    /// # Errors
    /// [`Code::Usage`] if a name is invalid.
    pub(super) fn named(&self) -> Result<Option<Vec<RemoteName>>, Failure> {
        if !self.is_exact() {
            return Ok(None);
        }
        let wrong = |name: &String, error| Failure::new(Code::Usage, format!("--repository {name}: {error}"));
        let names = self.repository.iter().map(|name| name.parse().map_err(|error| wrong(name, error)));
        names.collect::<Result<_, _>>().map(Some)
    }

    /// Whether repositories are named exactly, without patterns.
    pub(super) fn is_exact(&self) -> bool {
        !self.repository.is_empty() && !self.repository.iter().any(|pattern| pattern.contains('*'))
    }

    /// Whether a repository is selected.
    pub(super) fn has(&self, repository: &RemoteName) -> bool {
        self.repository.is_empty() || self.repository.iter().any(|pattern| matches(pattern, repository.as_str()))
    }

    /// Whether a tag is selected.
    pub(super) fn has_tag(&self, tag: &Tag) -> bool {
        self.tag.is_empty() || self.tag.iter().any(|pattern| matches(pattern, tag.as_str()))
    }

    /// Returns a repository's name at the target.
    pub(super) fn here(&self, repository: &RemoteName) -> Result<RepositoryName, String> {
        let name = match &self.to {
            Some(to) => format!("{}/{repository}", to.trim_end_matches('/')),
            None => repository.to_string(),
        };
        name.parse().map_err(|error| format!("{name} is not a valid repository name: {error}"))
    }
}

/// The manifests to import into one repository, with their tags.
pub(super) type Roots = BTreeMap<Digest, Vec<Tag>>;

/// The last push time of each image at the source. Empty if the source does not report it.
pub(super) type PushTimes = BTreeMap<Digest, api_types::Time>;

/// Splits an image name from a layout into repository and tag: `v1`, `app:v1`, `docker.io/library/app:v1`.
pub(super) fn parts(name: &str) -> (Option<RepositoryName>, Option<Tag>) {
    if !name.contains(['/', ':', '@']) {
        return (None, name.parse().ok());
    }
    let name = name.split('@').next().unwrap_or_default();
    let (repository, tag) = match name.rsplit_once(':') {
        // crane writes this for an image without a tag.
        Some((repository, "i-was-a-digest")) => (repository, None),
        Some((repository, tag)) if !tag.contains('/') => (repository, tag.parse().ok()),
        Some(_) | None => (name, None),
    };
    let repository = match repository.split_once('/') {
        Some((host, rest)) if host == "localhost" || host.contains(['.', ':']) => rest,
        Some(_) | None => repository,
    };
    (repository.parse().ok(), tag)
}

/// Renames each image to its place in a proxy cache. `caches` has the projects of each registry.
///
/// # Errors
/// [`Code::NotFound`] if a registry has none.
pub(super) fn into_caches(listed: &mut [Listed], caches: &BTreeMap<String, BTreeSet<String>>) -> Result<(), Failure> {
    for name in listed.iter_mut().filter_map(|one| one.name.as_mut()).filter(|name| parts(name).0.is_some()) {
        let model::ImageName { registry, repository, .. } = model::ImageName::split(name);
        // A private image must not land in the public one.
        if caches.get(registry).is_some_and(|all| all.len() > 1) {
            let failure = Failure::new(Code::Usage, format!("several projects are proxy caches of {registry}"));
            return Err(failure.next(format!("--to PROJECT/{repository}")));
        }
        let project = caches.get(registry).and_then(BTreeSet::first).ok_or_else(|| {
            Failure::new(Code::NotFound, format!("no project is a proxy cache of {registry}, the registry of {name}"))
                .next("portolan upstream create, then portolan project create NAME --upstream UPSTREAM")
        })?;
        // The host keeps a project with a dot in its name from being read as one.
        *name = format!("localhost/{project}/{repository}");
    }
    Ok(())
}

/// Assigns a layout's images to repositories: all to `to`, or each by its own name.
///
/// # Errors
/// [`Code::Usage`] if the names are missing or ambiguous.
pub(super) fn places(listed: &[Listed], to: Option<&str>) -> Result<BTreeMap<RepositoryName, Roots>, Failure> {
    let usage = |cause: String, next: &str| Failure::new(Code::Usage, cause).next(next);
    let (to, only) = match to {
        None => (None, None),
        Some(to) => {
            let (name, tag) = to.rsplit_once(':').map_or((to, None), |(name, tag)| (name, Some(tag)));
            let wrong = |error: String| usage(format!("--to {to}: {error}"), "--to PROJECT/REPOSITORY[:TAG]");
            let tag = tag.map(str::parse::<Tag>).transpose().map_err(|error| wrong(error.to_string()))?;
            (Some(name.parse::<RepositoryName>().map_err(|error| wrong(error.to_string()))?), tag)
        }
    };
    let is_image = |one: &Listed| !one.is_attachment || listed.len() == 1;
    let images = listed.iter().filter(|one| is_image(one)).count();
    if let Some(tag) = &only
        && images != 1
    {
        let cause = format!("the layout lists {images} images, and they can't all be called {tag}");
        return Err(usage(cause, "--to PROJECT/REPOSITORY, without a tag"));
    }
    let named: Vec<_> = listed.iter().map(|one| (one, one.name.as_deref().and_then(|name| parts(name).0))).collect();
    // Referrers are listed beside their image without a name.
    let mut homes = named.iter().filter_map(|(_, home)| home.as_ref());
    let home = homes.next().filter(|first| homes.all(|other| other == *first));
    let (mut places, mut taken) = (BTreeMap::<RepositoryName, Roots>::new(), BTreeMap::new());
    for (one @ Listed { digest, tag, .. }, own) in &named {
        let Some(place) = to.as_ref().or(own.as_ref()).or(home) else {
            return Err(usage(format!("the layout has no name for {digest}"), "--to PROJECT/REPOSITORY[:TAG]"));
        };
        let roots = places.entry(place.clone()).or_default().entry(*digest).or_default();
        let Some(tag) = only.as_ref().filter(|_| is_image(one)).or(tag.as_ref()) else { continue };
        if *taken.entry((place.clone(), tag.clone())).or_insert(*digest) != *digest {
            let cause = format!("two images of the layout would be {place}:{tag}");
            let next = if to.is_some() { "no --to, so that each image keeps its own name" } else { "a file for each" };
            return Err(usage(cause, next));
        }
        if !roots.contains(tag) {
            roots.push(tag.clone());
        }
    }
    Ok(places)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn image(number: u8, name: &str) -> Listed {
        Listed::image(Digest::sha256(&[number]), (!name.is_empty()).then(|| name.to_owned()))
    }

    /// Formats the assignment as text.
    fn shown(listed: &[Listed], to: Option<&str>) -> Vec<String> {
        let places = places(listed, to).unwrap();
        let images = places.iter().flat_map(|(place, roots)| roots.values().map(move |tags| (place, tags)));
        images
            .map(|(place, tags)| format!("{place}:{}", tags.iter().map(Tag::as_str).collect::<Vec<_>>().join(",")))
            .collect()
    }

    #[test]
    fn repositories_are_named_or_found_and_moved() {
        let which = |repository: &[&str], to: Option<&str>| Which {
            repository: repository.iter().map(|name| (*name).to_owned()).collect(),
            tag: vec!["v1.*".into()],
            to: to.map(str::to_owned),
        };
        let name: RemoteName = "team/app".parse().unwrap();
        assert_eq!(which(&["team/app"], None).named().unwrap(), Some(vec![name.clone()]));
        assert_eq!(which(&["../x"], None).named().unwrap_err().code, Code::Usage);
        assert!(which(&["team/**"], None).named().unwrap().is_none() && which(&["team/**"], None).has(&name));
        assert!(!which(&["other/*"], None).has(&name) && which(&[], None).has(&name));
        assert!(
            which(&[], None).has_tag(&"v1.2".parse().unwrap()) && !which(&[], None).has_tag(&"v2".parse().unwrap())
        );
        let here = |from: &str, to| which(&[], to).here(&from.parse().unwrap()).unwrap().to_string();
        assert_eq!(here("team/app", None), "team/app");
        assert_eq!(here("pause", None), "library/pause");
        assert_eq!(here("pause", Some("mirror/k8s/")), "mirror/k8s/pause");
        assert!(which(&[], Some("No")).here(&name).is_err());
    }

    #[test]
    fn images_of_a_layout_go_where_their_names_say_or_where_they_are_sent() {
        assert_eq!(shown(&[image(1, "v1"), image(2, "")], Some("team/app")).len(), 2);
        assert_eq!(shown(&[image(1, "docker.io/library/app:v1")], None), ["library/app:v1"]);
        assert_eq!(shown(&[image(1, "localhost:5000/a/b:v1"), image(1, "a/b:v2")], None), ["a/b:v1,v2"]);
        assert_eq!(shown(&[image(1, "a/b:v1"), image(2, "")], None).len(), 2, "a signature beside its image");
        assert_eq!(shown(&[image(1, "")], Some("team/app:v3")), ["team/app:v3"]);
        for (listed, to) in [
            (vec![image(1, "v1")], None),
            (vec![image(1, "a/b:v1"), image(2, "c/d:v1"), image(3, "")], None),
            (vec![image(1, "a/b:v1"), image(2, "c/d:v1")], Some("team/app")),
            (vec![image(1, "v1"), image(2, "v2")], Some("team/app:v3")),
            (vec![image(1, "v1")], Some("../x")),
        ] {
            assert_eq!(places(&listed, to).unwrap_err().code, Code::Usage, "{listed:?} {to:?}");
        }
    }

    proptest! {
        #[test]
        fn any_name_is_read_or_not(name in "\\PC{0,60}") {
            let _ = parts(&name);
        }
    }
}
