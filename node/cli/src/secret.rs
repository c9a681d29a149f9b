//! Passwords as people give them: from a file, from stdin, from the environment or from a question without echo.
//!
//! Never from a flag, which others on the machine can see.

use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::Path;

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::Global;
use super::connection::{password, unreadable};
use super::failure::{Code, Failure};
use super::login::Secret;
use ground::config::text;

const MAX_PASSWORD: u64 = 4096;

/// The password to log in with.
///
/// # Errors
/// [`Failure`]: there is none.
pub(super) fn for_login(global: &Global, stdin: bool, question: &str) -> Result<Secret, Failure> {
    if stdin {
        return first_line(io::stdin().lock());
    }
    if global.password_file.is_some() || std::env::var_os("PORTOLAN_PASSWORD").is_some() {
        return password(global).map(Secret::from);
    }
    ask(question)
}

/// A new password for somebody: from stdin when told so, else by asking twice.
///
/// # Errors
/// [`Failure`]: there is none, or the two differ.
pub(super) fn new(stdin: bool, whose: &str) -> Result<Secret, Failure> {
    if stdin {
        return settable(first_line(io::stdin().lock())?);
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

/// The password in a file.
///
/// # Errors
/// [`Code::Unreadable`].
pub(super) fn from_file(path: &Path) -> Result<Secret, Failure> {
    let text = text::read(path, MAX_PASSWORD).map_err(|error| unreadable(path, &error))?;
    first_line(text.as_bytes())
}

/// The password of somebody at another registry: from a file, from stdin when that is called `-`, else by asking.
///
/// # Errors
/// [`Failure`]: there is none.
pub(super) fn given(file: Option<&Path>, whose: &str) -> Result<Secret, Failure> {
    match file {
        Some(path) if path.as_os_str() == "-" => first_line(io::stdin().lock()),
        Some(path) => from_file(path),
        None => ask(&format!("Password of {whose}: ")),
    }
}

/// The first line, without its end.
pub(super) fn first_line(from: impl Read) -> Result<Secret, Failure> {
    let mut line = Vec::new();
    let mut from = io::BufReader::new(from.take(MAX_PASSWORD));
    // No more than a line: whoever writes it may go on to wait for an answer.
    let mut read = from.read_until(b'\n', &mut line);
    if line.starts_with(b"\xff\xfe") || line.starts_with(b"\xfe\xff") {
        // In UTF-16 that was half of the end of the line.
        read = read.and_then(|_| from.read_to_end(&mut line));
    }
    let text = read.and_then(|_| text::decode(&line)).map_err(|error| unreadable(Path::new("stdin"), &error))?;
    let line = text.lines().next().unwrap_or_default();
    let line = line.trim_end_matches(['\r', '\n']);
    if line.is_empty() {
        return Err(Failure::new(Code::Usage, "the password is empty"));
    }
    Ok(Secret::from(line.to_owned()))
}

/// Asks whoever sits there, without showing what is typed.
///
/// # Errors
/// [`Failure`]: there is nobody, or nothing was typed.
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
    // Before the question: an answer that comes at once would be shown, and dropped by the flush.
    tcsetattr(&stdin, OptionalActions::Flush, &silent).map_err(|error| broken(error.into()))?;
    let mut err = io::stderr();
    let _ = err.write_all(question.as_bytes()).and_then(|()| err.flush());
    let line = first_line(stdin.lock());
    tcsetattr(&stdin, OptionalActions::Flush, &before).map_err(|error| broken(error.into()))?;
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_one_line() {
        assert_eq!(first_line("s3cret\r\nmore".as_bytes()).unwrap().reveal(), "s3cret");
        assert_eq!(first_line("with space ".as_bytes()).unwrap().reveal(), "with space ");
        assert_eq!(first_line("\n".as_bytes()).unwrap_err().code, Code::Usage);
        assert_eq!(first_line("\u{feff}s3cret\r\n".as_bytes()).unwrap().reveal(), "s3cret");
        let wide: Vec<u8> = "\u{feff}s3cret\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(first_line(wide.as_slice()).unwrap().reveal(), "s3cret");
    }

    #[test]
    fn a_new_password_has_no_spaces_around_it() {
        let set = |text: &str| settable(Secret::from(text.to_owned()));
        assert!(set("two words").is_ok());
        assert!(set(" first").is_err() && set("last ").is_err());
    }
}
