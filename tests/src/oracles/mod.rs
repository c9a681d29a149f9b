//! One check for each promise of a mesh. The soak asks them of real sites, and the random histories of simulated ones.
//!
//! A check compares answers, and returns the violation in words. Its caller knows what was promised, and cuts the lines
//! first, because peers hide what a site has lost.

pub mod convergence;
pub mod privacy;
pub mod problems;
pub mod pushes;
pub mod stored;
pub mod views;

use serde_json::Value;

use crate::web::Web;

/// The digest that a pull got with all its layers, or the request that failed, as [`crate::replay::pull`] returns them.
pub type Pulled = Result<String, String>;

/// Whether a gate or a block has refused a pull.
pub fn is_refused(pulled: &Pulled) -> bool {
    pulled.as_ref().is_err_and(|request| request.ends_with("(403)"))
}

/// Reads a route below `/api/v2.0`. Any response but 200 is a violation.
pub fn read(web: &Web, route: &str) -> Result<Value, String> {
    match web.try_send("GET", &format!("/api/v2.0/{route}"), &[], &[]) {
        Some(response) if response.status == 200 => Ok(response.json()),
        Some(response) => Err(format!("{route} gets {}: {}", response.status, response.text().trim_end())),
        None => Err(format!("{route} gets no response")),
    }
}

/// The items of a JSON array; none of any other value.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}
