//! Parsing of a search text into terms, all of which must match. Matching is case-insensitive.

use model::{ShortDigest, TypedImage};
use protocol::ProjectName;

use crate::pasted::tag_of_version;

/// The longest text, in bytes, and the most terms.
const MAX_TEXT: usize = 1024;
const MAX_TERMS: usize = 16;

/// One condition of a search, in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SearchTerm {
    /// A substring of a name, description, tag, label or annotation; or a short digest.
    Word(String),
    /// A substring of a tag.
    Tag(String),
    /// The start of a digest.
    Digest(String),
    /// The type of an artifact.
    Type(String),
    /// The name of a label; or the key of a label in an image's configuration, with a part of its value after `=`.
    Label(String),
    /// The key of an annotation, with a part of its value after `=`.
    Annotation(String),
}

impl SearchTerm {
    /// The tag that meets it exactly.
    pub(super) fn tag(&self) -> Option<String> {
        if let Self::Word(text) | Self::Tag(text) = self { Some(tag_of_version(text)) } else { None }
    }

    /// The digits with which it names one manifest.
    pub(super) fn short_digest(&self) -> Option<ShortDigest<'_>> {
        if let Self::Word(text) | Self::Digest(text) = self { ShortDigest::parse(text) } else { None }
    }
}

/// A parsed search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchTerms {
    pub(super) project: Option<ProjectName>,
    pub(super) terms: Vec<SearchTerm>,
}

/// Splits at spaces outside of double quotes, and drops the quotes.
fn split(text: &str) -> Result<Vec<String>, String> {
    let (mut parts, mut is_quoted) = (vec![String::new()], false);
    for letter in text.chars() {
        match (letter, parts.last_mut()) {
            ('"' | '“' | '”', _) => is_quoted = !is_quoted,
            (_, Some(part)) if is_quoted || !letter.is_whitespace() => part.push(letter),
            (_, _) => parts.push(String::new()),
        }
    }
    parts.retain(|part| !part.is_empty());
    if is_quoted { Err("a double quote is not closed".into()) } else { Ok(parts) }
}

impl SearchTerms {
    /// Parses a search.
    ///
    /// # Errors
    /// A message that describes the mistake.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_TEXT {
            return Err(format!("a search may have at most {MAX_TEXT} bytes"));
        }
        let (mut project, mut terms) = (None, Vec::new());
        for part in split(&text.to_lowercase())? {
            terms.push(match part.split_once(':') {
                Some((key @ ("project" | "tag" | "type" | "label" | "annotation"), "")) => {
                    return Err(format!("{key}: needs a value right after the colon"));
                }
                Some(("project", _)) if project.is_some() => return Err("name only one project".into()),
                Some(("project", name)) => {
                    project = Some(name.parse().map_err(|_| format!("{name:?} is not the name of a project"))?);
                    continue;
                }
                Some(("tag", tag)) => SearchTerm::Tag(tag_of_version(tag)),
                Some(("type", "helm")) => SearchTerm::Type("chart".into()),
                Some(("type", "cnai")) => SearchTerm::Type("model".into()),
                Some(("type", kind)) => SearchTerm::Type(kind.into()),
                Some(("label", label)) => SearchTerm::Label(label.into()),
                Some(("annotation", annotation)) => SearchTerm::Annotation(annotation.into()),
                Some(_) | None => SearchTerm::Word(part),
            });
        }
        if terms.len() > MAX_TERMS {
            return Err(format!("a search may have at most {MAX_TERMS} terms"));
        }
        if terms.is_empty() && project.is_none() {
            return Err("the search is empty: give words, or project:, type:, tag:, label: or annotation:".into());
        }
        Ok(Self { project, terms })
    }

    /// The search with each word like `HOST/shop/till:v2` as a repository and a tag or digest; `None` if it has no such word.
    pub(super) fn with_image_names(&self) -> Option<Self> {
        let split = |term: &SearchTerm| {
            let SearchTerm::Word(word) = term else { return vec![term.clone()] };
            let typed = TypedImage::parse(word);
            // A project's name may have a dot too.
            let is_host = |host: &str, rest: &str| rest.contains('/') || host.contains(':') || host == "docker.io";
            let image =
                typed.split_host().filter(|(host, rest)| is_host(host, rest.name)).map_or(typed, |(_, rest)| rest);
            let version = match (image.name, image.tag, image.digest) {
                ("", ..) => return vec![term.clone()],
                ("sha256" | "sha512", Some(_), None) => return vec![SearchTerm::Digest(word.clone())],
                (_, _, Some(digest)) => Some(SearchTerm::Digest(digest.into())),
                (_, tag, None) => tag.filter(|tag| !tag.is_empty()).map(|tag| SearchTerm::Tag(tag_of_version(tag))),
            };
            [SearchTerm::Word(image.name.into())].into_iter().chain(version).collect()
        };
        // The console offers whole commands to copy, such as `docker pull NAME`.
        let typed = match &self.terms[..] {
            [SearchTerm::Word(_), SearchTerm::Word(verb), image] if verb == "pull" => std::slice::from_ref(image),
            all => all,
        };
        let terms = Vec::from_iter(typed.iter().flat_map(split));
        (terms != self.terms).then(|| Self { project: self.project.clone(), terms })
    }
}

/// Whether a key and its value match `KEY` or `KEY=PART`. The last segments of a key are enough, such as `source`.
pub(super) fn is_pair(wanted: &str, key: &str, value: &str) -> bool {
    let (wanted_key, part) = wanted.split_once('=').unwrap_or((wanted, ""));
    let is_key = key.to_lowercase().strip_suffix(wanted_key).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    is_key && value.to_lowercase().contains(part)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn image_names_become_a_repository_and_a_tag() {
        for (typed, meant) in [
            ("shop/till:v2", Some("shop/till tag:v2")),
            ("till:v2 type:image", Some("till tag:v2 type:image")),
            ("hq.test:5000/shop/till", Some("shop/till")),
            ("shop/till tag:v2", None),
            ("docker pull docker.io/redis:7", Some("redis tag:7")),
            ("chart:1.3.0+build.5", Some("chart tag:1.3.0_build.5")),
            ("docker://hq.test/shop/till:v2", Some("shop/till tag:v2")),
        ] {
            let meant = meant.map(|text| SearchTerms::parse(text).unwrap());
            assert_eq!(SearchTerms::parse(typed).unwrap().with_image_names(), meant, "{typed}");
        }
        let (word, digest) = (SearchTerm::Word("shop/till".into()), SearchTerm::Digest("sha256:ab".into()));
        for (typed, meant) in
            [("hq.test/shop/till:v2@sha256:ab", vec![word, digest.clone()]), ("sha256:AB", vec![digest])]
        {
            assert_eq!(SearchTerms::parse(typed).unwrap().with_image_names().unwrap().terms, meant);
        }
    }

    #[test]
    fn a_search_is_read_as_people_type_it() {
        let read = SearchTerms::parse(r#" Till  Label:"In Test" project:Shop https://example.org type:Helm"#).unwrap();
        assert_eq!(read.project.unwrap().as_str(), "shop");
        let (word, label, kind) = (SearchTerm::Word, SearchTerm::Label, SearchTerm::Type);
        let url = word("https://example.org".into());
        assert_eq!(read.terms, [word("till".into()), label("in test".into()), url, kind("chart".into())]);
        for bad in ["", " \"\" ", "label:", "\"open", "project:a project:b", "project:a/b", &"a ".repeat(17)] {
            assert!(SearchTerms::parse(bad).is_err(), "{bad}");
        }
    }
}
