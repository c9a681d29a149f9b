//! Harbor's patterns for names and tags ("doublestar"): `*` and `?` within a component, `**` for any number of
//! components, `[a-z]`, and `{a,b}`.

/// The most characters of a pattern, and the most alternatives that its braces may give.
const MAX_LENGTH: usize = 8192;
const MAX_ALTERNATIVES: usize = 1024;
/// The most characters of all those alternatives together.
const MAX_EXPANDED: usize = 65_536;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Star,
    Literal(u8),
    /// One character that is in one of the ranges, or (`true`) in none.
    One(bool, Vec<(char, char)>),
}

impl Token {
    /// Whether the token matches this character.
    fn fits(&self, byte: u8) -> bool {
        match self {
            Self::Star => false,
            Self::Literal(literal) => *literal == byte,
            Self::One(is_negated, ranges) => {
                ranges.iter().any(|(low, high)| (*low..=*high).contains(&char::from(byte))) != *is_negated
            }
        }
    }

    fn spellings(&self, alphabet: &str) -> Vec<String> {
        match self {
            Self::Star => vec!["*".into()],
            Self::Literal(literal) => vec![char::from(*literal).into()],
            Self::One(..) => alphabet.bytes().filter(|byte| self.fits(*byte)).map(|it| char::from(it).into()).collect(),
        }
    }
}

/// `None` is `**`.
type Component = Option<Vec<Token>>;

/// A parsed pattern.
#[derive(Clone, Debug)]
pub struct Doublestar {
    alternatives: Vec<(String, Vec<Component>)>,
}

impl Doublestar {
    /// Parses a pattern.
    ///
    /// # Errors
    /// A message that describes the problem.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_LENGTH {
            return Err(format!("it has more than {MAX_LENGTH} characters"));
        }
        let (mut open, mut alternatives) = (vec![text.to_owned()], Vec::new());
        while let Some(text) = open.pop() {
            if let Some(expanded) = expand_first(&text)? {
                open.extend(expanded);
            } else {
                let components = text.split('/').map(component).collect::<Result<_, _>>()?;
                alternatives.push((text, components));
            }
            if open.len() + alternatives.len() > MAX_ALTERNATIVES {
                return Err(format!("its braces give more than {MAX_ALTERNATIVES} alternatives"));
            }
            if open.iter().chain(alternatives.iter().map(|(text, _)| text)).map(String::len).sum::<usize>()
                > MAX_EXPANDED
            {
                return Err(format!("its braces give more than {MAX_EXPANDED} characters"));
            }
        }
        Ok(Self { alternatives })
    }

    /// Whether a whole name matches.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        let parts: Vec<&str> = name.split('/').collect();
        let fits = |one: &Component, part: &&str| one.as_ref().is_some_and(|tokens| matches_part(tokens, part));
        self.alternatives.iter().any(|(_, components)| {
            // `team/**` matches only names below `team`.
            let needs_more = components.last() == Some(&None);
            let parts = if needs_more { parts.split_last().map_or(&[][..], |(_, before)| before) } else { &parts[..] };
            wildcard(components, parts, Option::is_none, fits)
        })
    }

    /// The patterns after brace expansion.
    pub fn expanded(&self) -> impl Iterator<Item = &str> {
        self.alternatives.iter().map(|(text, _)| text.as_str())
    }

    /// The same pattern for [`crate::pattern::matches`]: one text for each character of `alphabet` that a `?` or a class
    /// admits, and for each `**/` one with it and one without. `None` if those are more than `most`.
    pub(crate) fn with_stars_only(&self, alphabet: &str, most: usize) -> Option<Vec<String>> {
        let mut all = Vec::new();
        for (_, components) in self.alternatives.iter().rev() {
            let mut texts = vec![String::new()];
            for (at, component) in components.iter().enumerate() {
                let slash = if at + 1 < components.len() { "/" } else { "" };
                let choices: Vec<Vec<String>> = match component {
                    None if slash.is_empty() => vec![vec!["**".into()]],
                    None => vec![vec!["**/".into(), String::new()]],
                    Some(tokens) => {
                        tokens.iter().map(|token| token.spellings(alphabet)).chain([vec![slash.into()]]).collect()
                    }
                };
                for ends in choices {
                    if all.len() + texts.len() * ends.len() > most {
                        return None;
                    }
                    texts = texts.iter().flat_map(|text| ends.iter().map(move |end| format!("{text}{end}"))).collect();
                }
            }
            all.extend(texts);
        }
        Some(all)
    }

    /// The number of patterns after brace expansion.
    #[must_use]
    pub const fn choices(&self) -> usize {
        self.alternatives.len()
    }

    /// The total length of the expanded patterns. Memory and matching time grow with it.
    #[must_use]
    pub fn expanded_length(&self) -> usize {
        self.alternatives.iter().map(|(text, _)| text.len() + 1).sum()
    }

    /// Whether it is only stars.
    #[must_use]
    pub fn matches_any_tag(&self) -> bool {
        self.alternatives.iter().any(|(text, _)| matches!(text.as_str(), "*" | "**"))
    }

    /// Returns every name that the pattern matches, if it has no wildcard.
    #[must_use]
    pub fn exact(&self) -> Option<Vec<&str>> {
        self.alternatives.iter().map(|(text, _)| literal(text)).collect()
    }

    /// Returns the first component of each alternative, if none has a wildcard.
    #[must_use]
    pub fn exact_projects(&self) -> Option<Vec<&str>> {
        self.alternatives.iter().map(|(text, _)| literal(text.split('/').next()?)).collect()
    }

    /// Whether one of its choices has this first component, without a wildcard.
    #[must_use]
    pub fn spells_project(&self, project: &str) -> bool {
        self.alternatives.iter().any(|(text, _)| text.split('/').next().and_then(literal) == Some(project))
    }
}

