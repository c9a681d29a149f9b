//! The checks of a new version: before the restart, and on trial.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use api_types::release::UpgradeState;
use base::os::outbound::{Destination, HttpClient, OutboundHttp as _, OutboundLimits, TrustedRoots};
use base::workers::report;
use protocol::record::FormatLevel;
use storage::meta::redb::MetadataCopy;

use crate::doubt::{Contact, NO_SITE};
use crate::launcher::{last_lines, launcher_path};
use crate::state::{Program, State, Trial};
use crate::{Obstacle, POLL, Upgrade};

/// The time for a program to check the configuration.
const CHECK: Duration = Duration::from_secs(60);

const PROBE: OutboundLimits =
    OutboundLimits { connect: Duration::from_secs(5), total: Duration::from_secs(20), body: 8 << 20 };

/// Whether this program can take over a node's data, and leave it so that the node can take it back. `data` is the value of
/// `serve --check`: the metadata's format, and the level of the mesh.
///
/// # Errors
/// The reason why it can't.
pub fn check_data(data: &str) -> Result<(), String> {
    let mut numbers = data.split(',').map(|it| it.parse::<u32>().ok());
    match numbers.next().flatten().zip(numbers.next().flatten()) {
        None => Err("--check takes FORMAT,LEVEL".into()),
        // A conversion in place would shut the predecessor out.
        Some((format, _)) if format != MetadataCopy::NEWEST_FORMAT => {
            Err(format!("this version does not keep metadata in format {format}: install its package"))
        }
        Some((_, level)) if FormatLevel(level) > FormatLevel::CURRENT => {
            Err(format!("the mesh has records of level {level}, which this version does not read"))
        }
        Some(_) => Ok(()),
    }
}

impl Upgrade {
    /// Has a program check this node's command line, configuration and data. `None` is the installed one.
    pub(crate) async fn check(&self, program: Option<&Program>) -> Result<(), Obstacle> {
        let meta = self.store.meta();
        let version = program.map_or(&self.installed, |it| &it.version);
        let data = format!("--check={},{}", MetadataCopy::NEWEST_FORMAT, meta.trust().levels(meta.author()).required());
        let run = async {
            let path = match program.cloned() {
                Some(program) => self.with_programs(move |programs| programs.executable(&program)).await?,
                None => launcher_path(),
            };
            let mut command = tokio::process::Command::new(path);
            command.args(std::env::args_os().skip(1)).arg(data).stdin(Stdio::null()).kill_on_drop(true);
            self.clock.within(CHECK, command.output()).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
        };
        match run.await {
            Ok(output) if output.status.success() => Ok(()),
            Ok(output) => {
                let obstacle = Obstacle::failed(format!("{version} refuses this node's configuration or data"));
                Err(Obstacle { last_lines: last_lines(&output.stderr), ..obstacle })
            }
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                Err(Obstacle::failed(format!("{version} can't be run: the data directory may be mounted noexec")))
            }
            Err(error) => Err(Obstacle::failed(format!("{version} can't be run: {error}"))),
        }
    }

    async fn probe(to: &Destination, path: &str, range: Option<&str>) -> Result<(), String> {
        let request =
            range.into_iter().fold(http::Request::get(path), |it, range| it.header(http::header::RANGE, range));
        let request = request.body(bytes::Bytes::new()).map_err(|error| error.to_string())?;
        match HttpClient::new(TrustedRoots::Unverified).request(to, request, PROBE).await {
            Ok(answer) if answer.status().is_success() || answer.status().is_redirection() => Ok(()),
            Ok(answer) => Err(format!("it answers {path} with {}", answer.status().as_u16())),
            Err(error) => Err(format!("it does not serve {path}: {error}")),
        }
    }

    /// Whether this node is ready, and serves its own image.
    async fn check_health(&self, trial: &Trial) -> Result<(), String> {
        let [listener, socket] = self.addresses.get().ok_or("it does not listen")?;
        Self::probe(listener, "/readyz", None).await?;
        let ((name, _), image) = (self.placement.program_tag().ok_or("it has lost its own tag")?, trial.program.image);
        Self::probe(socket, &format!("/v2/{name}/manifests/{image}"), None).await?;
        for layer in self.own_manifest(&name, image).map_err(|it| it.reason)?.layers() {
            Self::probe(socket, &format!("/v2/{name}/blobs/{}", layer.digest), Some("bytes=0-1048575")).await?;
        }
        self.store.health().read_only().map_or(Ok(()), |_| Err("its store takes no writes".into()))
    }

    /// Returns once this program is confirmed: it has served for the second half of the trial, and has reached another
    /// site. If the tag moves away, the predecessor takes over at once.
    pub(crate) async fn confirm(&self, trial: &Trial) {
        let image = trial.program.image;
        let time = self.config.upgrade.trial.0;
        let began = self.clock.monotonic();
        let mut reason = format!("{} is on trial", trial.program.version);
        if self.state.lock().doubt.as_ref().is_some_and(|doubt| doubt.is_outside && !trial.needs_peer) {
            reason += ", without another site: the previous version reaches none either";
        }
        self.report(Some(image), Err(Obstacle::new(UpgradeState::Trial, reason)));
        let mut end = began + time;
        let mut next_check = began;
        loop {
            self.clock.sleep(POLL).await;
            if self.wanted().is_some_and(|wanted| wanted.image != image) {
                let end_trial = |state: &mut State| {
                    state.trial = None;
                    state.doubt = None;
                };
                report("the trial can't be ended", self.restart_after(end_trial).await);
            } else if self.clock.monotonic() >= next_check.min(end) {
                let health = self.check_health(trial).await;
                let now = self.clock.monotonic();
                next_check = now + time / 30;
                if let Err(cause) = health {
                    end = end.max(now + time / 2);
                    drop(self.change(move |state| state.note_obstacle(image, cause, false)).await);
                } else if now >= end && self.try_to_confirm(trial).await {
                    self.store.meta().limit_level(FormatLevel::CURRENT);
                    return tracing::info!(version = trial.program.version, "the upgrade is confirmed");
                }
            }
        }
    }

    /// Confirms a version that has served long enough, unless it has yet to reach another site.
    async fn try_to_confirm(&self, trial: &Trial) -> bool {
        let image = trial.program.image;
        let has_reached = self.has_reached_site().await;
        if trial.needs_peer && !has_reached {
            drop(self.change(move |state| state.note_obstacle(image, format!("it {NO_SITE}"), true)).await);
            return false;
        }
        let is_unproven = !has_reached && self.contact().await != Contact::Unusual;
        let installed = self.installed.clone();
        let now = self.clock.now();
        let confirmed = self.change(move |state| state.confirm(&installed, is_unproven, now)).await;
        report("the upgrade can't be confirmed", confirmed).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_refuses_data_that_it_would_convert_or_not_read() {
        let (format, level) = (MetadataCopy::NEWEST_FORMAT, FormatLevel::CURRENT.0);
        for (format, level, fits) in [
            (format, level, true),
            (format, 1, true),
            (format - 1, 1, false),
            (format + 1, 1, false),
            (format, level + 1, false),
        ] {
            assert_eq!(check_data(&format!("{format},{level},newer")).is_ok(), fits, "{format}, {level}");
        }
    }
}
