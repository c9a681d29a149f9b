//! Selection of the content to import, and its names at the target. Pure.

use std::collections::{BTreeMap, BTreeSet};

use auth::policy::rights::matches;
use clap::Args;
use client::RemoteName;
use protocol::{Digest, RepositoryName, Tag};

use super::layout::Listed;
use crate::failure::{Code, Failure};

/// The most steps from manifests to their children and attachments, over all repositories of a layout.
const MOST_STEPS: usize = 1_000_000;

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

    /// Whether a flag has chosen the project at the target.
    pub(super) const fn names_project(&self) -> bool {
        self.to.is_some()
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
    let model::TypedImage { name: repository, tag, .. } = model::TypedImage::parse(name);
    // crane writes this for an image without a tag.
    let tag = tag.filter(|tag| *tag != "i-was-a-digest").and_then(|tag| tag.parse().ok());
    let repository = match repository.split_once('/') {
        Some((host, rest)) if is_host(host) => rest,
        Some(_) | None => repository,
    };
    // Runtimes list an image under its ID too, and make up a repository for one that has none.
    let is_date = |text: &str| text.len() == 10 && text.chars().all(|c| c.is_ascii_digit() || c == '-');
    match repository.trim_start_matches("library/") {
        "sha256" | "sha512" | "moby-dangling" => (None, None),
        short if short.strip_prefix("import-").is_some_and(is_date) => (None, tag),
        _ => (repository.parse().ok(), tag),
    }
}

/// The repository of a name that has no project. Only at Docker Hub does that mean `library`.
fn without_project(name: &str) -> Option<String> {
    parts(name).0.map(|_| model::ImageName::split(name).repository).filter(|it| !it.contains('/'))
}

/// Whether the first segment of a name is a registry.
pub(super) fn is_host(segment: &str) -> bool {
    segment == "localhost" || segment.contains(['.', ':'])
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

/// Assigns a layout's entries to repositories, and returns those that have no place too.
///
/// An entry goes to `to`, or else by its own name, or else with its subject, or else to `unnamed`. One without a tag needs no
/// place if it arrives as a part of another. `children` gives the manifests of an index. A name without a project goes
/// beneath `unnamed`.
///
/// # Errors
/// [`Code::Usage`] if the names are ambiguous, or all are missing.
pub(super) fn places<'a>(
    listed: &'a [Listed],
    to: Option<&str>,
    unnamed: Option<&RepositoryName>,
    children: impl Fn(&Digest) -> Vec<Digest>,
) -> Result<(BTreeMap<RepositoryName, Roots>, Vec<&'a Listed>), Failure> {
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
    let images = BTreeSet::from_iter(listed.iter().filter(|one| is_image(one)).map(|one| one.digest)).len();
    if let Some(tag) = &only
        && images != 1
    {
        let cause = format!("the layout lists {images} images, and they can't all be called {tag}");
        return Err(usage(cause, "--to PROJECT/REPOSITORY, without a tag"));
    }
    let (mut placed, mut left) = (Vec::new(), Vec::new());
    for one in listed {
        let by_name = |name| match without_project(name) {
            Some(short) => format!("{}/{short}", unnamed?).parse().ok(),
            None => parts(name).0,
        };
        match to.clone().or_else(|| by_name(one.name.as_deref()?)) {
            Some(place) => placed.push((one, place)),
            None => left.push(one),
        }
    }
    if !left.is_empty() {
        follow(&mut placed, &mut left, children)?;
    }
    if let Some(place) = unnamed {
        placed.extend(left.drain(..).map(|one| (one, place.clone())));
    }
    if let ([], [first, ..]) = (&placed[..], &left[..]) {
        return Err(usage(
            format!("the layout names no project for {}", first.digest),
            "--to PROJECT/REPOSITORY[:TAG]",
        ));
    }
    let (mut places, mut taken) = (BTreeMap::<RepositoryName, Roots>::new(), BTreeMap::new());
    for (one @ Listed { digest, tag, .. }, place) in placed {
        let roots = places.entry(place.clone()).or_default().entry(*digest).or_default();
        let Some(tag) = only.as_ref().filter(|_| is_image(one)).or(tag.as_ref()) else { continue };
        if *taken.entry((place.clone(), tag.clone())).or_insert(*digest) != *digest {
            let cause = format!("two images of the layout would be {place}:{tag}");
            let next = if to.is_some() && one.name.as_deref().is_some_and(|it| parts(it).0.is_some()) {
                "no --to, so that each image keeps its own name"
            } else {
                "a file for each"
            };
            return Err(usage(cause, next));
        }
        if !roots.contains(tag) {
            roots.push(tag.clone());
        }
    }
    Ok((places, left))
}

