//! Image names as users paste them from `docker pull`: with the node's own host in front.
//!
//! The same path at another host is another image, so such a name stays as it is, and is not found.

use std::ffi::OsString;

use api_types::system::GeneralInfo;
use clap::{Arg, ArgMatches, Command};
use model::TypedImage;
use protocol::url::UrlParts;

use crate::failure::Code;
use crate::transport::{API, project};
use crate::{Session, status};

/// The host and the rest of `HOST/PROJECT/REPOSITORY`.
fn split(name: &str) -> Option<(&str, TypedImage<'_>)> {
    TypedImage::parse(name).split_host().filter(|(_, rest)| rest.name.contains('/'))
}

fn names_image(argument: &Arg) -> bool {
    let help = argument.get_help().map(ToString::to_string);
    let mut texts = argument.get_value_names().into_iter().flatten().map(ToString::to_string).chain(help);
    let is_named_so = matches!(argument.get_id().as_str(), "image" | "images");
    argument.is_positional() && (is_named_so || texts.any(|text| text.contains("REPOSITORY")))
}

/// The images on a command line that may begin with a host.
pub(crate) fn names(command: &Command, matches: &ArgMatches) -> Vec<String> {
    if let Some((name, below)) = matches.subcommand() {
        return command.find_subcommand(name).map(|command| names(command, below)).unwrap_or_default();
    }
    let arguments = command.get_arguments().filter(|it| names_image(it));
    let values = arguments.filter_map(|it| matches.try_get_raw(it.get_id().as_str()).ok().flatten()).flatten();
    values.filter_map(|it| it.to_str()).filter(|it| split(it).is_some()).map(String::from).collect()
}

/// The command line without the node's own hosts in these names.
pub(crate) fn without_hosts(
    session: &Session<'_>,
    names: &[String],
    line: impl Iterator<Item = OsString>,
) -> Vec<OsString> {
    let Ok(node) = session.connection().map(|it| it.at(None)) else { return line.collect() };
    let mut urls = vec![node.name(), node.name().trim_end_matches(":443").into()];
    if let Ok(info) = node.get::<GeneralInfo>(&format!("{API}/systeminfo")) {
        urls.extend(info.aliases.into_iter().chain(info.registry_url));
    }
    if let Ok(status) = status::ask(&node) {
        urls.extend(status.typed.listen.into_iter().chain(status.typed.client_url));
    }
    let is_own = |host: &str| {
        let is_same = |url: &String| if url.contains("://") { UrlParts::of(url).rest } else { url } == host;
        // A project's name may have a dot too.
        let is_project = || !node.get::<serde_json::Value>(&project(host)).is_err_and(|it| it.code == Code::NotFound);
        urls.iter().any(is_same) && (host.contains(':') || !is_project())
    };
    let local = |word: &OsString| {
        let (host, rest) = split(word.to_str().filter(|word| names.iter().any(|name| name == word))?)?;
        is_own(host).then(|| rest.to_string().into())
    };
    line.map(|word| local(&word).unwrap_or(word)).collect()
}

#[cfg(test)]
mod tests {
    use crate::Cli;

    #[test]
    fn commands_find_names_with_a_host() {
        for command in [
            "why pull",
            "why denied",
            "why stored",
            "rollout",
            "tag list",
            "tag sites",
            "tag rollback",
            "tag history",
            "tag delete",
            "artifact show",
            "artifact list",
            "artifact delete",
            "recycle-bin restore",
            "artifact vulnerabilities",
            "scan",
            "prefetch",
        ] {
            for (name, has_host) in
                [("r.test/a/b:1", true), ("[::1]:5000/a/b", true), ("a/b/c:1", false), ("a.b/c", false)]
            {
                let cli = Cli::read(format!("portolan {command} {name}").split(' ')).unwrap();
                assert_eq!(cli.pasted == [name], has_host, "{command} {name}");
            }
        }
    }
}
