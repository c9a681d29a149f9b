//! `docs/reference/permissions.md`: who may use which route, and what each role holds, from the tables themselves.

use std::collections::BTreeSet;
use std::fmt::Write;

use auth::RepositoryAction::{Delete, Pull, Push};
use auth::policy::roles::{PROJECT_VOCABULARY, PUBLIC_PROJECT, ROLES, SYSTEM_VOCABULARY, role_name, role_permissions};
use auth::policy::{Permission, permission_of};

use crate::openapi::need;
use crate::route::{Need, PREFIX, Route};
use crate::rules::Quotes;
use crate::table;

const PREFACE: &str = "# Who may do what

<!-- Made from the code: PORTOLAN_REWRITE_DOCS=1 cargo test --workspace --lib -->

The system administrator may do everything. A robot may do what it was given, and no more than that.
A [fleet viewer](../how-to/governance.md#let-a-help-desk-see-the-fleet) has `fleet:read` over the system.
";

const RULES: &str = "The rules begin with the route's effect. [Read-only mode](harbor-compatibility.md#read-only-mode) refuses `change` and `membership`.
A route with a dry run can be tried by `POST /mesh/dry-runs/requests`. One marked \"batch\" can be [read with others](api.md#many-reads-in-one-request).
A response that quotes content passes no site outside that content's regions.

";

/// The document.
pub(crate) fn markdown() -> String {
    let mut out = PREFACE.to_owned();
    let columns: Vec<_> = ROLES.iter().filter_map(|role| role_name(*role)).collect();
    let header = |out: &mut String, first: &str| {
        let _ = writeln!(out, "| {first} | {} | anyone, if public |", columns.join(" | "));
        let _ = writeln!(out, "|---|{}---|", "---|".repeat(columns.len()));
    };

    out.push_str("\n## Routes\n");
    let _ = writeln!(out, "Paths are relative to `{PREFIX}`. A mark means that the project role is enough.\n");
    let _ = writeln!(
        out,
        "A change of retention rules also needs `artifact:delete`, which a developer lacks in spite of the marks.\n"
    );
    let [pull, push, delete] = [Pull, Push, Delete].map(permission_of);
    let _ =
        writeln!(out, "Under `/v2`, reads need `{pull}`, pushes `{push}`, and deletes, also of a tag, `{delete}`.\n");
    out.push_str(RULES);
    header(&mut out, "route | takes | rules");
    // Two columns more than the roles have.
    out = out.replacen("|---|", "|---|---|---|", 1);
    for route in table::all() {
        let marks = match route.need {
            Need::Project(right) => cells(right),
            Need::Nothing
            | Need::LoggedIn
            | Need::Administrator
            | Need::System(_)
            | Need::SystemOrFleet(_)
            | Need::Handler => " |".repeat(ROLES.len() + 1),
        };
        let _ = writeln!(out, "| `{} {}` | {} | {} |{marks}", route.method, route.path, need(route.need), rules(route));
    }

    out.push_str("\n## Roles in a project\n\n");
    header(&mut out, "permission");
    let rights: BTreeSet<Permission> =
        ROLES.iter().flat_map(|role| role_permissions(*role)).chain(PROJECT_VOCABULARY).copied().collect();
    for right in rights {
        let _ = writeln!(out, "| `{right}` |{}", cells(right));
    }
    for (title, vocabulary) in [("in a project", PROJECT_VOCABULARY), ("over the system", SYSTEM_VOCABULARY)] {
        let words: Vec<_> = vocabulary.iter().map(|right| format!("`{right}`")).collect();
        let _ = writeln!(out, "\n## What a robot can be given {title}\n\n{}", words.join("\n"));
    }
    out
}

fn rules(route: &Route) -> String {
    let notes = [
        (route.rules.ignores_read_only, ", also in read-only mode"),
        (route.rules.has_dry_run, ", dry run"),
        (crate::batch::takes(route), ", batch"),
        (route.quotes() != Quotes::Nothing, ", quotes content"),
    ];
    let effect = format!("{:?}", route.rules.effect).to_lowercase();
    notes.iter().filter(|(applies, _)| *applies).fold(effect, |text, (_, note)| text + note)
}

fn cells(right: Permission) -> String {
    let roles = ROLES.iter().map(|role| role_permissions(*role));
    let mark = |held: &[Permission]| if held.contains(&right) { " x |" } else { " |" };
    roles.chain([PUBLIC_PROJECT]).map(mark).collect()
}

#[cfg(test)]
mod tests {

    use base::config::reference::assert_written;

    use super::*;

    #[test]
    fn the_reference_is_what_the_code_says() {
        assert_written("docs/reference/permissions.md", &markdown());
    }

    #[test]
    fn every_table_row_has_the_columns_of_its_header() {
        let text = markdown();
        let mut width = 0;
        for line in text.lines() {
            let bars = line.matches('|').count();
            if bars == 0 {
                width = 0;
            } else if width == 0 {
                width = bars;
            } else {
                assert_eq!(bars, width, "{line}");
            }
        }
    }
}
