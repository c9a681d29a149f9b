//! List queries: `q` (the filter), `sort` (the order), `page` and `page_size`.
//!
//! `q` is `key=value` terms between commas. A value is exact, `~fuzzy`, a range `[from~to]`, any of `{a b}` or all of
//! `(a b)`; a `\` before an exact value escapes a leading special character. Unknown keys are ignored, as in Harbor.
//! Handlers define the keys by supplying each item's [`Field`]s.

use protocol::Timestamp;
use server::query;

use crate::error;
use crate::error::Error;

/// Longest `q` and longest `sort`, in bytes.
const MAX_LENGTH: usize = 4096;
/// Most terms of a `q`, values of a term, and keys of a `sort`.
const MAX_TERMS: usize = 64;
/// The default page size.
pub(crate) const PAGE_SIZE: u64 = 10;
/// Most items of a page.
pub(crate) const MAX_PAGE_SIZE: u64 = 100;

/// The value of an item's property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field<'a> {
    /// Text.
    Text(&'a str),
    /// A number.
    Number(i64),
    /// A boolean.
    Flag(bool),
    /// A time, in milliseconds since 1970.
    Time(i64),
    /// Several texts: labels, tags.
    #[cfg_attr(not(test), expect(dead_code, reason = "part of Harbor's query language that no list uses yet"))]
    Set(&'a [&'a str]),
}

impl Field<'_> {
    /// A time of the records.
    pub(crate) fn at(at: Timestamp) -> Self {
        Self::Time(i64::try_from(at.0).unwrap_or(i64::MAX))
    }
}

/// A term's condition on a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pattern {
    /// An exact value.
    Exact(String),
    /// A case-insensitive substring.
    Fuzzy(String),
    /// An inclusive range. Either bound may be absent.
    Range(Option<String>, Option<String>),
    /// One of these.
    Any(Vec<String>),
    /// All of these. Applies only to a [`Field::Set`].
    All(Vec<String>),
}

/// A parsed `q`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter(Vec<(String, Pattern)>);

impl Filter {
    /// Parses a `q` that has been percent-decoded once. Harbor decodes it a second time, so this does too.
    ///
    /// # Errors
    /// 400 for an invalid or overlong `q`.
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let mut terms: Vec<(String, Pattern)> = Vec::new();
        if text.is_empty() {
            return Ok(Self(terms));
        }
        if text.len() > MAX_LENGTH {
            return Err(error::bad_request(format!("q may have at most {MAX_LENGTH} bytes")));
        }
        // A plus that survived the first decoding is literal: media types have them.
        let kept = text.replace('+', "%2B");
        let decoded = query::decode(&kept);
        let text = decoded.as_deref().unwrap_or(text);
        for term in text.split(',') {
            let Some((key, value)) = term.split_once('=').filter(|(key, value)| !key.is_empty() && !value.is_empty())
            else {
                return Err(error::bad_request(
                    "q must be comma-separated key=value terms, with no empty key or value",
                ));
            };
            let pattern = pattern(value).ok_or_else(|| error::bad_request(format!("q: invalid value: {value}")))?;
            // The later one counts.
            terms.retain(|(other, _)| other != key);
            terms.push((key.to_owned(), pattern));
            if terms.len() > MAX_TERMS {
                return Err(error::bad_request(format!("q may have at most {MAX_TERMS} terms")));
            }
        }
        Ok(Self(terms))
    }

    /// The pattern for `key`, for handlers that filter without scanning each item.
    pub(crate) fn get(&self, key: &str) -> Option<&Pattern> {
        self.0.iter().find(|(name, _)| name == key).map(|(_, pattern)| pattern)
    }

    /// The one value that `key` must have.
    pub(crate) fn exact(&self, key: &str) -> Option<&str> {
        if let Pattern::Exact(value) = self.get(key)? { Some(value) } else { None }
    }

    /// All terms, in the order of their last mention.
    pub(crate) fn terms(&self) -> impl Iterator<Item = (&str, &Pattern)> {
        self.0.iter().map(|(key, pattern)| (&**key, pattern))
    }

    /// Whether everything matches.
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an item matches. `field` gives its properties by name; `None`: there is no such property.
    pub(crate) fn matches<'a>(&self, mut field: impl FnMut(&str) -> Option<Field<'a>>) -> bool {
        self.0.iter().all(|(key, pattern)| field(key).is_none_or(|field| pattern.accepts(field)))
    }
}

