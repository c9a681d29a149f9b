//! Runs other programs of this machine, such as `docker`, for a bounded time.

use std::process::Stdio;

use tokio::process::Command;

use crate::connection::SHORT;
use crate::failure::{Code, Failure};
use crate::plain::line;

/// The output of a program that has to succeed.
pub(crate) fn output(program: &str, command: &[&str], objects: &[&str]) -> Result<String, Failure> {
    match partial_output(program, command, objects)? {
        (text, None) => Ok(text),
        (_, Some(failure)) => Err(failure),
    }
}

/// The output of a program, with its failure if it has failed for some of its objects.
pub(crate) fn partial_output(
    program: &str,
    command: &[&str],
    objects: &[&str],
) -> Result<(String, Option<Failure>), Failure> {
    let failed = |cause: &str| Failure::new(Code::Refused, format!("{program}: {}", line(cause.trim())));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let output = runtime.and_then(|runtime| {
        let mut child = Command::new(program);
        child.args(command).args(objects).stdin(Stdio::null()).kill_on_drop(true);
        runtime.block_on(async { tokio::time::timeout(SHORT, child.output()).await })?
    });
    let output = output.map_err(|error| failed(&error.to_string()))?;
    let failure = || failed(&format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr)));
    Ok((String::from_utf8_lossy(&output.stdout).into_owned(), (!output.status.success()).then(failure)))
}
