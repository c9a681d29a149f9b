//! Tests that responses cannot inject terminal escapes or forged lines into any command's output. The commands come
//! from the command-line definition, so new ones are covered automatically.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;

use base::cost::Mutex;
use base::os::scratch::Scratch;
use clap::CommandFactory;
use model::is_hidden;
use serde_json::{Value, json};

use super::tests::parsed;
use super::{Cli, SOCKET};

/// A malicious text with terminal escapes and forged lines.
const EVIL: &str = "x\ntry: FORGED\nFORGED \u{1b}]0;title\u{7}\u{1b}[31m\u{9b}2J\u{202e}\u{2028}y";

/// Commands that act on this machine or on other registries, or ask for a password.
const NOT_TRIED: [&str; 18] = [
    "backup",
    "restore",
    "serve",
    "doctor",
    "support-bundle",
    "login",
    "logout",
    "mirror",
    "import",
    "apply",
    "completions",
    "config",
    "rebuild-index",
    "recover",
    "mesh join",
    "mesh root",
    "user create",
    "user passwd",
];

/// Collects a command line for every leaf command, with placeholders for its required arguments.
fn lines(of: &clap::Command, before: &str, into: &mut Vec<String>) {
    if NOT_TRIED.contains(&before.trim()) {
        return;
    }
    let mut subcommands = of.get_subcommands().filter(|one| one.get_name() != "help").peekable();
    if subcommands.peek().is_none() {
        let mut line = before.trim().to_owned();
        for arg in of.get_arguments().filter(|arg| arg.is_required_set()) {
            if let Some(long) = arg.get_long() {
                line.push_str(&format!(" --{long}"));
            }
            let values = arg.get_possible_values();
            line.push_str(&format!(" {}", values.first().map_or("team/a:v1", |value| value.get_name())));
        }
        into.push(line);
    }
    for one in subcommands {
        lines(one, &format!("{before} {}", one.get_name()), into);
    }
}

/// An object with all the fields that commands look for.
fn evil() -> Value {
    let mut object = json!({
        "id": 1, "project_id": 1, "user_id": 1, "operation_result": true, "metadata": { "public": EVIL },
        "tags": [{ "name": EVIL, "push_time": EVIL }], "steps": [{ "rule": EVIL, "outcome": EVIL }], "allowed": true,
        "delivered": true,
        "sites": [{ "site": EVIL, "standing": "in", "status": { "last_error": EVIL } }], "ref": { "name": EVIL },
    });
    let fields = [
        "name",
        "username",
        "resource",
        "resource_type",
        "operation",
        "operation_description",
        "op_time",
        "description",
        "url",
        "type",
        "digest",
        "email",
        "realname",
        "group_name",
        "entity_name",
        "role_name",
        "color",
        "value",
        "then",
        "image",
        "principal",
        "action",
        "site",
        "token",
        "secret",
        "repository_name",
        "comment",
        "ca",
        "message",
    ];
    for field in fields {
        object[field] = json!(EVIL);
    }
    object
}

/// Answers every request with `said`, until the process ends.
#[expect(clippy::disallowed_methods, reason = "commands block, and so does who answers them")]
fn serve(listener: UnixListener, said: Arc<Mutex<(u16, String)>>) {
    std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(answer(stream, &said))));
}

fn answer(mut stream: UnixStream, said: &Mutex<(u16, String)>) -> std::io::Result<()> {
    let (mut reader, mut length) = (BufReader::new(stream.try_clone()?), 0);
    let mut asked = String::new();
    reader.read_line(&mut asked)?;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let line = line.trim_end().to_ascii_lowercase();
        if let Some(said) = line.strip_prefix("content-length:") {
            length = said.trim().parse().unwrap();
        }
        if line.is_empty() {
            break;
        }
    }
    std::io::copy(&mut reader.take(length), &mut std::io::sink())?;
    let (status, mut body) = said.lock().clone();
    if status == 200 && asked.contains("page_size=") {
        body = format!("[{body}]");
    }
    let length = body.len();
    write!(stream, "HTTP/1.1 {status} Said\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
}

#[test]
fn no_command_lets_text_from_outside_steer_a_terminal_or_forge_a_line() {
    let dir = Scratch::new();
    let said = Arc::new(Mutex::new((200, String::new())));
    serve(UnixListener::bind(dir.path(SOCKET)).unwrap(), Arc::clone(&said));
    let mut commands = Vec::new();
    lines(&Cli::command(), "", &mut commands);
    let refusal = json!({ "errors": [{ "code": "BAD", "message": EVIL }] });
    let mut shown = 0;
    for (status, body) in [(400, refusal), (200, evil())] {
        *said.lock() = (status, body.to_string());
        for (command, format) in commands.iter().flat_map(|command| [(command, "table"), (command, "json")]) {
            let line = format!("{command} --yes --output {format} --data {}", dir.root().display());
            let Some((_, out, err)) = parsed(&line) else { continue };
            let all = format!("{out}{err}");
            shown += usize::from(format == "table" && all.contains("FORGED"));
            assert!(!all.contains(|c| c != '\n' && is_hidden(c)), "{command}: {all:?}");
            let is_forged = |line: &str| line.starts_with("FORGED") || line.trim_start().starts_with("try: FORGED");
            // The certificate is a file, whose lines are its own.
            assert!(command == "mesh ca" || !all.lines().any(is_forged), "{command}: {all}");
        }
    }
    assert!(shown * 2 > commands.len(), "only {shown} of {} commands showed the text at all", commands.len());
}