impl Pattern {
    /// Whether a property matches.
    pub(crate) fn accepts(&self, field: Field<'_>) -> bool {
        match self {
            Self::Exact(wanted) => equals(field, wanted),
            Self::Fuzzy(wanted) => contains(field, wanted),
            Self::Range(from, to) => {
                let above = from.as_ref().is_none_or(|from| order(field, from).is_some_and(|order| order.is_ge()));
                above && to.as_ref().is_none_or(|to| order(field, to).is_some_and(|order| order.is_le()))
            }
            Self::Any(wanted) => wanted.iter().any(|wanted| equals(field, wanted)),
            Self::All(wanted) => match field {
                Field::Set(_) => wanted.iter().all(|wanted| equals(field, wanted)),
                Field::Text(_) | Field::Number(_) | Field::Flag(_) | Field::Time(_) => true,
            },
        }
    }
}

fn equals(field: Field<'_>, wanted: &str) -> bool {
    match field {
        Field::Flag(held) => flag(wanted) == Some(held),
        Field::Set(held) => held.contains(&wanted),
        Field::Text(_) | Field::Number(_) | Field::Time(_) => {
            order(field, wanted).is_some_and(std::cmp::Ordering::is_eq)
        }
    }
}

/// Compares a property with a value; `None` when the two can't be compared.
fn order(field: Field<'_>, value: &str) -> Option<std::cmp::Ordering> {
    match field {
        Field::Text(held) => Some(held.cmp(value)),
        Field::Number(held) => Some(held.cmp(&value.parse().ok()?)),
        Field::Time(held) => Some(held.cmp(&time(value)?)),
        Field::Flag(_) | Field::Set(_) => None,
    }
}

/// Whether `text` contains `piece`, in any letter case. The cost does not grow with a long `piece`.
pub(crate) fn has_piece(text: &str, piece: &str) -> bool {
    // Another case makes a letter at most three times as long.
    piece.len() <= 3 * text.len() && text.to_lowercase().contains(&piece.to_lowercase())
}

fn contains(field: Field<'_>, wanted: &str) -> bool {
    match field {
        Field::Text(held) => has_piece(held, wanted),
        Field::Number(held) => held.to_string().contains(wanted),
        Field::Set(held) => held.iter().any(|held| has_piece(held, wanted)),
        Field::Flag(_) | Field::Time(_) => false,
    }
}

/// Parses a boolean, as clients in any language write it.
pub(crate) fn flag(text: &str) -> Option<bool> {
    let is = |words: [&str; 3]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    match (is(["true", "t", "1"]), is(["false", "f", "0"])) {
        (true, _) => Some(true),
        (false, true) => Some(false),
        (false, false) => None,
    }
}

/// Parses a UTC time to milliseconds since 1970.
pub(crate) fn time(text: &str) -> Option<i64> {
    let bare = text.strip_suffix('Z').unwrap_or(text).replacen(' ', "T", 1);
    api_types::utc::parse_millis(&format!("{bare}Z"))
}

