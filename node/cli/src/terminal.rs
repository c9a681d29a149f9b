//! All command output: data on stdout; progress, warnings and failures on stderr.
//!
//! No other module writes to either. Tests use buffers. Untrusted text is escaped for every command, so that it cannot
//! control the terminal ([`plain`]). In machine-readable output, the escaping preserves its meaning.

use std::fmt::Write as _;
use std::io::{self, BufRead, IsTerminal, Write};

use clap::ValueEnum;
use serde::Serialize;

use super::failure::{Code, Failure};
use super::plain;

/// An output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Text and tables.
    #[default]
    Table,
    /// JSON with all fields.
    Json,
}

/// The colour of a state word, if colours are enabled. The word alone carries the full meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// Healthy.
    Good,
    /// Needs attention.
    Doubtful,
    /// Failed.
    Bad,
}

/// Prints a message for the node's operator to stdout, outside any command's result.
pub fn print_line(text: &str) {
    if STDOUT_IS_TAKEN.load(std::sync::atomic::Ordering::Relaxed) {
        let _ = io::stderr().write_all(text.as_bytes());
        return;
    }
    // A closed stdout is no reason not to serve.
    let _ = io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush());
}

/// Whether a node runs inside a command that prints a result of its own.
static STDOUT_IS_TAKEN: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

/// Redirects the messages of an in-process node to stderr, so that stdout has only the command's result.
pub(crate) fn reserve_stdout() {
    STDOUT_IS_TAKEN.store(true, std::sync::atomic::Ordering::Relaxed);
}

/// The output streams of a command.
pub struct Terminal {
    format: Format,
    quiet: bool,
    colour: bool,
    /// Whether stdout is a terminal.
    is_screen: bool,
    out: Box<dyn Write>,
    err: Box<dyn Write>,
}

impl std::fmt::Debug for Terminal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Terminal").field("format", &self.format).field("quiet", &self.quiet).finish_non_exhaustive()
    }
}

impl Terminal {
    /// The process's own streams.
    #[must_use]
    pub fn standard(format: Format, quiet: bool) -> Self {
        let no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_screen = io::stdout().is_terminal();
        Self {
            format,
            quiet,
            colour: is_screen && !no_colour,
            is_screen,
            out: Box::new(io::stdout()),
            err: Box::new(io::stderr()),
        }
    }

    /// Other streams, without colours.
    #[must_use]
    pub fn with(format: Format, quiet: bool, out: Box<dyn Write>, err: Box<dyn Write>) -> Self {
        Self { format, quiet, colour: false, is_screen: false, out, err }
    }

    /// Writes a result: `text` for users, or `data` as JSON.
    ///
    /// # Errors
    /// [`Code::Output`].
    pub fn answer(&mut self, text: &str, data: &impl Serialize) -> Result<(), Failure> {
        match self.format {
            Format::Table => {
                let shown = self.shown(text);
                self.write(&shown).map(drop)
            }
            Format::Json => {
                let json = serde_json::to_string_pretty(data)
                    .map_err(|error| Failure::new(Code::Output, error.to_string()))?;
                self.text(&format!("{json}\n"))
            }
        }
    }

    /// Confirms a change: `sentence` for users, and `name` or `data` for programs.
    pub(crate) fn confirmation(&mut self, sentence: &str, name: &str, data: &impl Serialize) -> Result<(), Failure> {
        if self.format == Format::Table && !self.quiet {
            self.progress(sentence);
            if self.is_screen {
                return Ok(());
            }
        }
        self.answer(&format!("{name}\n"), data)
    }

    /// Writes a result that is the content of a file.
    ///
    /// # Errors
    /// [`Code::Output`].
    pub fn hand_out(&mut self, text: &str, data: &impl Serialize) -> Result<(), Failure> {
        match self.format {
            Format::Table => self.text(text),
            Format::Json => self.answer(text, data),
        }
    }

    /// Escapes all control characters except the colours of [`Terminal::word`].
    fn shown(&self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        let mut rest = text;
        while let Some((at, colour)) = self.colour.then(|| next_colour(rest)).flatten() {
            out.push_str(&plain::page(&rest[..at]));
            out.push_str(colour);
            rest = &rest[at + colour.len()..];
        }
        out.push_str(&plain::page(rest));
        out
    }

    /// Writes data that is the same in every format.
    ///
    /// # Errors
    /// [`Code::Output`].
    pub fn text(&mut self, text: &str) -> Result<(), Failure> {
        self.stream(text).map(drop)
    }

    /// Like `text`, for endless output. Returns whether the reader is still there.
    ///
    /// # Errors
    /// [`Code::Output`].
    pub fn stream(&mut self, text: &str) -> Result<bool, Failure> {
        self.write(&plain::data(text))
    }

    /// Writes data whose bytes are hashed. Only a terminal gets it escaped.
    ///
    /// # Errors
    /// [`Code::Output`].
    pub fn exact(&mut self, text: &str) -> Result<(), Failure> {
        if self.is_screen { self.text(text) } else { self.write(text).map(drop) }
    }

    fn write(&mut self, text: &str) -> Result<bool, Failure> {
        match self.out.write_all(text.as_bytes()).and_then(|()| self.out.flush()) {
            // A reader that closed the pipe has read enough.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
            other => other.map(|()| true).map_err(|error| Failure::new(Code::Output, error.to_string())),
        }
    }

    /// Prints progress, unless quiet.
    pub fn progress(&mut self, line: &str) {
        if !self.quiet {
            self.aside(&plain::lines(line));
        }
    }

    /// Prints an instruction for the user, even when quiet.
    pub fn instruct(&mut self, line: &str) {
        self.aside(&plain::lines(line));
    }

