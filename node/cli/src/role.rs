//! Permissions as users write them.

use auth::policy::{Resource, Verb};
use serde_json::{Value, json};

use super::failure::{Code, Failure};
use super::transport::raw;

/// Parses a permission `RESOURCE:ACTION`.
///
/// # Errors
/// [`Code::Usage`] for an unknown word, with the nearest known one.
pub(super) fn pair(text: &str) -> Result<(Resource, Verb), Failure> {
    let wrong = |what: &str, word: &str, known: Vec<&str>| {
        let failure = Failure::new(Code::Usage, format!("{word:?} in {text:?} is not a known {what}"));
        match nearest(word, known) {
            Some(known) => failure.next(known),
            None => failure.next("portolan role show projectAdmin"),
        }
    };
    let Some((resource, action)) = text.split_once(':') else {
        let cause = format!("{text:?} is not a permission: write RESOURCE:ACTION, such as repository:pull");
        return Err(Failure::new(Code::Usage, cause).next("portolan role show projectAdmin"));
    };
    let Some(known) = Resource::from_word(resource) else {
        return Err(wrong("resource", resource, Resource::ALL.iter().map(|known| known.as_str()).collect()));
    };
    match Verb::from_word(action) {
        Some(action) => Ok((known, action)),
        None => Err(wrong("action", action, Verb::ALL.iter().map(|known| known.as_str()).collect())),
    }
}

/// Returns the nearest known word, if it is close enough to suggest.
pub(super) fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let known = known.into_iter().map(|known| (strsim::damerau_levenshtein(known, word), known)).min();
    known.filter(|(distance, _)| *distance <= (word.chars().count() / 3).max(2)).map(|(_, known)| known)
}

/// Converts permissions to the API's form.
///
/// # Errors
/// [`Code::Usage`].
pub(super) fn pairs(texts: &[String]) -> Result<Value, Failure> {
    let one = |text: &String| pair(text).map(|(of, to)| json!({ "resource": of.as_str(), "action": to.as_str() }));
    texts.iter().map(one).collect()
}

/// Formats permissions as sorted `RESOURCE:ACTION` words.
pub(super) fn words_of(pairs: &Value) -> Vec<String> {
    let pairs = pairs.as_array().map(Vec::as_slice).unwrap_or_default();
    let mut words: Vec<_> =
        pairs.iter().map(|pair| format!("{}:{}", raw(pair, "/resource"), raw(pair, "/action"))).collect();
    words.sort();
    words.dedup();
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_permission_is_refused_with_what_was_meant() {
        assert_eq!(pair("repository:pull").unwrap(), (Resource::Repository, Verb::Pull));
        assert_eq!(pair("repositry:pull").unwrap_err().next.unwrap(), "repository");
        assert_eq!(pair("repository:pul").unwrap_err().next.unwrap(), "pull");
        assert_eq!(pair("repository").unwrap_err().code, Code::Usage);
        assert!(pair("pull").unwrap_err().cause.contains("write RESOURCE:ACTION"));
    }

    #[test]
    fn permissions_go_and_come_back() {
        let texts = ["artifact:read".to_owned(), "repository:pull".to_owned()];
        assert_eq!(words_of(&pairs(&texts).unwrap()), texts);
    }
}