fn pattern(value: &str) -> Option<Pattern> {
    if let Some(rest) = value.strip_prefix('~') {
        return (!rest.is_empty()).then(|| Pattern::Fuzzy(rest.to_owned()));
    }
    if let Some(rest) = value.strip_prefix('[') {
        let (from, to) = rest.strip_suffix(']')?.split_once('~').filter(|(_, to)| !to.contains('~'))?;
        let (from, to) = (bound(from), bound(to));
        return (from.is_some() || to.is_some()).then_some(Pattern::Range(from, to));
    }
    if let Some(rest) = value.strip_prefix('{') {
        return list(rest.strip_suffix('}')?).map(Pattern::Any);
    }
    if let Some(rest) = value.strip_prefix('(') {
        return list(rest.strip_suffix(')')?).map(Pattern::All);
    }
    Some(Pattern::Exact(value.strip_prefix('\\').unwrap_or(value).to_owned()))
}

fn bound(text: &str) -> Option<String> {
    let text = text.trim();
    (!text.is_empty()).then(|| bare(text).to_owned())
}

fn list(text: &str) -> Option<Vec<String>> {
    let values: Vec<_> = text.split(' ').map(bare).filter(|v| !v.is_empty()).map(str::to_owned).collect();
    (values.len() <= MAX_TERMS).then_some(values)
}

fn bare(text: &str) -> &str {
    text.trim().trim_matches(['"', '\''])
}

/// One key of a `sort`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SortKey {
    /// The property.
    pub(crate) key: String,
    /// Largest first.
    pub(crate) descending: bool,
}

/// Parses a `sort`. Each list ignores the keys it does not know, as in Harbor.
///
/// # Errors
/// 400 if it is too long.
pub(crate) fn sort(text: &str) -> Result<Vec<SortKey>, Error> {
    let keys: Vec<_> = text.split(',').filter(|key| !key.is_empty()).take(MAX_TERMS + 1).collect();
    if text.len() > MAX_LENGTH || keys.len() > MAX_TERMS {
        return Err(error::bad_request(format!("sort may have at most {MAX_TERMS} keys")));
    }
    let key = |text: &str| match text.strip_prefix('-') {
        Some(key) => SortKey { key: key.to_owned(), descending: true },
        None => SortKey { key: text.to_owned(), descending: false },
    };
    Ok(keys.into_iter().map(key).collect())
}

/// The filter, order and page of a list request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ListQuery {
    /// The filter.
    pub(crate) filter: Filter,
    /// The order; empty: the list's default.
    pub(crate) sort: Vec<SortKey>,
    /// The page.
    pub(crate) page: crate::paged::Page,
}