    /// Prints a warning, even when quiet.
    pub fn warn(&mut self, line: &str) {
        self.aside(&format!("warning: {}", plain::lines(line)));
    }

    /// Prints the command's failure.
    pub fn failure(&mut self, failure: &Failure) {
        let text = match self.format {
            Format::Table => failure_text(failure),
            Format::Json => plain::data(&serde_json::json!({ "error": failure }).to_string()).into_owned(),
        };
        self.aside(&text);
    }

    /// Colours a state word.
    #[must_use]
    pub fn word(&self, tone: Tone, word: &str) -> String {
        let code = match tone {
            Tone::Good => 32,
            Tone::Doubtful => 33,
            Tone::Bad => 31,
        };
        if self.colour { format!("\u{1b}[{code}m{word}\u{1b}[0m") } else { word.into() }
    }

    /// Asks for confirmation. Without a terminal, the answer is no.
    ///
    /// # Errors
    /// [`Code::Unconfirmed`].
    pub fn confirm(&mut self, question: &str, yes: bool) -> Result<(), Failure> {
        if yes {
            return Ok(());
        }
        let refused = Failure::new(Code::Unconfirmed, format!("not confirmed: {question}"));
        if !io::stdin().is_terminal() {
            return Err(refused.next("the same command with --yes"));
        }
        self.aside(&format!("{} Type yes to continue:", plain::lines(question)));
        let mut answer = String::new();
        let read = io::stdin().lock().read_line(&mut answer);
        if read.is_ok() && answer.trim() == "yes" { Ok(()) } else { Err(refused.next("type the whole word yes")) }
    }

    /// Lists numbered choices, and returns the value of the one whose number is typed.
    pub(crate) fn choose<T>(&mut self, choices: Vec<(String, T)>) -> Result<T, Failure> {
        for (number, (text, _)) in (1..).zip(&choices) {
            self.aside(&format!("  {number}) {}", plain::line(text)));
        }
        self.aside("Type a number, or nothing to cancel:");
        let number = io::stdin().lines().next().and_then(|it| it.ok()?.trim().parse::<usize>().ok());
        let chosen = number.and_then(|number| choices.into_iter().nth(number.checked_sub(1)?));
        chosen.map(|(_, value)| value).ok_or_else(|| Failure::new(Code::Unconfirmed, "nothing was chosen or changed"))
    }

    /// Writes a line to stderr. Errors are ignored, as they cannot be reported.
    fn aside(&mut self, line: &str) {
        let _ = writeln!(self.err, "{line}");
    }
}

fn failure_text(failure: &Failure) -> String {
    let mut text = format!("error {}: {}", failure.code.number(), plain::lines(&failure.cause));
    for line in &failure.details {
        let _ = write!(text, "\n  {}", plain::lines(line));
    }
    if let Some(next) = &failure.next {
        let _ = write!(text, "\n  try: {}", plain::lines(next));
    }
    text
}

/// The first of the codes that [`Terminal::word`] writes, and where it is.
fn next_colour(text: &str) -> Option<(usize, &'static str)> {
    let codes = ["\u{1b}[31m", "\u{1b}[32m", "\u{1b}[33m", "\u{1b}[0m"];
    codes.into_iter().filter_map(|code| text.find(code).map(|at| (at, code))).min()
}

#[cfg(test)]
pub(crate) mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;

    /// The captured output of one stream.
    #[derive(Clone, Default)]
    pub(crate) struct Written(Rc<RefCell<Vec<u8>>>);

    impl Written {
        pub(crate) fn text(&self) -> String {
            String::from_utf8(self.0.borrow().clone()).unwrap()
        }
    }

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.borrow_mut().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    pub(crate) fn captured(format: Format, quiet: bool) -> (Terminal, Written, Written) {
        let (out, err) = (Written::default(), Written::default());
        (Terminal::with(format, quiet, Box::new(out.clone()), Box::new(err.clone())), out, err)
    }

    #[test]
    fn data_goes_to_stdout_and_the_rest_beside_it() {
        let (mut terminal, out, err) = captured(Format::Table, false);
        terminal.answer("text\n", &1).unwrap();
        terminal.progress("working");
        terminal.warn("careful");
        assert_eq!(out.text(), "text\n");
        assert_eq!(err.text(), "working\nwarning: careful\n");
    }

    #[test]
    fn hashed_lines_are_escaped_on_a_screen_alone() {
        for (is_screen, written) in [(true, "\\u009b"), (false, "\u{9b}")] {
            let (terminal, out, _) = captured(Format::Table, false);
            Terminal { is_screen, ..terminal }.exact("\u{9b}").unwrap();
            assert_eq!(out.text(), written);
        }
    }

    #[test]
    fn quiet_keeps_warnings_and_drops_progress() {
        let (mut terminal, _, err) = captured(Format::Json, true);
        terminal.progress("working");
        terminal.warn("careful");
        assert_eq!(err.text(), "warning: careful\n");
    }

    #[test]
    fn a_failure_has_its_code_its_cause_and_what_to_type_next() {
        let failure = Failure::new(Code::Unreachable, "nobody there").next("portolan serve");
        let (mut terminal, _, err) = captured(Format::Table, true);
        terminal.failure(&failure);
        assert_eq!(err.text(), "error E2001: nobody there\n  try: portolan serve\n");
        let (mut terminal, _, err) = captured(Format::Json, true);
        terminal.failure(&failure);
        assert_eq!(
            err.text(),
            "{\"error\":{\"cause\":\"nobody there\",\"code\":\"E2001\",\"next\":\"portolan serve\"}}\n"
        );
    }
}
