//! Helpers for the sentences that describe the result of a job.

pub use base::typed_size::rounded_size as size;

/// A number with a noun whose plural ends in s: `1 blob`, `2 blobs`.
#[must_use]
pub fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// A sentence about some things, such as `Skipped 2 images.`; `None` if there are none. `{}` stands for them in `sentence`.
#[must_use]
pub fn if_any(number: u64, noun: &str, sentence: &str) -> Option<String> {
    (number > 0).then(|| sentence.replace("{}", &counted(number, noun)))
}

/// Joins the sentences that are present.
#[must_use]
pub fn sentences(all: impl IntoIterator<Item = Option<String>>) -> String {
    Vec::from_iter(all.into_iter().flatten()).join(" ")
}