/// Places the attachments among `left` wherever their subjects go, and drops the entries that arrive anyway.
fn follow<'a>(
    placed: &mut Vec<(&'a Listed, RepositoryName)>,
    left: &mut Vec<&'a Listed>,
    children: impl Fn(&Digest) -> Vec<Digest>,
) -> Result<(), Failure> {
    let mut attached = BTreeMap::<_, Vec<_>>::new();
    left.iter().for_each(|one| attached.entry(one.subject).or_default().push(*one));
    let mut open = Vec::from_iter(placed.iter().map(|(one, place)| (one.digest, place.clone())));
    let (mut reached, mut steps) = (BTreeMap::new(), 0);
    while let Some((digest, place)) = open.pop() {
        steps += 1;
        if steps + open.len() > MOST_STEPS {
            let cause = "the layout has more than a million manifests, over all its repositories";
            return Err(Failure::new(Code::Usage, cause).next("several smaller files"));
        }
        let (children, places) = reached.entry(digest).or_insert_with(|| (children(&digest), BTreeSet::new()));
        if places.insert(place.clone()) {
            open.extend(children.iter().map(|child| (*child, place.clone())));
            for one in attached.get(&Some(digest)).into_iter().flatten() {
                placed.push((one, place.clone()));
                open.push((one.digest, place.clone()));
            }
        }
    }
    left.retain(|one| one.subject.is_none_or(|subject| !reached.contains_key(&subject)));
    left.retain(|one| one.tag.is_some() || !reached.contains_key(&one.digest));
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn image(number: u8, name: &str) -> Listed {
        Listed::image(Digest::sha256(&[number]), (!name.is_empty()).then(|| name.to_owned()))
    }

    fn about(number: u8, subject: u8) -> Listed {
        Listed { is_attachment: true, subject: Some(Digest::sha256(&[subject])), ..image(number, "") }
    }

    /// Formats the assignment as text. Image 1 is an index of image 9.
    fn shown(listed: &[Listed], to: Option<&str>, unnamed: &str) -> Result<String, Failure> {
        let number = |digest: &Digest| (0..10).find(|it| Digest::sha256(&[*it]) == *digest).unwrap();
        let children = |digest: &Digest| Vec::from_iter((number(digest) == 1).then(|| Digest::sha256(&[9])));
        let (places, left) = places(listed, to, unnamed.parse().ok().as_ref(), children)?;
        let mut all = Vec::from_iter(left.iter().map(|one| format!("{}=out", number(&one.digest))));
        for (place, roots) in places {
            let text = |tags: &[Tag]| String::from_iter(tags.iter().map(|tag| format!(":{tag}")));
            all.extend(roots.iter().map(|(digest, tags)| format!("{}={place}{}", number(digest), text(tags))));
        }
        all.sort();
        Ok(all.join(" "))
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
        let id = Digest::sha256(b"config").to_string();
        for (more, to, unnamed, expected) in [
            (vec![image(2, "docker.io/library/app:v1")], None, "", "1=a/b:v1 2=library/app:v1"),
            (vec![image(2, "r.test/app:v1"), image(3, "localhost/app:v2")], None, "", "1=a/b:v1 2=out 3=out"),
            (vec![image(2, "r.test/app:v1"), about(3, 2)], None, "c/d", "1=a/b:v1 2=c/d/app:v1 3=c/d/app"),
            (vec![image(1, "localhost:5000/a/b:v2")], None, "", "1=a/b:v1:v2"),
            (vec![image(2, "v2"), image(3, &id)], Some("c/d"), "", "1=c/d:v1 2=c/d:v2 3=c/d"),
            (vec![image(1, &id)], Some("c/d:v3"), "", "1=c/d:v3"),
            (vec![image(1, &id), image(1, ""), image(9, "")], None, "c/d", "1=a/b:v1"),
            (vec![image(2, ""), image(3, "v3"), about(4, 2)], None, "", "1=a/b:v1 2=out 3=out 4=out"),
            (vec![image(2, ""), image(3, "v3"), about(4, 2)], None, "c/d", "1=a/b:v1 2=c/d 3=c/d:v3 4=c/d"),
            (vec![image(2, &id), image(3, &format!("docker.io/library/{id}"))], None, "", "1=a/b:v1 2=out 3=out"),
            (vec![image(2, &format!("moby-dangling@{id}"))], None, "", "1=a/b:v1 2=out"),
            (vec![image(2, &format!("import-2026-01-31@{id}"))], None, "", "1=a/b:v1 2=out"),
            (vec![about(2, 3), about(3, 9), image(4, "c/d")], None, "", "1=a/b:v1 2=a/b 3=a/b 4=c/d"),
            (vec![about(2, 1), image(1, "c/d")], None, "", "1=a/b:v1 1=c/d 2=a/b 2=c/d"),
        ] {
            assert_eq!(shown(&[vec![image(1, "a/b:v1")], more].concat(), to, unnamed).unwrap(), expected);
        }
        for (listed, to) in [
            (vec![image(1, "v1")], None),
            (vec![image(1, "a/b:v1"), image(2, "c/d:v1")], Some("team/app")),
            (vec![image(1, "v1"), image(2, "v2")], Some("team/app:v3")),
            (vec![image(1, "v1")], Some("../x")),
        ] {
            assert_eq!(shown(&listed, to, "").unwrap_err().code, Code::Usage, "{listed:?} {to:?}");
        }
    }

    proptest! {
        #[test]
        fn any_name_is_read_or_not(name in "\\PC{0,60}") {
            let _ = parts(&name);
        }
    }
}
