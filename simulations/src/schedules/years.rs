//! Three years of one site in virtual time. Each image is pushed under its own tag and `latest`, and deleted after 30 days.

use std::time::Duration;

use protocol::cut::{Cut, MIN_NAMES, is_cut};
use protocol::ledger::Say;
use protocol::record::value::TagMode;
use protocol::record::{RecordKey, RecordKind};
use protocol::{Digest, Timestamp};

use super::site::{Site, manifest};
use super::{DAY, START, Step};

const KEPT_DAYS: u64 = 30;

/// The state of the site at the end of a year.
#[derive(Clone, Copy, Debug, Default)]
pub struct YearEnd {
    /// The images that are alive.
    pub images: usize,
    /// The records in the set, without the cuts.
    pub held: usize,
    /// The records that are set aside.
    pub aside: usize,
    /// The records that cuts have dropped so far.
    pub dropped: usize,
    /// The cuts.
    pub cuts: usize,
    /// Their bytes, with headers.
    pub cut_bytes: usize,
}

/// Runs three years at so many pushes a day.
pub fn years(pushes: u64) -> Step<Vec<YearEnd>> {
    let mut site = Site::authority(0)?;
    let (scope, repository, image) =
        (site.create_project(0, TagMode::Converge, START)?, "team/app".parse()?, manifest(Vec::new())?);
    let (ledger, digest) = (&mut site.ledger, |n: u64| Digest::sha256(&n.to_le_bytes()));
    let (mut total, mut ends) = (YearEnd::default(), Vec::new());
    for day in 1..=3 * 365 {
        for n in (day - 1) * pushes..day * pushes {
            let now = Timestamp(START + n * DAY / pushes);
            for tag in [format!("v{n}"), "latest".to_owned()] {
                ledger.push(scope, &repository, &digest(n), &image, "ci", now)?;
                ledger.tag(scope, &repository, &tag.parse()?, Some(digest(n)), "ci", now)?;
            }
            if let Some(old) = n.checked_sub(KEPT_DAYS * pushes) {
                ledger.tag(scope, &repository, &format!("v{old}").parse()?, None, "retention", now)?;
                ledger.write(
                    Say::delete(
                        scope,
                        RecordKind::MANIFEST,
                        RecordKey::manifest(&repository, &digest(old)),
                        "retention",
                    ),
                    now,
                )?;
            }
        }
        ledger.run_until(Duration::from_millis(day * DAY));
        let (horizon, now) = (ledger.horizon().map_err(|why| format!("{why:?}"))?, Timestamp(START + day * DAY));
        let cuts = ledger.plan_cuts(scope, &horizon, now);
        let (names, is_last) = (cuts.iter().map(Cut::len).sum::<usize>(), day % 365 == 0);
        if names >= MIN_NAMES || is_last {
            cuts.iter().try_for_each(|cut| ledger.write_cut(scope, cut, now).map(drop))?;
            (total.dropped, total.cuts) = (total.dropped + names, total.cuts + cuts.len());
        }
        ledger.entries();
        if is_last {
            let (set, images) = (ledger.set(), ledger.view().alive(ledger.set(), &scope, &repository).len());
            let cuts = set.iter().filter(|held| is_cut(&held.record));
            let cut_bytes =
                cuts.map(|held| held.record.as_bytes().len() + held.value.as_deref().map_or(0, <[u8]>::len)).sum();
            ends.push(YearEnd { images, held: set.len() - total.cuts, aside: set.aside().count(), cut_bytes, ..total });
        }
    }
    if ledger.is_view_sound() { Ok(ends) } else { Err("the view differs from one computed from scratch".into()) }
}
