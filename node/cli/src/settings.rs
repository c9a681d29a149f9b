//! `portolan settings`: installation-wide settings. For the node's own file, see `portolan config`.

use api_types::settings::{FIXED_IN_0_2, InternalConfig, Item};
use clap::Subcommand;
use resources::{read_period, spell_period};
use serde_json::{Value, json};

use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::table;
use super::terminal::Format;
use super::transport::{API, word};
use super::typed::yes_no;
use super::{Session, quota};

/// The API path of the settings.
pub(super) const PATH: &str = "/configurations";

/// The setting that is a size.
const STORAGE: &str = "storage_per_project";

#[derive(Debug, Subcommand)]
pub(super) enum Settings {
    /// Show the settings that have a value, and whether each can be changed.
    Show {
        /// Also show empty settings, and Harbor's keys for ways of logging in that are not in use.
        #[arg(long)]
        all: bool,
    },
    /// Change settings.
    Set {
        /// A setting and its value, such as self_registration=false or session_timeout=2h.
        #[arg(value_name = "KEY=VALUE", required = true)]
        pairs: Vec<String>,
    },
}

impl Settings {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::Show { all } => {
                let items = node.read::<InternalConfig>(&format!("{API}{PATH}"))?;
                let mut listed = items.typed.clone();
                listed.retain(|name, item| *all || is_in_use(name, item, &items));
                session.terminal.answer(&text(&listed), &items)?;
                if listed.len() < items.len() && session.global.output == Format::Table {
                    session
                        .terminal
                        .progress(&format!("{} more are empty or unused: add --all", items.len() - listed.len()));
                }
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

/// The prefixes of Harbor's keys for each way of logging in, with the key of its server's address.
const LOGINS: [(&str, &str); 4] = [
    ("ldap_", "ldap_url"),
    ("oidc_", "oidc_endpoint"),
    ("uaa_", "uaa_endpoint"),
    ("http_authproxy_", "http_authproxy_endpoint"),
];

fn is_in_use(name: &str, item: &Item<Value>, all: &InternalConfig) -> bool {
    let has_value = |item: &Item<Value>| !word(&item.value, "").is_empty();
    let login = LOGINS.iter().find(|(prefix, _)| name.starts_with(prefix));
    has_value(item) && login.is_none_or(|(_, server)| all.get(*server).is_some_and(has_value))
}

/// The unit of a setting that is a duration, in seconds.
fn unit(name: &str) -> Option<u64> {
    match name {
        "robot_token_duration" => Some(86_400),
        "session_timeout" | "token_expiration" => Some(60),
        _ => name.ends_with("_seconds").then_some(1),
    }
}

/// Parses a duration into a whole number of `unit` seconds.
pub(super) fn duration(name: &str, text: &str, unit: u64) -> Result<u64, String> {
    let seconds = read_period(name, text).map_err(|error| error.to_string())?;
    let uneven = || format!("{name} must be a multiple of {}, not {text:?}", spell_period(unit));
    seconds.is_multiple_of(unit).then_some(seconds / unit).ok_or_else(uneven)
}

/// A value with its unit.
fn shown(name: &str, item: &Item<Value>) -> String {
    match (name, item.value.as_i64(), unit(name)) {
        (STORAGE, Some(limit), _) => quota::shown(limit),
        (_, Some(number @ 0..), Some(unit)) => spell_period(number.unsigned_abs().saturating_mul(unit)),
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
            _ => match unit(key) {
                Some(unit) if !value.is_empty() => {
                    json!(duration(key, value, unit).map_err(|cause| Failure::new(Code::Usage, cause))?)
                }
                Some(_) | None => json!(value),
            },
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
        for (name, value, said) in [(STORAGE, -1, "no limit"), ("session_timeout", 60, "1 hour")] {
            assert_eq!(shown(name, &Item { value: json!(value), editable: true }), said);
        }
    }
}
