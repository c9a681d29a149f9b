//! Regular expressions over repository names, as in Harbor's filters.
//!
//! Project administrators write them, and they are evaluated at each pull. So the compiled automaton is bounded in
//! size, and its running time grows only with the length of the name; there is no backtracking.

use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::syntax;

/// The maximum length of an expression.
const MAX_TEXT: usize = 1024;
/// The maximum size of the automaton in bytes.
const MAX_MACHINE: usize = 64 * 1024;
/// The maximum nesting depth of groups.
const MAX_DEPTH: u32 = 32;

/// A regular expression that a whole name has to match.
#[derive(Clone, Debug)]
pub struct Expression {
    text: String,
    machine: PikeVM,
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Expression {}

impl Expression {
    /// Parses an expression.
    ///
    /// # Errors
    /// A message for the user.
    pub fn read(text: &str) -> Result<Self, String> {
        if text.len() > MAX_TEXT {
            return Err(format!("a regular expression may have at most {MAX_TEXT} bytes"));
        }
        if text.contains("**") {
            // It would compile, but not match what its author meant.
            return Err("** is doublestar syntax: in a regular expression, use .* to match anything".into());
        }
        // Compile it alone first: `a)|(b` is invalid, but would be valid inside the group.
        let alone = compile(text);
        let machine = alone.and_then(|_| compile(&format!("^(?:{text})$")));
        let machine = machine.map_err(|error| format!("invalid regular expression: {error}"))?;
        Ok(Self { text: text.to_owned(), machine })
    }

    /// Whether it matches all of a name.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.machine.is_match(&mut self.machine.create_cache(), name)
    }
}

fn compile(text: &str) -> Result<PikeVM, String> {
    // Names are ASCII.
    let syntax = syntax::Config::new().unicode(false).utf8(false).nest_limit(MAX_DEPTH);
    let machine =
        thompson::Config::new().utf8(false).nfa_size_limit(Some(MAX_MACHINE)).which_captures(WhichCaptures::None);
    PikeVM::builder().syntax(syntax).thompson(machine).build(text).map_err(|error| {
        // The cause has the reason and position; some of its lines are a diagram.
        let cause = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_else(|| error.to_string());
        cause.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_whole_name_has_to_match() {
        for (text, name, expected) in [
            ("^library/(nginx|redis)$", "library/nginx", true),
            ("library/(nginx|redis)", "library/redis", true),
            ("library/nginx", "library/nginx-unprivileged", false),
            ("nginx|redis", "library/nginx", false),
            (r"library/\w+", "library/a_1", true),
            (r"[^/]+/\d{2,3}", "a/1234", false),
        ] {
            assert_eq!(Expression::read(text).unwrap().matches(name), expected, "{text} {name}");
        }
    }

    #[test]
    fn what_is_none_or_takes_too_much_is_refused_and_told_why() {
        let deep = "(".repeat(100) + "a" + &")".repeat(100);
        for bad in ["a)|(b", "(a", "[b", "a{9999}", "(a{500}){500}", "library/**", r"(a)\1", "(?=a)", deep.as_str()] {
            let why = Expression::read(bad).unwrap_err();
            assert!(why.len() > 20 && !why.contains('\n'), "{bad}: {why}");
        }
        assert!(Expression::read(&"a".repeat(MAX_TEXT + 1)).is_err());
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "[a-z(){}|*+?.\\[\\]\\\\0-9,^$/-]{0,40}", name in "[a-z/]{0,200}") {
            if let Ok(expression) = Expression::read(&text) {
                let _ = expression.matches(&name);
            }
        }
    }
}
