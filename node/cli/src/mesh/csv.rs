//! Parses the sites to invite from a spreadsheet export, delimited by commas, semicolons or tabs.

use std::collections::BTreeMap;
use std::path::Path;

use api_types::membership::{InviteReq, MachineApproval};
use base::config::text;
use csv::{ReaderBuilder, StringRecord};
use site::{BUILT_IN_LABELS, is_word};

use crate::connection::unreadable;
use crate::failure::{Code, Failure};

/// The maximum file size in bytes, enough for a few thousand sites.
const MOST: u64 = 1 << 20;

/// The columns that are no labels.
const COLUMNS: [&str; 4] = ["site", "labels", "projects", "authority"];

/// The column of machine names. It is no label either, and only approvals read it.
const MACHINE: &str = "machine";

/// The delimiters, which vary by locale and program.
const BETWEEN: [u8; 3] = [b',', b';', b'\t'];

/// A row added after the last one. An open quotation mark swallows it. No text file contains it.
const END: &str = "\0";

/// The parsed content of a file.
#[derive(Debug)]
pub(super) struct Table {
    /// The sites, as invitation requests.
    pub(super) sites: Vec<InviteReq>,
    /// Columns that are filled and not read.
    pub(super) ignored: Vec<String>,
    /// Columns that became labels, and may not be meant as such.
    pub(super) unusual_labels: Vec<String>,
    has_projects: bool,
    /// The line and the machine name of each site.
    machines: Vec<(u64, String)>,
}

impl Table {
    /// The sites that have a machine, as approvals.
    pub(super) fn approvals(&self) -> Result<Vec<MachineApproval>, String> {
        let mut approvals = Vec::new();
        for ((line, machine), invite) in self.machines.iter().zip(&self.sites).filter(|(it, _)| !it.1.is_empty()) {
            let InviteReq { site, labels, projects, authority, .. } = invite.clone();
            if authority {
                return Err(format!("line {line}: an authority can't be approved in advance: invite it"));
            } else if machine.contains("E+") && machine.replace(',', ".").parse::<f64>().is_ok() {
                return Err(format!("line {line}: {machine} is a rounded number: format the column {MACHINE} as text"));
            }
            approvals.push(MachineApproval { machine: machine.clone(), site, labels, projects });
        }
        if approvals.is_empty() { Err(format!("the column {MACHINE} is missing or empty")) } else { Ok(approvals) }
    }

    /// Whether another column may have been meant to limit the projects.
    pub(super) fn is_doubtful(&self) -> bool {
        !self.has_projects && self.ignored.len() + self.unusual_labels.len() > 0
    }
}

/// Reads the sites of a file.
///
/// # Errors
/// [`Failure`], with the line number.
pub(super) fn sites(file: &Path) -> Result<Table, Failure> {
    read(&text::read(file, MOST).map_err(|error| unreadable(file, &error))?).map_err(|cause| {
        Failure::new(Code::Usage, format!("{}: {cause}", file.display()))
            .next("a first line site,labels,projects,authority, then a line for each site")
    })
}

/// A row, and the line it begins in.
type Row = (u64, StringRecord);

fn read(text: &str) -> Result<Table, String> {
    if text.trim().is_empty() {
        return Err("the file is empty".into());
    }
    let text = &format!("{text}\n{END}");
    // The heading row determines the delimiter. A title may precede it.
    let heading = |rows: &Vec<Row>| rows.iter().position(|(_, row)| row.iter().any(|cell| name(cell) == "site"));
    let found = BETWEEN.into_iter().map(|between| rows(text, between)).find_map(|rows| Some((heading(&rows)?, rows)));
    let (at, mut rows) = found.ok_or("the column site is missing")?;
    if let Some((line, _)) = rows.pop().filter(|(_, last)| last.get(0) != Some(END)) {
        return Err(format!("line {line}: a quotation mark is not closed"));
    }
    let columns: Vec<String> = rows[at].1.iter().map(name).collect();
    let missing = || COLUMNS.into_iter().filter(|name| !columns.iter().any(|column| column == name));
    for column in &columns {
        // A mistyped column would become a label.
        if let Some(meant) = missing().find(|name| strsim::damerau_levenshtein(name, column) == 1) {
            return Err(format!("there is no column {column:?}: did you mean {meant}?"));
        }
    }
    let is_twice = |name: &&str| columns.iter().filter(|column| column == name).count() > 1;
    if let Some(twice) = COLUMNS.into_iter().chain([MACHINE]).find(is_twice) {
        return Err(format!("there are two columns {twice}"));
    }
    let body = &rows[at + 1..];
    let (labelled, ignored) = other_columns(&rows[at].1, body);
    let site = |(line, cells): &Row| site(&columns, &labelled, cells).map_err(|cause| format!("line {line}: {cause}"));
    let machine = columns.iter().position(|column| column == MACHINE);
    let machine = |(line, cells): &Row| (*line, machine.and_then(|at| cells.get(at)).unwrap_or_default().trim().into());
    Ok(Table {
        machines: body.iter().map(machine).collect(),
        sites: body.iter().map(site).collect::<Result<_, _>>()?,
        ignored,
        unusual_labels: labelled.into_values().filter(|label| !is_usual_label(label)).collect(),
        has_projects: columns.iter().any(|column| column == "projects"),
    })
}

