//! Queries on a read snapshot of the index.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::io::{Access, File, FileSystem};
use redb::ReadOnlyTable;

use super::super::AuditError;
use super::super::entry::{AuditEntry, Line, read};
use super::super::event_types::{AuditResource, EventType};
use super::super::log::Segment;
use super::insert::REFUSED;
use super::{ALL, AuditFilter, AuditOrder, AuditPage, AuditWalk, BLOCK, DONE, Place, TextMatch, failed};
use crate::meta::Operation;

/// Maximum rows examined per query.
const SCAN: usize = 50_000;

/// A list up to this length is scanned without searching for a shorter one.
const SHORT: u64 = 5000;

/// Maximum entries read from the files per query that filters by resource name.
const SCAN_READ: usize = 10_000;

/// Maximum user names that a substring may match.
const USERS: usize = 1000;

/// A read snapshot of the index.
#[derive(Debug)]
pub struct Reader {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: PathBuf,
    pub(super) places: ReadOnlyTable<u64, &'static [u8]>,
    pub(super) lists: ReadOnlyTable<&'static str, u32>,
    pub(super) members: ReadOnlyTable<(u32, u64), ()>,
    pub(super) blocks: ReadOnlyTable<(u32, u64), (u32, u64, u64)>,
}

/// The lists that match a condition. `None` means no condition.
type Lists = Option<BTreeSet<u32>>;

impl Reader {
    /// Returns a page of the entries that match `filter`.
    pub fn page(
        &self,
        filter: &AuditFilter,
        order: AuditOrder,
        offset: u64,
        limit: usize,
    ) -> Result<AuditPage, AuditError> {
        let conditions = self.conditions(filter)?;
        let base = self.shortest(&conditions)?;
        let others = conditions.iter().flatten().count() > usize::from(base.lists != [ALL]);
        let timed = filter.since.is_some() || filter.until.is_some();
        let rows = others || timed || filter.resource.is_some();
        let mut found = AuditPage { complete: true, ..AuditPage::default() };
        if !rows {
            found.total = base.blocks.values().sum();
        }
        let mut blocks: Vec<(u64, u64)> = base.blocks.iter().map(|(block, count)| (*block, *count)).collect();
        if order == AuditOrder::NewestFirst {
            blocks.reverse();
        }
        let mut looking = Looking { seen: 0, looked: 0, files: BTreeMap::new() };
        let most = if filter.resource.is_some() { SCAN_READ } else { SCAN };
        let mut blocks = blocks.into_iter();
        while let Some((block, count)) = blocks.next() {
            if !rows && looking.seen + count <= offset {
                looking.seen += count;
                continue;
            }
            if !rows && found.entries.len() >= limit {
                break;
            }
            if timed && self.out_of_time(block, filter)? {
                continue;
            }
            if rows && looking.looked >= most {
                found.complete = false;
                break;
            }
            // Sparse blocks are read together: a seek for each would cost more than reading their members.
            let (mut ends, mut together) = ((block, block), count);
            while rows
                && !timed
                && base.lists != [DONE]
                && together < BLOCK
                && let Some((next, more)) = blocks.next()
            {
                ends = (ends.0.min(next), ends.1.max(next));
                together += more;
            }
            let mut members = self.members(&base.lists, ends)?;
            if order == AuditOrder::NewestFirst {
                members.reverse();
            }
            for seq in members {
                self.look(seq, filter, rows.then_some(&conditions), (offset, limit), &mut looking, &mut found)?;
            }
        }
        if rows {
            found.total = looking.seen;
        }
        Ok(found)
    }

    /// Counts an entry if it matches, and collects it if it falls on the page.
    fn look(
        &self,
        seq: u64,
        filter: &AuditFilter,
        conditions: Option<&[Lists; 4]>,
        (offset, limit): (u64, usize),
        looking: &mut Looking,
        found: &mut AuditPage,
    ) -> Result<(), AuditError> {
        looking.looked += 1;
        let wanted = looking.seen >= offset && found.entries.len() < limit;
        if conditions.is_none() && !wanted {
            looking.seen += 1;
            return Ok(());
        }
        let Some(place) = self.place(seq)? else { return Ok(()) };
        if let Some([types, users, projects, _]) = conditions {
            let within = |lists: &Lists, list| lists.as_ref().is_none_or(|lists| lists.contains(&list));
            let in_time = filter.since.is_none_or(|since| place.at >= since)
                && filter.until.is_none_or(|until| place.at <= until);
            let right = within(types, place.of_type) && within(users, place.user) && within(projects, place.project);
            if !right || !in_time || filter.succeeded.is_some_and(|succeeded| succeeded == place.refused) {
                return Ok(());
            }
        }
        if filter.resource.is_none() && !wanted {
            looking.seen += 1;
            return Ok(());
        }
        let Some(entry) = self.entry(seq, &place, looking)? else { return Ok(()) };
        if !filter.fits_resource(&entry.told) {
            return Ok(());
        }
        looking.seen += 1;
        if wanted {
            found.entries.push(entry);
        }
        Ok(())
    }

