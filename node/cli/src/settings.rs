//! `portolan settings`: installation-wide settings. For the node's own file, see `portolan config`.

use api_types::settings::{FIXED_IN_0_2, InternalConfig, Item};
use clap::Subcommand;
use serde_json::{Value, json};

use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::{count, table};
use super::transport::{API, word};
use super::typed::yes_no;
use super::{Session, quota};

/// The API path of the settings.
pub(super) const PATH: &str = "/configurations";

/// The setting that is a size.
const STORAGE: &str = "storage_per_project";

#[derive(Debug, Subcommand)]
pub(super) enum Settings {
    /// Show all settings, and whether each can be changed.
    Show,
    /// Change settings.
    Set {
        /// A setting and its value, such as self_registration=false.
        #[arg(value_name = "KEY=VALUE", required = true)]
        pairs: Vec<String>,
    },
}

impl Settings {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::Show => {
                let items = node.read::<InternalConfig>(&format!("{API}{PATH}"))?;
                session.terminal.answer(&text(&items), &items)?;
                Ok(Exit::Ok)
            }
            Self::Set { pairs } => {
                let document = parse(pairs)?;
                node.put(&format!("{API}{PATH}"), &document)?;
                session.done_in_lines(pairs, &document)
            }
        }
    }
}

/// A value with its unit.
fn shown(name: &str, item: &Item<Value>) -> String {
    match (name, item.value.as_i64()) {
        (STORAGE, Some(limit)) => quota::shown(limit),
        ("robot_token_duration", Some(days @ 0..)) => count(days.unsigned_abs(), "day", "days"),
        ("session_timeout" | "token_expiration", Some(minutes @ 0..)) => {
            count(minutes.unsigned_abs(), "minute", "minutes")
        }
        _ => word(&item.value, ""),
    }
}

fn text(items: &InternalConfig) -> String {
    let editable = |name: &str, item: &Item<Value>| yes_no(item.editable || FIXED_IN_0_2.contains(&name));
    let rows: Vec<_> =
        items.iter().map(|(name, item)| vec![name.clone(), shown(name, item), editable(name, item)]).collect();
    table(&["SETTING", "VALUE", "EDITABLE"], &rows)
}

/// `KEY=VALUE`, split at its first `=`.
///
/// # Errors
/// [`Code::Usage`].
pub(super) fn key_value(text: &str) -> Result<(&str, &str), Failure> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    pair.ok_or_else(|| Failure::new(Code::Usage, format!("{text:?} is not a KEY=VALUE pair")).next("KEY=VALUE"))
}

/// Parses settings. Values that look like booleans or numbers get that type; all others are text.
fn parse(pairs: &[String]) -> Result<Value, Failure> {
    let mut document = json!({});
    for text in pairs {
        let (key, value) = key_value(text)?;
        document[key] = match (value.parse::<bool>(), value.parse::<i64>()) {
            (Ok(switch), _) => json!(switch),
            (_, Ok(number)) => json!(number),
            _ if key == STORAGE => json!(quota::parse(value)?),
            _ => json!(value),
        };
    }
    Ok(document)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn values_are_what_they_look_like() {
        let pairs = ["self_registration=false", "token_expiration=30", "banner_message=a=b"].map(str::to_owned);
        let document = json!({ "self_registration": false, "token_expiration": 30, "banner_message": "a=b" });
        assert_eq!(parse(&pairs).unwrap(), document);
        assert_eq!(parse(&["=x".into()]).unwrap_err().code, Code::Usage);
    }

    #[test]
    fn settings_are_shown_by_name() {
        let items = json!({ "read_only": { "value": false, "editable": true } });
        assert_eq!(text(&answer_of(&items)), "SETTING    VALUE  EDITABLE\nread_only  false  yes\n");
    }

    #[test]
    fn sizes_and_times_have_units() {
        assert_eq!(parse(&["storage_per_project=10M".into()]).unwrap()[STORAGE], 10_000_000);
        for (name, value, said) in [(STORAGE, -1, "no limit"), ("session_timeout", 60, "60 minutes")] {
            assert_eq!(shown(name, &Item { value: json!(value), editable: true }), said);
        }
    }
}
