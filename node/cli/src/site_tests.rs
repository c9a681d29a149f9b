//! Every command that reads takes `--site`. A new command enters this test by itself.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc;

use base::os::scratch::Scratch;
use clap::CommandFactory;
use serde_json::{Value, json};

use super::tests::parsed;
use super::{Cli, Exit, SOCKET};

/// Commands that work on this machine's files and programs.
const OF_MACHINE: &str = "serve,init,backup,restore,recover,rebuild-index,bundle,import,mirror,keep,login,logout,completions,\
    credential-provider,config schema,mesh root,upstream presets";

/// The verbs of commands that change something, or that need a secret.
const CHANGES: &str = "create edit delete add remove set unset enable disable apply passwd admin login-at link \
    link-group import test invite enrol join rebuild replace revoke suspend leave label rename move rollback restore \
    resolve describe close-site block fleet-viewer";

/// The leaf commands that read, each with `{}` for its first or required arguments.
fn reading(command: &clap::Command, path: &str) -> Vec<String> {
    if OF_MACHINE.split(',').any(|it| it == path.trim()) {
        Vec::new()
    } else if command.has_subcommands() {
        command.get_subcommands().flat_map(|it| reading(it, &format!("{path} {}", it.get_name()))).collect()
    } else if CHANGES.split(' ').any(|verb| verb == command.get_name()) {
        Vec::new()
    } else {
        let required = command.get_arguments().filter(|it| it.is_required_set());
        let words = required.map(|it| it.get_long().map_or_else(|| " {}".into(), |long| format!(" --{long} {{}}")));
        vec![format!("{path}{}", words.collect::<String>())]
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "commands block, so a thread answers them")]
fn every_reading_command_asks_the_named_site() {
    let (dir, (sender, requests)) = (Scratch::new(), mpsc::channel());
    let listener = UnixListener::bind(dir.path(SOCKET)).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let _ = sender.send(head.collect::<String>());
            let _ = stream.write_all(b"HTTP/1.1 403 No\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
        }
    });
    let mut commands = reading(&Cli::command(), "");
    assert!(commands.len() > 100);
    let list = dir.path("images.txt");
    std::fs::write(&list, "team/a:v1\n").unwrap();
    let words = ["team/a:v1", "team/a", "1", list.to_str().unwrap()];
    commands.retain(|command| {
        let forms = ["", " {}", " --project team", " --host docker.io"]
            .map(|more| format!("{command}{more}").replace("--sites {}", "--sites 1"));
        let mut lines = forms.iter().flat_map(|it| words.map(|word| it.replace("{}", word)));
        !lines.any(|line| {
            parsed(&format!("{line} --yes --site shop-7 --data {}", dir.root().display()));
            requests.try_iter().last().is_some_and(|head| head.contains("shop-7"))
        })
    });
    assert!(commands.is_empty(), "these do not reach the site: {commands:#?}");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "commands block, so a thread answers them")]
fn reading_command_asks_the_sites_of_a_selector_at_once() {
    const SITES: [&str; 3] = ["shop-1", "shop-2", "shop-3"];
    let dir = Scratch::new();
    let listener = UnixListener::bind(dir.path(SOCKET)).unwrap();
    std::thread::spawn(move || {
        let mut streams = listener.incoming().flatten().inspect(|stream| {
            BufReader::new(stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
        });
        let respond = |mut stream: UnixStream, body: String| {
            write!(stream, "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
        };
        let sites = SITES.map(|site| json!({ "site": site, "standing": "in", "fresh": true }));
        respond(streams.next().unwrap(), json!({ "sites": sites }).to_string()).unwrap();
        // No site is answered before all are asked.
        for stream in Vec::from_iter(streams.take(SITES.len())).into_iter().rev() {
            respond(stream, "[]".into()).unwrap();
        }
    });
    let (exit, out, err) = parsed(&format!("user list --site shop-* -o json --data {}", dir.root().display())).unwrap();
    assert_eq!(exit, Exit::Ok, "{out}{err}");
    let results: Vec<Value> = serde_json::from_str(&out).unwrap();
    assert_eq!(Vec::from_iter(results.iter().map(|result| &result["site"])), SITES);
}

#[test]
fn change_runs_for_one_site_after_the_other() {
    let only_reads = |line: &str| Cli::read(line.split(' ')).unwrap().global.only_reads;
    assert!(["portolan status", "portolan job list", "portolan mesh ping a"].into_iter().all(only_reads));
    assert!(!["portolan gc", "portolan job run list", "portolan mesh remove a"].into_iter().any(only_reads));
}
