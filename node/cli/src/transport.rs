//! Helpers shared by all commands: paths of the administration API, and its objects as rows.
//!
//! Objects are shown as the node sends them: `--output json` omits nothing.

pub(super) use base::codec::url_encoded as segment;
use serde_json::Value;

use super::Session;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{columns, table};
use super::plain::line;
use super::readable::{lines, readable};

/// The base path of the administration API.
pub(super) const API: &str = "/api/v2.0";

/// The path of a project.
pub(super) fn project(name: &str) -> String {
    format!("{API}/projects/{}", segment(name))
}

/// The path of a repository `PROJECT/NAME`. The name in it is escaped twice, as all of Harbor's clients do.
///
/// # Errors
/// [`Code::Usage`]: it has no project.
pub(super) fn repository(name: &str) -> Result<String, Failure> {
    match name.split_once('/') {
        Some((of, rest)) if !of.is_empty() && !rest.is_empty() => {
            Ok(format!("{}/repositories/{}", project(of), segment(&segment(rest))))
        }
        Some(_) | None => {
            Err(Failure::new(Code::Usage, format!("{name:?} is not a repository name")).next("PROJECT/REPOSITORY"))
        }
    }
}

/// Splits an image name into repository and tag or digest.
///
/// # Errors
/// [`Code::Usage`] if it has no tag or digest.
pub(super) fn image(name: &str) -> Result<(&str, &str), Failure> {
    let typed = model::TypedImage::parse(name);
    match typed.reference() {
        Some(reference) if !typed.name.is_empty() && !reference.is_empty() => Ok((typed.name, reference)),
        Some(_) | None => Err(Failure::new(Code::Usage, format!("{name:?} needs a repository and a tag or digest"))
            .next("PROJECT/REPOSITORY:TAG or PROJECT/REPOSITORY@DIGEST")),
    }
}

/// Returns the path of an artifact.
///
/// # Errors
/// [`Code::Usage`] if the name is invalid.
pub(super) fn artifact(name: &str) -> Result<String, Failure> {
    let (of, reference) = image(name)?;
    Ok(format!("{}/artifacts/{}", repository(of)?, segment(reference)))
}

/// The path that lists the sites holding an artifact.
///
/// # Errors
/// [`Code::Usage`]: the name is invalid.
pub(super) fn artifact_sites(name: &str) -> Result<String, Failure> {
    Ok(artifact(name)?.replacen("/projects/", "/mesh/projects/", 1) + "/sites")
}

/// Returns a field of an object escaped as one line; empty if it is absent.
pub(super) fn word(object: &Value, pointer: &str) -> String {
    line(&raw(object, pointer)).into_owned()
}

/// A field of an object as the node sent it, to compare with or to send back; empty when there is none.
pub(super) fn raw(object: &Value, pointer: &str) -> String {
    match object.pointer(pointer) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(items)) => items.iter().map(|item| raw(item, "")).collect::<Vec<_>>().join(" "),
        Some(other) => other.to_string(),
    }
}

/// Returns an integer field of an object.
///
/// # Errors
/// [`Code::Unexpected`] if it is missing.
pub(super) fn number(object: &Value, pointer: &str) -> Result<i64, Failure> {
    object.pointer(pointer).and_then(Value::as_i64).ok_or_else(|| {
        Failure::new(Code::Unexpected, format!("the node's answer has no {}", pointer.trim_start_matches('/')))
    })
}

/// The object that a typed name means: by its exact spelling, or else the only one that differs by letter case.
///
/// # Errors
/// [`Code::NotFound`].
pub(super) fn meant<'a, T>(all: &'a [T], name_of: fn(&T) -> &str, name: &str, what: &str) -> Result<&'a T, Failure> {
    let exact = all.iter().find(|object| name_of(object) == name);
    exact.or_else(|| model::only_alike(name, all.iter(), name_of)).ok_or_else(|| absent(what, name))
}

/// The failure for a name that no user, group or role has.
pub(super) fn absent(what: &str, name: &str) -> Failure {
    Failure::new(Code::NotFound, format!("there is no {what} {name:?}")).next(format!("portolan {what} list"))
}

/// A heading and the field under it.
pub(crate) type Column = (&'static str, &'static str);

/// Objects as rows.
pub(super) fn rows(of: &[Column], objects: &[Value]) -> String {
    let headings: Vec<&str> = of.iter().map(|(heading, _)| *heading).collect();
    let cells = |object: &Value| of.iter().map(|(_, pointer)| line(&readable(object, pointer)).into_owned()).collect();
    table(&headings, &objects.iter().map(cells).collect::<Vec<_>>())
}

/// Formats an object with a line for each non-empty field.
pub(super) fn fields(object: &Value) -> String {
    columns(&lines(object))
}

impl Session<'_> {
    /// Prints a list.
    pub(super) fn show_list(&mut self, of: &[Column], objects: &[Value]) -> Result<Exit, Failure> {
        self.terminal.answer(&rows(of, objects), &objects)?;
        Ok(Exit::Ok)
    }

    /// Prints one object.
    pub(super) fn show(&mut self, object: &Value) -> Result<Exit, Failure> {
        self.terminal.answer(&fields(object), object)?;
        Ok(Exit::Ok)
    }

    /// Prints a one-line confirmation.
    pub(super) fn done(&mut self, text: &str, data: &Value) -> Result<Exit, Failure> {
        self.done_in_lines(&[text.to_owned()], data)
    }

    /// Prints a confirmation of several lines.
    pub(super) fn done_in_lines(&mut self, lines: &[String], data: &Value) -> Result<Exit, Failure> {
        let lines: Vec<_> = lines.iter().map(|text| line(text)).collect();
        self.terminal.answer(&format!("{}\n", lines.join("\n")), data)?;
        Ok(Exit::Ok)
    }

    /// Asks for confirmation before a destructive action.
    pub(super) fn sure(&mut self, question: &str) -> Result<(), Failure> {
        self.terminal.confirm(question, self.global.yes)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn names_become_paths() {
        assert_eq!(repository("team/a/b").unwrap(), "/api/v2.0/projects/team/repositories/a%252Fb");
        assert_eq!(artifact("team/a:v1").unwrap(), "/api/v2.0/projects/team/repositories/a/artifacts/v1");
        assert!(artifact("team/a@sha256:ab").unwrap().ends_with("/artifacts/sha256%3Aab"));
        for bad in ["team", "team/", "/a:v", "team/a:", "team:5000/a"] {
            assert_eq!(artifact(bad).unwrap_err().code, Code::Usage, "{bad}");
        }
    }

    #[test]
    fn objects_become_rows_and_lines() {
        let objects = [json!({ "name": "a", "metadata": { "public": "true" } }), json!({ "name": "long" })];
        assert_eq!(
            rows(&[("NAME", "/name"), ("PUBLIC", "/metadata/public")], &objects),
            "NAME  PUBLIC\na     yes\nlong\n"
        );
        assert_eq!(fields(&json!({ "a": { "b": 1 }, "c": ["x", "y"] })), "a b  1\nc    x y\n");
    }

    proptest! {
        #[test]
        fn a_segment_never_leaves_its_place(text in any::<String>()) {
            let segment = segment(&text);
            prop_assert!(!segment.contains(['/', '?', '#', '&', ' ', '+']) && segment.is_ascii());
        }
    }
}