fn literal(text: &str) -> Option<&str> {
    (!text.contains(['*', '?', '['])).then_some(text)
}

/// Expands the first pair of braces. Returns `None` if there is none.
fn expand_first(text: &str) -> Result<Option<Vec<String>>, String> {
    let Some(start) = text.find('{') else {
        return if text.contains('}') { Err("a } has no {".into()) } else { Ok(None) };
    };
    let (mut depth, mut from, mut choices) = (0_usize, start + 1, Vec::new());
    for (at, c) in text.char_indices().skip_while(|(at, _)| *at <= start) {
        match c {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            ',' | '}' if depth == 0 => {
                choices.push(text[from..at].trim());
                from = at + 1;
                if c == '}' {
                    return Ok(Some(choices.iter().map(|one| [&text[..start], one, &text[from..]].concat()).collect()));
                }
            }
            _ => {}
        }
    }
    Err("a { is not closed".into())
}

fn component(text: &str) -> Result<Component, String> {
    if text == "**" {
        return Ok(None);
    }
    let (mut rest, mut tokens) = (text.chars(), Vec::new());
    while let Some(c) = rest.next() {
        tokens.push(match c {
            '*' => Token::Star,
            '?' => Token::One(true, Vec::new()),
            '[' => {
                let (class, after) = rest.as_str().split_once(']').ok_or("a [ is not closed")?;
                rest = after.chars();
                read_class(class)
            }
            c if c.is_ascii_alphanumeric() || "._-".contains(c) => Token::Literal(c as u8),
            ',' => return Err("write several names in braces: {a,b}".into()),
            c => return Err(format!("no name has the character {c:?}; patterns have *, **, ?, [a-z] and {{a,b}}")),
        });
    }
    Ok(Some(tokens))
}

fn read_class(class: &str) -> Token {
    let listed = class.strip_prefix(['^', '!']);
    let chars: Vec<char> = listed.unwrap_or(class).chars().collect();
    let (mut rest, mut ranges) = (chars.as_slice(), Vec::new());
    loop {
        let (range, after) = match rest {
            [low, '-', high, after @ ..] => ((*low, *high), after),
            [one, after @ ..] => ((*one, *one), after),
            [] => return Token::One(listed.is_some(), ranges),
        };
        ranges.push(range);
        rest = after;
    }
}

/// Names and tags are ASCII.
fn matches_part(tokens: &[Token], part: &str) -> bool {
    wildcard(tokens, part.as_bytes(), |token| *token == Token::Star, |token, byte| token.fits(*byte))
}

/// Matches a sequence against a pattern with stars, going back only to the last star.
fn wildcard<P, T>(pattern: &[P], items: &[T], is_star: impl Fn(&P) -> bool, fits: impl Fn(&P, &T) -> bool) -> bool {
    let (mut next, mut at, mut star) = (0, 0, None);
    while let Some(item) = items.get(at) {
        match (pattern.get(next), star) {
            (Some(part), _) if is_star(part) => (next, star) = (next + 1, Some((next + 1, at))),
            (Some(part), _) if fits(part, item) => (next, at) = (next + 1, at + 1),
            (_, Some((after, from))) => (next, at, star) = (after, from + 1, Some((after, from + 1))),
            (_, None) => return false,
        }
    }
    pattern.iter().skip(next).all(is_star)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_harbors_do() {
        for (pattern, yes, no) in [
            ("**", "a a/b/c", ""),
            ("library/*", "library/a", "library library/a/b other/a"),
            ("library/**", "library/a library/a/b", "library libraryx/a"),
            ("**/app", "app a/app a/b/app", "a/apps"),
            ("a/**/z", "a/z a/b/c/z", "a/b"),
            ("{a,b/{c, d}}/x", "a/x b/c/x b/d/x", "b/x"),
            ("1.?", "1.0", "1.10 1."),
            ("v[0-9]*-[!a]", "v1-b v12.3-c", "vx-b v1-a"),
            ("*a*b", "ab xaxab", "aba"),
        ] {
            let read = Doublestar::parse(pattern).unwrap();
            assert!(yes.split_whitespace().all(|name| read.matches(name)), "{pattern}");
            assert!(!no.split_whitespace().any(|name| read.matches(name)), "{pattern}");
        }
        assert_eq!(Doublestar::parse("l/{a,b}").unwrap().exact(), Some(vec!["l/b", "l/a"]));
        assert_eq!(Doublestar::parse("l/*").unwrap().exact(), None);
        for wrong in ["{a", "a}", "[a", "a,b", "^v.+$", &"{a,b}".repeat(11), &("{a,b}".repeat(8) + &"x".repeat(4000))] {
            assert!(Doublestar::parse(wrong).is_err(), "{wrong}");
        }
    }
}