/// Whether a column is surely meant as a label.
fn is_usual_label(column: &str) -> bool {
    BUILT_IN_LABELS.contains(&column) || column == "tier"
}

/// Divides the other filled columns into labels, by position, and free text, by heading or by number.
fn other_columns(headings: &StringRecord, body: &[Row]) -> (BTreeMap<usize, String>, Vec<String>) {
    let (mut labelled, mut ignored) = (BTreeMap::new(), Vec::new());
    for (at, heading) in headings.iter().enumerate() {
        let cells = || body.iter().filter_map(|(_, row)| row.get(at)).map(str::trim).filter(|cell| !cell.is_empty());
        let label = name(heading).replace(' ', "-");
        if COLUMNS.contains(&label.as_str()) || label == MACHINE || cells().next().is_none() {
            continue;
        }
        if is_usual_label(&label) || is_word(&label) && cells().all(is_word) {
            labelled.insert(at, label);
        } else if label.is_empty() {
            ignored.push(format!("number {} (no heading)", at + 1));
        } else {
            ignored.push(format!("{:?}", heading.trim()));
        }
    }
    (labelled, ignored)
}

fn name(cell: &str) -> String {
    cell.trim().to_lowercase()
}

/// Returns the non-empty rows. Parsing cannot fail on this input.
fn rows(text: &str, between: u8) -> Vec<Row> {
    let mut table =
        ReaderBuilder::new().has_headers(false).flexible(true).delimiter(between).from_reader(text.as_bytes());
    let rows = table.records().filter_map(Result::ok).map(|row| (row.position().map_or(0, |at| line(text, at)), row));
    rows.filter(|(_, row)| row.iter().any(|cell| !cell.trim().is_empty())).collect()
}

/// Returns the line on which a row starts. The reported position is that of the empty lines before it.
fn line(text: &str, at: &csv::Position) -> u64 {
    let rest = usize::try_from(at.byte()).ok().and_then(|at| text.as_bytes().get(at..)).unwrap_or_default();
    at.line() + rest.iter().take_while(|byte| **byte == b'\n').count() as u64
}

