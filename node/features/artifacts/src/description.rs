//! The stored form of a repository's description. It is escaped as Harbor escapes it, and as every release has stored it.

const ESCAPES: [(&str, &str); 5] = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("\"", "&#34;"), ("'", "&#39;")];

/// The stored form of a text.
pub(crate) fn escaped(typed: &str) -> String {
    ESCAPES.iter().fold(typed.to_owned(), |text, (plain, escape)| text.replace(plain, escape))
}

/// A stored description as it was typed.
#[must_use]
pub fn typed_description(stored: &str) -> String {
    ESCAPES.iter().rev().fold(stored.to_owned(), |text, (plain, escape)| text.replace(escape, plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_comes_back_as_it_was_typed() {
        assert_eq!(escaped("a <b>\"c\" & 'd'"), "a &lt;b&gt;&#34;c&#34; &amp; &#39;d&#39;");
        for typed in ["R&D's \"till\"", "&lt;b&gt; &amp;amp; &#39;", ""] {
            assert_eq!(typed_description(&escaped(typed)), typed);
        }
    }
}
