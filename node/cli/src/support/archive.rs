//! The content of a support bundle. Everything is masked as it is added.

use std::collections::BTreeMap;
use std::{fmt, io};

use base::redact::{MASK, redact};
use flate2::Compression;
use flate2::write::GzEncoder;
use protocol::Timestamp;
use serde::Serialize;
use serde_json::Value;

use crate::failure::Failure;
use crate::format::moment;

/// The endings of the names of JSON fields whose texts are masked, although the API should not have shown them.
const SECRET_FIELDS: [&str; 6] = ["password", "secret", "token", "credential", "access_key", "auth_header"];

/// The files of a bundle, and its gaps.
#[derive(Default)]
pub(super) struct Archive {
    /// The site, if its node has answered.
    pub(super) site: Option<String>,
    pub(super) missing: Vec<Gap>,
    files: BTreeMap<String, String>,
}

/// A part that could not be collected.
#[derive(Serialize)]
pub(super) struct Gap {
    part: String,
    cause: String,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.part, self.cause)
    }
}

impl Archive {
    pub(super) fn add_text(&mut self, name: &str, text: Result<String, Failure>) {
        self.add(name, text.map(|text| redact(text.trim_end())));
    }

    pub(super) fn add_json(&mut self, name: &str, value: Result<Value, Failure>) {
        self.add(name, value.map(|value| format!("{:#}", masked(value, false))));
    }

    fn add(&mut self, name: &str, masked: Result<String, Failure>) {
        match masked {
            Ok(text) => drop(self.files.insert(name.into(), text + "\n")),
            Err(failure) => self.lacks(name, &failure.cause),
        }
    }

    pub(super) fn lacks(&mut self, part: &str, cause: &str) {
        self.missing.push(Gap { part: part.into(), cause: redact(cause) });
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.files.keys().map(String::as_str).collect()
    }

    /// Returns a compressed tar with one folder.
    pub(super) fn pack(&self, folder: &str, now: Timestamp) -> io::Result<Vec<u8>> {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        for (name, text) in [(&"README.txt".to_owned(), &self.readme(now))].into_iter().chain(&self.files) {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(now.as_secs());
            tar.append_data(&mut header, format!("{folder}/{name}"), text.as_bytes())?;
        }
        tar.into_inner()?.finish()
    }

    fn readme(&self, now: Timestamp) -> String {
        let missing: Vec<_> = self.missing.iter().map(Gap::to_string).collect();
        format!(
            "Portolan support bundle\n\nSite: {}\nTime: {}\nWritten by: portolan {}\n\nNot collected:\n  {}\n\nCollected:\n  {}\n\n\
             node/ is from the running node. machine/ is what the command found on the node's machine.\n\
             Lists of jobs, scanners, gates, policies and rules end at 100 items. {MASK} replaces a possible secret.\n",
            self.site.as_deref().unwrap_or("unknown"),
            moment(now),
            env!("CARGO_PKG_VERSION"),
            if missing.is_empty() { "nothing".into() } else { missing.join("\n  ") },
            self.names().join("\n  "),
        )
    }
}

fn masked(value: Value, is_secret: bool) -> Value {
    let field = |(name, value): (String, Value)| {
        (redact(&name), masked(value, is_secret || SECRET_FIELDS.iter().any(|end| name.ends_with(end))))
    };
    match value {
        Value::String(text) if is_secret && !text.is_empty() => MASK.into(),
        Value::String(text) => redact(&text).into(),
        Value::Array(items) => items.into_iter().map(|item| masked(item, is_secret)).collect(),
        Value::Object(fields) => Value::Object(fields.into_iter().map(field).collect()),
        Value::Null | Value::Bool(_) | Value::Number(_) => value,
    }
}