impl ListQuery {
    /// Reads `q`, `sort`, `page` and `page_size`.
    ///
    /// # Errors
    /// 400 and 422 as for each of them.
    pub(crate) fn read(query: &query::Query<'_>) -> Result<Self, Error> {
        Ok(Self {
            filter: Filter::parse(query.one("q")?.unwrap_or_default())?,
            sort: sort(query.one("sort")?.unwrap_or_default())?,
            page: crate::paged::Page::read(query)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn filter(text: &str) -> Result<Filter, u16> {
        Filter::parse(text).map_err(|error| error.status().as_u16())
    }

    fn accepts(value: &str, field: Field<'_>) -> bool {
        filter(&format!("k={value}")).unwrap().matches(|key| (key == "k").then_some(field))
    }

    #[test]
    fn text_is_matched_exactly_or_by_a_piece() {
        assert!(accepts("Library", Field::Text("Library")) && !accepts("library", Field::Text("Library")));
        assert!(accepts("~BRA", Field::Text("Library")) && !accepts("~x", Field::Text("Library")));
        assert!(accepts("\\~a", Field::Text("~a")), "a special character as it is");
        assert!(accepts("{a b}", Field::Text("b")) && !accepts("{a b}", Field::Text("c")));
        assert!(accepts("{'a' \"b\"}", Field::Text("b")));
        assert!(!accepts("{}", Field::Text("")), "one of none");
        assert!(accepts("[b~c]", Field::Text("bx")) && !accepts("[b~c]", Field::Text("d")));
    }

    #[test]
    fn numbers_truth_values_and_times_are_compared_as_such() {
        assert!(accepts("[9~10]", Field::Number(10)) && !accepts("[9~]", Field::Number(8)));
        assert!(accepts("{1 2}", Field::Number(2)) && !accepts("x", Field::Number(0)));
        assert!(accepts("true", Field::Flag(true)) && !accepts("true", Field::Flag(false)));
        assert!(!accepts("maybe", Field::Flag(false)));
        let at = Field::Time(1_586_399_760_000);
        assert!(accepts("[2020-04-09 02:36:00~]", at) && accepts("[~2020-04-09T02:36:00]", at));
        assert!(!accepts("[2020-04-09 02:36:01~2021-01-01 00:00:00]", at));
        assert!(accepts("2020-04-09T02:36:00Z", at) && !accepts("yesterday", at));
    }

    #[test]
    fn all_of_a_list_is_a_question_to_a_set() {
        let set = Field::Set(&["1", "2"]);
        assert!(accepts("(1 2)", set) && !accepts("(1 3)", set) && accepts("{1 3}", set));
        assert!(accepts("(1 2)", Field::Text("x")), "passed over elsewhere, as Harbor does");
    }

    #[test]
    fn terms_are_joined_unknown_keys_passed_over_and_the_later_of_two_counts() {
        let read = filter("name=~a,unknown=1,public=true,public=false").unwrap();
        assert_eq!(read.get("public"), Some(&Pattern::Exact("false".into())));
        let field = |name: &'static str| {
            move |key: &str| match key {
                "name" => Some(Field::Text(name)),
                "public" => Some(Field::Flag(false)),
                _ => None,
            }
        };
        assert!(read.matches(field("Abc")) && !read.matches(field("x")));
        assert!(filter("").unwrap().is_empty());
    }

    #[test]
    fn a_second_encoding_is_taken_off() {
        assert_eq!(filter("tags%3Dnil").unwrap().get("tags"), Some(&Pattern::Exact("nil".into())));
        assert_eq!(filter("a=x%2By").unwrap().get("a"), Some(&Pattern::Exact("x+y".into())));
        assert_eq!(filter("a=x+y").unwrap().get("a"), Some(&Pattern::Exact("x+y".into())));
        assert_eq!(filter("a=100%").unwrap().get("a"), Some(&Pattern::Exact("100%".into())));
    }

    #[test]
    fn what_is_no_query_is_refused() {
        for bad in
            [",", "a", "=", "a=", "=b", "a=1,", "a=~", "a=[", "a=[]", "a=[~]", "a=[1~2~3]", "a=[1]", "a={1", "a=(1"]
        {
            assert_eq!(filter(bad), Err(400), "{bad}");
        }
        assert_eq!(filter(&format!("a={}", "x".repeat(MAX_LENGTH))), Err(400));
        let many: Vec<_> = (0..=MAX_TERMS).map(|n| format!("k{n}=1")).collect();
        assert_eq!(filter(&many.join(",")), Err(400));
        assert_eq!(filter(&format!("a={{{}}}", "1 ".repeat(MAX_TERMS + 1))), Err(400));
    }

    #[test]
    fn sorting_is_by_several_keys() {
        let key = |key: &str, descending| SortKey { key: key.into(), descending };
        assert_eq!(sort("-update_time,name").unwrap(), [key("update_time", true), key("name", false)]);
        assert_eq!(sort("").unwrap(), []);
        assert_eq!(sort(&"a,".repeat(MAX_TERMS + 1)).unwrap_err().status(), 400);
    }

    proptest! {
        #[test]
        fn any_text_is_evaluated(text in "[a-c=~,\\[\\]{}()\\\\%0-9 \"']{0,60}", held in ".{0,20}", number: i64) {
            if let Ok(read) = Filter::parse(&text) {
                for field in [Field::Text(&held), Field::Number(number), Field::Time(number), Field::Set(&[&held])] {
                    let _ = read.matches(|_| Some(field));
                }
            }
            let _ = sort(&text);
        }
    }
}