    /// Returns the matching entries beyond a position. Unlike a page, a walk can go on where its scan has stopped.
    pub fn walk(
        &self,
        filter: &AuditFilter,
        order: AuditOrder,
        from: u64,
        limit: usize,
    ) -> Result<AuditWalk, AuditError> {
        let (conditions, is_backwards) = (self.conditions(filter)?, order == AuditOrder::NewestFirst);
        let base = self.shortest(&conditions)?;
        let blocks: Vec<_> = if is_backwards {
            base.blocks.range(..=from / BLOCK).rev().collect()
        } else {
            base.blocks.range(from / BLOCK..).collect()
        };
        let (mut looking, mut found) = (Looking { seen: 0, looked: 0, files: BTreeMap::new() }, AuditPage::default());
        for (block, _) in blocks {
            if self.out_of_time(*block, filter)? {
                continue;
            }
            let mut members = self.members(&base.lists, (*block, *block))?;
            if is_backwards {
                members.reverse();
            }
            for seq in members.into_iter().filter(|seq| if is_backwards { *seq < from } else { *seq > from }) {
                self.look(seq, filter, Some(&conditions), (0, limit), &mut looking, &mut found)?;
                if found.entries.len() >= limit || looking.looked >= SCAN_READ {
                    let at = self.place(seq)?.map(|place| place.at).unwrap_or_default();
                    return Ok(AuditWalk { entries: found.entries, stopped: Some((seq, at)) });
                }
            }
        }
        Ok(AuditWalk { entries: found.entries, stopped: None })
    }

    /// One entry by its position.
    pub fn get(&self, seq: u64) -> Result<Option<AuditEntry>, AuditError> {
        let mut looking = Looking { seen: 0, looked: 0, files: BTreeMap::new() };
        match self.place(seq)? {
            Some(place) => self.entry(seq, &place, &mut looking),
            None => Ok(None),
        }
    }

    /// The entries that follow a position, in order.
    ///
    /// # Errors
    /// [`AuditError`], also if a purge has just moved an entry: a reader must not take that for a gap.
    pub fn after(&self, seq: u64, limit: usize) -> Result<Vec<AuditEntry>, AuditError> {
        let (mut looking, mut entries) = (Looking { seen: 0, looked: 0, files: BTreeMap::new() }, Vec::new());
        for row in self.places.range(seq.saturating_add(1)..).map_err(failed)?.take(limit) {
            let (seq, place) = row.map_err(failed)?;
            let place = postcard::from_bytes(place.value()).map_err(failed)?;
            match self.entry(seq.value(), &place, &mut looking)? {
                Some(entry) => entries.push(entry),
                None if entries.is_empty() => return Err(failed("an entry is not where it was; try again")),
                None => break,
            }
        }
        Ok(entries)
    }

    fn conditions(&self, filter: &AuditFilter) -> Result<[Lists; 4], AuditError> {
        let named = |name: &str| self.named(name);
        let types = if filter.operations.is_none() && filter.kinds.is_none() {
            None
        } else {
            let mut found = BTreeSet::new();
            let wanted = |one: &Operation| filter.operations.as_ref().is_none_or(|these| these.contains(one));
            let of_kind = |one: &AuditResource| filter.kinds.as_ref().is_none_or(|these| these.contains(one));
            for operation in Operation::ALL.into_iter().filter(wanted) {
                for kind in AuditResource::all().filter(of_kind) {
                    found.extend(named(&format!("t:{}", EventType { operation, kind }.name()))?);
                }
            }
            Some(found)
        };
        let users = match &filter.username {
            None => None,
            Some(TextMatch::Exactly(name)) => Some(named(&format!("u:{name}"))?.into_iter().collect()),
            Some(TextMatch::OneOf(names)) => {
                let mut found = BTreeSet::new();
                for name in names {
                    found.extend(named(&format!("u:{name}"))?);
                }
                Some(found)
            }
            Some(part @ TextMatch::Contains(_)) => {
                let mut found = BTreeSet::new();
                for row in self.lists.range("u:".."u;").map_err(failed)? {
                    let (name, list) = row.map_err(failed)?;
                    if name.value().get(2..).is_some_and(|name| part.fits(name)) {
                        found.insert(list.value());
                    }
                    if found.len() == USERS {
                        break;
                    }
                }
                Some(found)
            }
        };
        let projects = match &filter.projects {
            None => None,
            Some(scopes) => {
                let mut found = BTreeSet::new();
                for scope in scopes {
                    found.extend(named(&format!("p:{scope}"))?);
                }
                Some(found)
            }
        };
        let outcomes = match filter.succeeded {
            Some(false) => Some(named(REFUSED)?.into_iter().collect()),
            Some(true) => Some(BTreeSet::from([DONE])),
            None => None,
        };
        Ok([types, users, projects, outcomes])
    }

    /// Returns the id of a list, or `None` if it has no members yet.
    fn named(&self, name: &str) -> Result<Option<u32>, AuditError> {
        Ok(self.lists.get(name).map_err(failed)?.map(|list| list.value()))
    }

