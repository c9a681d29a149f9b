//! `portolan logs`.

use api_types::diagnostics::NodeLog;
use clap::Args;

use crate::Session;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::plain::line;
use crate::transport::API;

/// Print the newest lines of a node's log, with secrets masked.
///
/// A node keeps 128 KiB of warnings and errors since its start, and as much of other lines.
#[derive(Debug, Args)]
pub(super) struct Logs {
    /// Number of lines.
    #[arg(long, short = 'n', alias = "tail", value_name = "N", default_value_t = 100)]
    lines: u32,
    /// Only warnings and errors.
    #[arg(long)]
    warnings: bool,
}

impl Logs {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let path = format!("{API}/mesh/node/log?lines={}&warnings={}", self.lines, self.warnings);
        let log: NodeLog = session.connection()?.get(&path)?;
        session.print(&log.lines.iter().map(|text| format!("{}\n", line(text))).collect::<String>(), &log)
    }
}