fn site(columns: &[String], labelled: &BTreeMap<usize, String>, cells: &StringRecord) -> Result<InviteReq, String> {
    if cells.iter().skip(columns.len()).any(|cell| !cell.trim().is_empty()) {
        return Err(format!("{} cells, but the heading has {}", cells.len(), columns.len()));
    }
    let cell = |name: &str| {
        let at = columns.iter().position(|known| known == name);
        at.and_then(|at| cells.get(at)).map(str::trim).unwrap_or_default()
    };
    for name in COLUMNS {
        if cell(name).contains(',') {
            let text = cell(name);
            return Err(format!(
                "the cell {text:?} under {name} has a comma: put a semicolon or a space between values"
            ));
        }
    }
    // Values in one cell are separated by semicolons or white space.
    let several = |name: &str| {
        let parts = cell(name).split(|c: char| c == ';' || c.is_whitespace()).filter(|part| !part.is_empty());
        parts.map(str::to_owned).collect::<Vec<_>>()
    };
    let mut labels = BTreeMap::<String, String>::new();
    for label in several("labels") {
        let (name, value) = label.split_once('=').ok_or_else(|| format!("{label:?} is not a label NAME=VALUE"))?;
        labels.insert(name.into(), value.into());
    }
    for (at, label) in labelled {
        let Some(value) = cells.get(*at).map(str::trim).filter(|value| !value.is_empty()) else { continue };
        if !is_word(value) {
            return Err(format!("{value:?} under {label} is not a label: use letters, digits and -_.:/"));
        } else if labels.iter().any(|(name, other)| name.eq_ignore_ascii_case(label) && other != value) {
            return Err(format!("the label {label} has two values"));
        }
        labels.insert(label.clone(), value.into());
    }
    let projects = several("projects");
    let authority = match cell("authority").to_lowercase().as_str() {
        "" | "no" | "false" | "0" => false,
        "yes" | "true" | "1" => true,
        other => return Err(format!("authority must be yes or no, not {other:?}")),
    };
    let site = cell("site");
    if site.is_empty() {
        return Err("the site has no name".into());
    }
    Ok(InviteReq { site: site.into(), labels, projects, authority, ..InviteReq::default() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn a_table_is_read_as_every_spreadsheet_writes_it() {
        let expected = json!([
            { "site": "shop-1", "labels": { "region": "north", "uplink": "pier-4" }, "projects": ["library", "shop*"], "authority": false },
            { "site": "hub", "labels": {}, "projects": [], "authority": true },
        ]);
        for text in [
            "Site,Region,UPLINK,projects,authority\nshop-1,north, pier-4,library shop*,\nhub,,,,yes\n",
            "site,labels,projects,authority\nshop-1,region=north;uplink=pier-4,library shop*,\nhub,,,yes\n",
            "Site,Labels,Projects,Authority\n\nshop-1,region=north uplink=pier-4,library;shop*,no\n,,,\nhub,,,TRUE",
            "SITE;LABELS;PROJECTS;AUTHORITY\nshop-1;\"region=north;uplink=pier-4\";library shop*;\nhub;;;yes\n",
            "site\tlabels\tprojects\tauthority\nshop-1\tregion=north;uplink=pier-4\tlibrary shop*\t\nhub\t\t\tyes\n",
            "Our sites, 2026,,,\n\nsite,labels,projects,authority\nshop-1,region=north;uplink=pier-4,library shop*\nhub,,,1",
            "sep=;\nsite;Remarks;labels;projects;authority;\nshop-1;\"new, big\";region=north uplink=pier-4;library shop*;;\n\
             hub;;;;yes;",
            "site,labels,projects,authority\nshop-1,\"region=north\nuplink=pier-4\",\"library\nshop*\",\n\"hub\",,,yes",
        ] {
            assert_eq!(read(text).unwrap().sites, answer_of::<Vec<InviteReq>>(&expected), "{text}");
        }
    }

    #[test]
    fn what_is_wrong_is_told_with_its_line() {
        for (text, cause) in [
            ("", "empty"),
            ("site,region\na,North East", "line 2: \"North East\" under region"),
            ("site,region,labels\na,north,Region=south", "two values"),
            ("name\na", "column site is missing"),
            ("labels\na=b", "column site is missing"),
            ("site,label\na,b=c", "did you mean labels?"),
            ("site,site\na,b", "two columns site"),
            ("site,labels\na,b", "line 2: \"b\" is not a label"),
            ("site\na\n\nb,c", "line 4: 2 cells"),
            ("site,authority\na,perhaps", "yes or no"),
            ("site,labels\na,\"b=c,d=e\"", "line 2: the cell \"b=c,d=e\" under labels has a comma"),
            ("site;projects\na;b,c", "under projects has a comma"),
            ("site,labels\n,a=b", "no name"),
            ("site\n\"a", "line 2: a quotation mark is not closed"),
        ] {
            let said = read(text).unwrap_err();
            assert!(said.contains(cause), "{text:?}: {said}");
        }
    }

    #[test]
    fn machine_names_make_approvals_and_no_labels() {
        let approvals = |text: &str| read(text).unwrap().approvals();
        let expected = MachineApproval { machine: "SN-1".into(), site: "a".into(), ..MachineApproval::default() };
        assert_eq!(approvals("Site;Machine;authority\na; SN-1 ;\nhub;;yes"), Ok(vec![expected]));
        for (text, cause) in [
            ("site,serial\na,1", "machine is missing"),
            ("site;machine\na;1,23457E+11", "line 2: 1,23457E+11 is a rounded number"),
            ("site,machine,authority\na,1,yes", "line 2: an authority"),
        ] {
            assert!(approvals(text).unwrap_err().contains(cause), "{text}");
        }
    }

    #[test]
    fn filled_columns_that_are_not_read_are_named() {
        for (text, named, is_doubtful) in [
            ("site;Projekte\na;library", "", true),
            ("site,region,tier\na,north,store", "", false),
            ("site,\na,library", "number 2 (no heading)", true),
            ("site,projects,Remarks\na,library,19\" rack", "\"Remarks\"", false),
            ("site,Remarks\na,", "", false),
        ] {
            let table = read(text).unwrap();
            assert_eq!((table.ignored.concat().as_str(), table.is_doubtful()), (named, is_doubtful), "{text}");
        }
    }
}