    /// Returns the condition with the fewest entries, and its count per block.
    fn shortest(&self, conditions: &[Lists; 4]) -> Result<Base, AuditError> {
        let mut best: Option<(u64, Base)> = None;
        for lists in conditions.iter().flatten() {
            // Nearly all entries are successful, so skip counting them if another list is short.
            if lists.contains(&DONE) && best.as_ref().is_some_and(|(fewest, _)| *fewest <= SHORT) {
                continue;
            }
            let base = self.base(lists.iter().copied().collect())?;
            let total: u64 = base.blocks.values().sum();
            if best.as_ref().is_none_or(|(fewest, _)| total < *fewest) {
                best = Some((total, base));
            }
        }
        match best {
            Some((_, base)) => Ok(base),
            None => self.base(vec![ALL]),
        }
    }

    fn base(&self, lists: Vec<u32>) -> Result<Base, AuditError> {
        if lists == [DONE] {
            let mut blocks = self.counts(&[ALL])?;
            for (block, refused) in self.counts(self.named(REFUSED)?.as_slice())? {
                if let Some(count) = blocks.get_mut(&block) {
                    *count = count.saturating_sub(refused);
                }
            }
            blocks.retain(|_, count| *count > 0);
            return Ok(Base { lists, blocks });
        }
        let blocks = self.counts(&lists)?;
        Ok(Base { lists, blocks })
    }

    /// Counts the members of these lists per block.
    fn counts(&self, lists: &[u32]) -> Result<BTreeMap<u64, u64>, AuditError> {
        let mut blocks = BTreeMap::new();
        for list in lists {
            for row in self.blocks.range((*list, 0)..=(*list, u64::MAX)).map_err(failed)? {
                let (key, count) = row.map_err(failed)?;
                *blocks.entry(key.value().1).or_insert(0) += u64::from(count.value().0);
            }
        }
        Ok(blocks)
    }

    fn out_of_time(&self, block: u64, filter: &AuditFilter) -> Result<bool, AuditError> {
        let times = self.blocks.get((ALL, block)).map_err(failed)?.map_or((0, 0, u64::MAX), |times| times.value());
        let early = filter.since.is_some_and(|since| times.2 < since.0);
        Ok(early || filter.until.is_some_and(|until| times.1 > until.0))
    }

    /// Returns the positions in a range of blocks that are in any of the lists, in order.
    fn members(&self, lists: &[u32], (first, last): (u64, u64)) -> Result<Vec<u64>, AuditError> {
        if lists == [DONE] {
            let refused = self.members(self.named(REFUSED)?.as_slice(), (first, last))?;
            let mut members = self.members(&[ALL], (first, last))?;
            members.retain(|seq| refused.binary_search(seq).is_err());
            return Ok(members);
        }
        let (from, to) = (first * BLOCK, last * BLOCK + BLOCK - 1);
        let mut members = Vec::new();
        if lists == [ALL] {
            for row in self.places.range(from..=to).map_err(failed)? {
                members.push(row.map_err(failed)?.0.value());
            }
            return Ok(members);
        }
        for list in lists {
            for row in self.members.range((*list, from)..=(*list, to)).map_err(failed)? {
                members.push(row.map_err(failed)?.0.value().1);
            }
        }
        members.sort_unstable();
        Ok(members)
    }

    fn place(&self, seq: u64) -> Result<Option<Place>, AuditError> {
        let bytes = self.places.get(seq).map_err(failed)?;
        bytes.map(|bytes| postcard::from_bytes(bytes.value()).map_err(failed)).transpose()
    }

    /// Reads an entry. Returns `None` if a purge has removed it.
    fn entry(&self, seq: u64, place: &Place, looking: &mut Looking) -> Result<Option<AuditEntry>, AuditError> {
        let file = match looking.files.get(&place.first) {
            Some(file) => Arc::clone(file),
            None => {
                let Some(file) = open(&*self.fs, &self.dir, place.first)? else { return Ok(None) };
                looking.files.insert(place.first, Arc::clone(&file));
                file
            }
        };
        let mut line = vec![0; place.len as usize];
        let length = file.read_full_at(&mut line, place.offset)?;
        line.truncate(length);
        match read(&line) {
            Ok(Line::Entry(entry)) if entry.seq == seq => Ok(Some(*entry)),
            Ok(Line::Entry(_) | Line::Stone(_)) | Err(_) => Ok(None),
        }
    }
}

fn open(fs: &dyn FileSystem, dir: &Path, first: u64) -> Result<Option<Arc<dyn File>>, AuditError> {
    match fs.open(&dir.join(Segment::name(first)), Access::Read) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The lists that a query scans.
struct Base {
    lists: Vec<u32>,
    /// Their entry count per block.
    blocks: BTreeMap<u64, u64>,
}

/// The progress of a scan.
struct Looking {
    /// Matching entries.
    seen: u64,
    /// Rows examined.
    looked: usize,
    files: BTreeMap<u64, Arc<dyn File>>,
}
