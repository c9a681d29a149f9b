//! Whatever is counted as stored can be pulled without the uplink.

use serde_json::Value;

use super::{Pulled, items};

/// The digest that the response of `why pull` promises for a pull without the uplink.
pub fn promised_offline(explanation: &Value) -> Option<&str> {
    explanation["offline"]["digest"].as_str()
}

/// Checks the response of `why pull` against a pull at that site, while it is cut off.
pub fn check_explanation(explanation: &Value, pulled: &Pulled) -> Result<(), String> {
    if promised_offline(explanation) == pulled.as_deref().ok() {
        return Ok(());
    }
    Err(format!("a pull gets {pulled:?}, but `why pull` says {explanation}"))
}

/// Whether the response of `rollout` counts the site as one that stores the image.
pub fn is_counted(rollout: &Value, site: &str) -> bool {
    row(rollout, site).is_some_and(|row| row["state"] == "stored")
}

/// The version that the response of `rollout` expects at a site.
pub fn expected_digest<'a>(rollout: &'a Value, site: &str) -> Option<&'a str> {
    row(rollout, site).and_then(|row| row["override_digest"].as_str()).or(rollout["digest"].as_str())
}

/// Checks the response of `rollout` against a pull at one of its sites, which was cut off since.
pub fn check_rollout(rollout: &Value, site: &str, pulled: &Pulled) -> Result<(), String> {
    if is_counted(rollout, site) == (pulled.as_deref().ok() == expected_digest(rollout, site)) {
        return Ok(());
    }
    Err(format!("a pull gets {pulled:?}, but `rollout` says {rollout}"))
}

fn row<'a>(rollout: &'a Value, site: &str) -> Option<&'a Value> {
    items(&rollout["sites"]).iter().find(|row| row["site"] == site)
}
