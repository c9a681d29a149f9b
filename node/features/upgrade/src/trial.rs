//! The checks of a new version: before the restart, and on trial.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use api_types::release::UpgradeState;
use base::os::outbound::{Destination, HttpClient, OutboundHttp as _, OutboundLimits, TrustedRoots};
use base::workers::report;
use protocol::record::FormatLevel;
use storage::meta::redb::MetadataCopy;

use crate::launcher::last_lines;
use crate::state::{Program, Trial};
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
    /// Has a program check this node's command line, configuration and data.
    pub(crate) async fn check(&self, program: &Program) -> Result<(), Obstacle> {
        let (meta, version, program) = (self.store.meta(), program.version.clone(), program.clone());
        let data = format!("--check={},{}", MetadataCopy::NEWEST_FORMAT, meta.trust().levels(meta.author()).required());
        let run = async {
            let path = self.with_programs(move |programs| programs.executable(&program)).await?;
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
        let (image, time, began) = (trial.program.image, self.config.upgrade.trial.0, self.clock.monotonic());
        let reason = format!("{} is on trial", trial.program.version);
        self.report(Some(image), Err(Obstacle::new(UpgradeState::Trial, reason)));
        let (mut end, mut next_check, mut obstacle) = (began + time, began, None);
        loop {
            self.clock.sleep(POLL).await;
            if self.wanted().is_some_and(|(_, wanted)| wanted != image) {
                report("the trial can't be ended", self.restart_after(|state| state.trial = None).await);
            } else if self.clock.monotonic() >= next_check.min(end) {
                let (health, now) = (self.check_health(trial).await, self.clock.monotonic());
                next_check = now + time / 30;
                if let Err(cause) = health {
                    (end, obstacle) = (end.max(now + time / 2), Some(cause));
                } else if now >= end && trial.needs_peer && self.site.shown().await.agreed.is_none() {
                    obstacle = Some("it has not reached another site".into());
                } else if now >= end {
                    let (installed, now) = (self.installed.clone(), self.clock.now());
                    if report(
                        "the upgrade can't be confirmed",
                        self.change(move |state| state.confirm(&installed, now)).await,
                    )
                    .is_some()
                    {
                        self.store.meta().limit_level(FormatLevel::CURRENT);
                        return tracing::info!(version = trial.program.version, "the upgrade is confirmed");
                    }
                }
                let obstacle = obstacle.clone();
                drop(self.change(move |state| _ = state.trial_of(image).map(|it| it.obstacle = obstacle)).await);
            }
        }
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
