//! Password input from a file, stdin, the environment or a prompt without echo.
//!
//! Never from a flag, which other users of the machine can see. A secret is read whole or rejected, never truncated.

use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::Path;

use base::config::text;
use rustix::termios::{LocalModes, OptionalActions, QueueSelector, tcflush, tcgetattr, tcsetattr};

use super::Global;
use super::connection::{password, unreadable};
use super::failure::{Code, Failure};
use super::login::Secret;

/// The most bytes of a secret in a file or a pipe. Keys and tokens of cloud registries have a few thousand.
const MAX_SECRET: u64 = 64 * 1024;

/// The length at which a terminal cuts a line.
const TERMINAL_LINE: u64 = 4095;

/// Reads the password to log in with.
///
/// # Errors
/// [`Failure`] if there is none.
pub(super) fn for_login(global: &Global, stdin: bool, question: &str) -> Result<Secret, Failure> {
    if stdin {
        return from_stdin();
    }
    if global.password_file.is_some() || std::env::var_os("PORTOLAN_PASSWORD").is_some() {
        return password(global).map(Secret::from);
    }
    ask(question)
}

/// Reads a new password from stdin if requested, or else by prompting twice.
///
/// # Errors
/// [`Failure`] if there is none, or the two differ.
pub(super) fn new(stdin: bool, whose: &str) -> Result<Secret, Failure> {
    if stdin {
        return settable(from_stdin()?);
    }
    let first = settable(ask(&format!("New password of {whose}: "))?)?;
    if first == ask("Repeat the password: ")? {
        Ok(first)
    } else {
        Err(Failure::new(Code::Usage, "the two passwords differ"))
    }
}

/// Refuses a new password that some clients cut: `docker login` leaves out spaces around it.
fn settable(password: Secret) -> Result<Secret, Failure> {
    let text = password.reveal();
    if text.trim() == text {
        return Ok(password);
    }
    Err(Failure::new(Code::Usage, "the password begins or ends with a space, which docker login leaves out"))
}

/// The password in a file, which must be one line.
///
/// # Errors
/// [`Code::Unreadable`], [`Code::Usage`].
pub(super) fn from_file(path: &Path) -> Result<Secret, Failure> {
    one_line(whole(path, text::read(path, MAX_SECRET))?)
}

/// The password on stdin, which must be one line.
///
/// # Errors
/// [`Code::Unreadable`], [`Code::Usage`].
pub(super) fn from_stdin() -> Result<Secret, Failure> {
    one_line(all_of_stdin()?)
}

/// Reads a secret for another system from a file, from stdin for `-`, or else by prompting. It may have many lines, as
/// Google's key files do.
///
/// # Errors
/// [`Failure`] if there is none.
pub(super) fn given(file: Option<&Path>, whose: &str) -> Result<Secret, Failure> {
    match file {
        Some(path) if path.as_os_str() == "-" => all_of_stdin(),
        Some(path) => whole(path, text::read(path, MAX_SECRET)),
        None => ask(&format!("Password of {whose}: ")),
    }
}

fn all_of_stdin() -> Result<Secret, Failure> {
    let stdin = io::stdin();
    if stdin.is_terminal() { typed() } else { whole(Path::new("stdin"), text::read_from(stdin.lock(), MAX_SECRET)) }
}

/// The text without the line breaks at its end.
fn whole(source: &Path, read: io::Result<String>) -> Result<Secret, Failure> {
    let text = read.map_err(|error| unreadable(source, &error))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(Failure::new(Code::Usage, "the password is empty")),
        text => Ok(Secret::from(text.to_owned())),
    }
}

fn one_line(secret: Secret) -> Result<Secret, Failure> {
    if secret.reveal().contains('\n') {
        return Err(Failure::new(Code::Usage, "the password has more than one line").next("give only its line"));
    }
    Ok(secret)
}

/// One line from the terminal. A paste that is longer, or has more lines, is refused.
fn typed() -> Result<Secret, Failure> {
    let (stdin, mut line) = (io::stdin(), Vec::new());
    let read = stdin.lock().take(TERMINAL_LINE).read_until(b'\n', &mut line);
    let is_cut = line.len() as u64 == TERMINAL_LINE && !line.ends_with(b"\n");
    if is_cut || rustix::io::ioctl_fionread(&stdin).is_ok_and(|waiting| waiting > 1) {
        // The rest must not reach the shell.
        let _ = tcflush(&stdin, QueueSelector::IFlush);
        let cause = "the secret is too long for a terminal, or has more than one line";
        return Err(Failure::new(Code::Usage, cause).next("give it in a file or through a pipe"));
    }
    whole(Path::new("terminal"), read.and_then(|_| text::decode(&line)))
}

/// Prompts for a secret without echo.
///
/// # Errors
/// [`Failure`] if there is no terminal, or nothing was typed.
pub(super) fn ask(question: &str) -> Result<Secret, Failure> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        let cause = "there is no terminal to ask for the password";
        return Err(Failure::new(Code::Usage, cause).next("--password-stdin"));
    }
    let broken = |error: io::Error| unreadable(Path::new("terminal"), &error);
    let before = tcgetattr(&stdin).map_err(|error| broken(error.into()))?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    silent.local_modes.insert(LocalModes::ECHONL);
    // Disable echo before the prompt; otherwise an immediate answer would be shown, and dropped by the flush.
    tcsetattr(&stdin, OptionalActions::Flush, &silent).map_err(|error| broken(error.into()))?;
    let mut err = io::stderr();
    let _ = err.write_all(question.as_bytes()).and_then(|()| err.flush());
    let line = typed();
    tcsetattr(&stdin, OptionalActions::Flush, &before).map_err(|error| broken(error.into()))?;
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_taken_whole_or_refused() {
        let read = |bytes: &[u8]| whole(Path::new("file"), text::read_from(bytes, MAX_SECRET));
        let wide: Vec<u8> = "\u{feff}s3cret\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        let (long, endless) = ("t".repeat(5000), "t".repeat(70_000));
        for (bytes, secret, is_one_line) in [
            (&b"with space "[..], Some("with space "), true),
            ("\u{feff}s3cret\r\n\n".as_bytes(), Some("s3cret"), true),
            (&wide[..], Some("s3cret"), true),
            (long.as_bytes(), Some(long.as_str()), true),
            (&b"{\r\n  \"key\": 1\r\n}\r\n"[..], Some("{\n  \"key\": 1\n}"), false),
            (endless.as_bytes(), None, false),
            (&b"\n"[..], None, false),
        ] {
            assert_eq!(read(bytes).ok().as_ref().map(Secret::reveal), secret);
            assert_eq!(read(bytes).and_then(one_line).is_ok(), is_one_line, "{secret:?}");
        }
    }

    #[test]
    fn a_new_password_has_no_spaces_around_it() {
        let set = |text: &str| settable(Secret::from(text.to_owned()));
        assert!(set("two words").is_ok());
        assert!(set(" first").is_err() && set("last ").is_err());
    }
}
