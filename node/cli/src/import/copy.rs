//! Copies repositories. A manifest's children and referrers are copied before its tags are set, so a tag always points
//! to complete content, and rerunning an interrupted import resumes it.
//!
//! All work runs concurrently on one thread. [`Copier`] owns the result; a [`RepositoryCopy`] holds the state of one repository
//! while it is copied.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::{RemoteName, SourceTime};
use model::publishing::Audience;
use protocol::io::Clock;
use protocol::media_type::{DOCKER_LIST, OCI_INDEX};
use protocol::{Descriptor, Digest, Manifest, ProjectName, RepositoryName, Tag, Timestamp};
use tokio::sync::{Mutex, Semaphore};

use super::job::JobReporter;
use super::names::{PushTimes, Roots};
use super::source::{Blob, Source};
use super::tally::{Count, Tally, Trouble};
use super::target::{Begun, TagState, Target, Upload};
use crate::failure::Failure;
use crate::format;
use crate::format::bytes as size;
use crate::terminal::Terminal;

/// The bytes of a blob sent per request. Twice as many are buffered for each blob in flight.
const CHUNK: usize = 4 * 1024 * 1024;
/// The maximum depth to which nested indexes and signatures of signatures are followed.
const DEEPEST: usize = 16;
/// The number of lock stripes, which keep a blob from being sent twice at once.
const TURNS: usize = 64;
/// The interval between progress reports for a long transfer.
const SAID_EVERY: Duration = Duration::from_secs(10);

/// An import of content.
pub(super) struct Copier<'a> {
    source: Source<'a>,
    target: Target<'a>,
    clock: &'a dyn Clock,
    began: Timestamp,
    /// The maximum number of images, and of blobs, in flight.
    parallel: usize,
    dry_run: bool,
    transfers: Semaphore,
    turns: [Mutex<()>; TURNS],
    terminal: RefCell<&'a mut Terminal>,
    job: &'a JobReporter<'a>,
    said: Cell<Duration>,
    /// The blobs that a dry run would send. A second repository with the same blob would mount it from the first.
    counted: RefCell<BTreeSet<Digest>>,
    pub(super) tally: RefCell<Tally>,
}

/// The copy state of one repository.
pub(super) struct RepositoryCopy<'a> {
    pub(super) from: &'a RemoteName,
    pub(super) to: &'a RepositoryName,
    /// Manifests that are complete at the target.
    manifests: RefCell<BTreeSet<Digest>>,
    /// Manifests that the target lacked. Of two images that share one, the second may find it there and finish first.
    lacked: RefCell<BTreeSet<Digest>>,
    /// Manifests whose referrers were listed, so that the source cannot cause a cycle.
    referred: RefCell<BTreeSet<Digest>>,
    /// Blobs that exist at the target.
    blobs: RefCell<BTreeSet<Digest>>,
    pushed: PushTimes,
}

impl<'a> RepositoryCopy<'a> {
    pub(super) fn new(from: &'a RemoteName, to: &'a RepositoryName) -> Self {
        let pushed = PushTimes::new();
        Self {
            from,
            to,
            manifests: RefCell::default(),
            lacked: RefCell::default(),
            referred: RefCell::default(),
            blobs: RefCell::default(),
            pushed,
        }
    }

    /// Makes the images arrive in the order of these push times, which also set their age.
    pub(super) fn in_order_of(self, pushed: PushTimes) -> Self {
        Self { pushed, ..self }
    }

    /// Whether a manifest is complete at the target.
    pub(super) fn has(&self, digest: &Digest) -> bool {
        self.manifests.borrow().contains(digest)
    }
}

/// The copy of a manifest. Yields whether the source has it; if so, it is now complete at the target.
type Copying<'a> = Pin<Box<dyn Future<Output = Result<bool, Trouble>> + 'a>>;

impl<'a> Copier<'a> {
    pub(super) fn new(
        source: Source<'a>,
        target: Target<'a>,
        terminal: &'a mut Terminal,
        job: &'a JobReporter<'a>,
        (parallel, dry_run): (usize, bool),
    ) -> Self {
        Self {
            source,
            clock: target.clock,
            began: target.clock.now(),
            target,
            parallel,
            dry_run,
            transfers: Semaphore::new(parallel),
            turns: std::array::from_fn(|_| Mutex::default()),
            terminal: RefCell::new(terminal),
            job,
            said: Cell::default(),
            counted: RefCell::default(),
            tally: RefCell::new(Tally { dry_run, ..Tally::default() }),
        }
    }

    /// Runs a part of the import and reports on it to the node.
    ///
    /// # Errors
    /// The failure of `work`, or that the job was stopped.
    pub(super) fn run(&self, work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
        self.job.during(work, || self.tally.borrow().images)
    }

    /// Writes a line to the terminal and to the job's log.
    pub(super) fn print_line(&self, line: &str) {
        self.terminal.borrow_mut().progress(line);
        self.job.log(line);
    }

    /// Checks that the node accepts this process's credentials.
    pub(super) async fn greet(&self) -> Result<(), Failure> {
        self.target.greet().await
    }

    /// The audience of a project at the node.
    pub(super) async fn audience_of(&self, project: &ProjectName) -> Result<Audience, Trouble> {
        self.target.audience_of(project).await
    }

    /// Records an item that could not be copied.
    ///
    /// # Errors
    /// [`Failure`] if the import cannot continue.
    pub(super) fn missed(&self, what: String, trouble: Trouble) -> Result<(), Failure> {
        if let Trouble::One(cause) | Trouble::Damaged(cause) = &trouble {
            self.print_line(&format!("{what}: {cause}"));
        }
        self.tally.borrow_mut().missed(what, trouble)
    }

    /// Resolves these tags and adds them to `roots`.
    ///
    /// # Errors
    /// [`Failure`] if the import cannot continue.
    pub(super) async fn resolve(
        &self,
        copy: &RepositoryCopy<'_>,
        tags: Vec<Tag>,
        roots: &mut Roots,
    ) -> Result<(), Failure> {
        let roots = RefCell::new(roots);
        each(tags, self.parallel, |tag| {
            let roots = &roots;
            async move {
                let trouble = match self.source.resolve(copy.from, &tag).await {
                    Ok(Some(digest)) => {
                        roots.borrow_mut().entry(digest).or_default().push(tag);
                        return Ok(());
                    }
                    Ok(None) => Trouble::One("the source lists this tag and does not have it".into()),
                    Err(trouble) => trouble,
                };
                self.missed(format!("{}:{tag}", copy.to), trouble)
            }
        })
        .await
    }

    /// Copies images with all their content. A failed image is recorded and does not stop the others.
    ///
    /// # Errors
    /// [`Failure`] if the import cannot continue.
    pub(super) async fn images(&self, copy: &RepositoryCopy<'_>, roots: Roots) -> Result<(), Failure> {
        if let Err(trouble) = self.target.enter(copy.to).await {
            return self.missed(copy.to.to_string(), trouble);
        }
        let mut roots: Vec<(Digest, Vec<Tag>)> = roots.into_iter().collect();
        // An image without a time was pushed after the list was read.
        roots.sort_by_key(|(digest, _)| (!copy.pushed.contains_key(digest), copy.pushed.get(digest).copied()));
        // Each lock is held from the start of its image until that image and all earlier ones have ended. Blobs do not
        // wait for them.
        let places: Vec<Mutex<()>> = roots.iter().map(|_| Mutex::default()).collect();
        let places = places.as_slice();
        each(roots.into_iter().enumerate(), self.parallel, move |(at, (digest, tags))| {
            let place = places[at].try_lock().ok();
            let before = places[..at].last().filter(|_| !copy.pushed.is_empty());
            async move {
                let what = match tags.first() {
                    Some(tag) => format!("{}:{tag}", copy.to),
                    None => format!("{}@{digest}", copy.to),
                };
                let copied = self.image(copy, digest, &tags, before).await;
                wait_for(before).await;
                drop(place);
                match copied {
                    Ok(()) => {
                        self.tally.borrow_mut().images += 1;
                        self.print_line(&what);
                        Ok(())
                    }
                    Err(trouble) => self.missed(what, trouble),
                }
            }
        })
        .await
    }

    async fn image(
        &self,
        copy: &RepositoryCopy<'_>,
        digest: Digest,
        tags: &[Tag],
        before: Option<&Mutex<()>>,
    ) -> Result<(), Trouble> {
        let mut missing = Vec::new();
        for tag in tags {
            match self.target.tag_state(copy.to, tag, &digest).await? {
                TagState::Set => self.tally.borrow_mut().tags.here += 1,
                TagState::Free => missing.push(tag.clone()),
                TagState::Pushed => {
                    let cause = "the tag was pushed here with another image, and stays (--override moves it)";
                    self.missed(format!("{}:{tag}", copy.to), Trouble::One(cause.into())).map_err(Trouble::All)?;
                }
            }
        }
        let pushed = copy.pushed.get(&digest).and_then(|time| time.timestamp());
        let time = pushed.map_or(SourceTime::Copied(self.began), SourceTime::Pushed);
        if !self.manifest(copy, (digest, Some(time)), &missing, 0, before).await? {
            return Err(Trouble::One(format!("the source does not have the manifest {digest}")));
        }
        self.tally.borrow_mut().tags.sent += missing.len() as u64;
        Ok(())
    }

    /// Copies a manifest after its children, along with its referrers. Sets the tags last, once `before` is unlocked.
    fn manifest<'s>(
        &'s self,
        copy: &'s RepositoryCopy<'s>,
        (digest, time): (Digest, Option<SourceTime>),
        tags: &'s [Tag],
        depth: usize,
        before: Option<&'s Mutex<()>>,
    ) -> Copying<'s> {
        Box::pin(async move {
            if tags.is_empty() && copy.has(&digest) {
                return Ok(true);
            }
            if depth > DEEPEST {
                return Err(Trouble::One(format!("it is nested deeper than {DEEPEST} manifests")));
            }
            let here = self.target.media_type(copy.to, &digest).await?;
            if here.is_none() {
                copy.lacked.borrow_mut().insert(digest);
            }
            // The node never confirms an image without its blobs, but an index may lack children.
            let whole = here.as_ref().is_some_and(|kind| ![OCI_INDEX, DOCKER_LIST].contains(&kind.as_str()));
            let (mut found, mut absent, mut has_grown) = (None, 0, false);
            if !whole || !tags.is_empty() {
                found = self.source.manifest(copy.from, &digest).await?;
                let Some((bytes, kind)) = &found else { return Ok(false) };
                let parsed = Manifest::parse(bytes, Some(kind)).map_err(|error| Trouble::One(error.to_string()))?;
                if !whole {
                    absent = self.parts(copy, &parsed, time, depth).await?;
                    // A partial index holds on to a new platform only once it is published again.
                    has_grown = parsed
                        .children()
                        .iter()
                        .any(|it| copy.has(&it.digest) && copy.lacked.borrow().contains(&it.digest));
                }
            }
            // A gap in a registry is more likely a loss than a choice.
            let is_partial = absent > 0 && matches!(self.source, Source::Layout(_));
            if is_partial {
                self.print_line(&format!("{}@{digest}: the file lacks {absent} of its manifests", copy.to));
            }
            self.referrers(copy, &digest, depth).await?;
            if let Some((bytes, kind)) = &found
                && (here.is_none() || has_grown || !tags.is_empty())
                && !self.dry_run
            {
                wait_for(before).await;
                let published = self.target.publish(copy.to, &digest, (bytes, kind), tags, time, is_partial).await;
                published.map_err(|trouble| incomplete(trouble, absent, copy.to))?;
            }
            if copy.manifests.borrow_mut().insert(digest) {
                let manifests = &mut self.tally.borrow_mut().manifests;
                *(if copy.lacked.borrow().contains(&digest) { &mut manifests.sent } else { &mut manifests.here }) += 1;
            }
            Ok(true)
        })
    }

    /// Copies a manifest's children. Returns how many children of an index the source lacks.
    async fn parts(
        &self,
        copy: &RepositoryCopy<'_>,
        manifest: &Manifest,
        time: Option<SourceTime>,
        depth: usize,
    ) -> Result<usize, Trouble> {
        let mut absent = 0;
        for child in manifest.children() {
            let is_hollow = matches!(self.source, Source::Layout(layout) if layout.is_hollow(&child.digest));
            if is_hollow || !self.manifest(copy, (child.digest, time), &[], depth + 1, None).await? {
                absent += 1;
            }
        }
        let blobs: Vec<Descriptor> = manifest.blobs().cloned().collect();
        each(blobs, self.parallel, |blob| self.blob(copy, blob)).await?;
        Ok(absent)
    }

    /// Copies signatures, SBOMs and other referrers of a manifest. A failed referrer does not block the image.
    async fn referrers(&self, copy: &RepositoryCopy<'_>, digest: &Digest, depth: usize) -> Result<(), Trouble> {
        if !copy.referred.borrow_mut().insert(*digest) {
            return Ok(());
        }
        let about = |one: &Digest| format!("{}@{one}, which refers to {digest}", copy.to);
        let listed = match self.source.referrers(copy.from, digest).await {
            Ok(listed) => listed,
            Err(trouble) => {
                let what = format!("what refers to {}@{digest}", copy.to);
                return self.missed(what, trouble).map_err(Trouble::All);
            }
        };
        for one in listed {
            if copy.referred.borrow().contains(&one) {
                continue;
            }
            let trouble = match self.manifest(copy, (one, None), &[], depth + 1, None).await {
                Ok(true) => continue,
                Ok(false) => Trouble::One("the source lists it and does not have it".into()),
                Err(trouble) => trouble,
            };
            self.missed(about(&one), trouble).map_err(Trouble::All)?;
        }
        Ok(())
    }

    async fn blob(&self, copy: &RepositoryCopy<'_>, blob: Descriptor) -> Result<(), Trouble> {
        let digest = &blob.digest;
        let turn = digest.hash().first().map_or(0, |byte| usize::from(*byte) % TURNS);
        let _turn = self.turns[turn].lock().await;
        if copy.blobs.borrow().contains(digest) {
            return Ok(());
        }
        // The semaphore is never closed.
        let _transfer = self.transfers.acquire().await;
        let count: fn(&mut Count) -> &mut u64 = if self.target.has(copy.to, digest).await? {
            |count| &mut count.here
        } else if self.dry_run {
            if self.counted.borrow_mut().insert(*digest) {
                self.tally.borrow_mut().bytes += blob.size;
                |count| &mut count.sent
            } else {
                |count| &mut count.linked
            }
        } else {
            match self.target.begin(copy.to, digest).await? {
                Begun::Linked => |count| &mut count.linked,
                Begun::Upload(upload) => {
                    if !self.transfer(copy, &blob, upload).await? {
                        return Ok(());
                    }
                    |count| &mut count.sent
                }
            }
        };
        *count(&mut self.tally.borrow_mut().blobs) += 1;
        copy.blobs.borrow_mut().insert(*digest);
        Ok(())
    }

    /// Sends a blob. Returns `false` if the source lacks it and is not required to have it.
    async fn transfer(
        &self,
        copy: &RepositoryCopy<'_>,
        blob: &Descriptor,
        mut upload: Upload,
    ) -> Result<bool, Trouble> {
        let sent = match self.source.blob(copy.from, &blob.digest, blob.size).await {
            Ok(Some(coming)) => self.send(copy, blob, coming, &mut upload).await.map(|()| true),
            // Windows base layers are downloaded from Microsoft.
            Ok(None) if blob.media_type.is_non_distributable() => Ok(false),
            Ok(None) => Err(Trouble::One(format!("the source does not have the blob {}", blob.digest))),
            Err(trouble) => Err(trouble),
        };
        if !matches!(sent, Ok(true)) {
            self.target.cancel(&upload).await;
        }
        sent
    }

    async fn send(
        &self,
        copy: &RepositoryCopy<'_>,
        blob: &Descriptor,
        mut coming: Blob<'_>,
        upload: &mut Upload,
    ) -> Result<(), Trouble> {
        if coming.size() != blob.size {
            let (digest, said, has) = (blob.digest, blob.size, coming.size());
            return Err(Trouble::Damaged(format!("the blob {digest} has {has} bytes, and the manifest says {said}")));
        }
        let mut chunk = fill(&mut coming).await?;
        while chunk.len() >= CHUNK {
            // Read the next chunk while this one is sent.
            let (sent, next) = tokio::join!(self.target.append(upload, &chunk), fill(&mut coming));
            sent?;
            self.count(&chunk);
            chunk = next?;
        }
        self.target.finish(copy.to, upload, &chunk, &blob.digest).await?;
        self.count(&chunk);
        Ok(())
    }

    fn count(&self, sent: &Bytes) {
        let mut tally = self.tally.borrow_mut();
        tally.bytes += sent.len() as u64;
        let now = self.clock.monotonic();
        if now.saturating_sub(self.said.get()) >= SAID_EVERY {
            self.said.set(now);
            self.print_line(&format!("{}, {} sent", format::count(tally.images, "image", "images"), size(tally.bytes)));
        }
    }
}

/// Waits until the image that holds this lock has ended.
async fn wait_for(place: Option<&Mutex<()>>) {
    if let Some(place) = place {
        drop(place.lock().await);
    }
}

/// Adds advice to the rejection of an index that is incomplete at the source.
fn incomplete(trouble: Trouble, absent: usize, to: &RepositoryName) -> Trouble {
    let Trouble::One(cause) = &trouble else { return trouble };
    if absent == 0 {
        return trouble;
    }
    let project = to.project_str();
    Trouble::One(format!(
        "the source does not have {absent} of its manifests, and {project} keeps no index without them: {cause} \
         (portolan project edit {project} --set sparse=true)"
    ))
}

/// The next bytes of a blob: [`CHUNK`] or a little more, less at its end.
async fn fill(coming: &mut Blob<'_>) -> Result<Bytes, Trouble> {
    let mut chunk = BytesMut::new();
    while chunk.len() < CHUNK {
        match coming.next().await? {
            Some(bytes) => chunk.extend_from_slice(&bytes),
            None => break,
        }
    }
    Ok(chunk.freeze())
}

/// Runs `work` on all items, at most `most` at once. After an error it starts no more, lets the running ones finish,
/// and returns the first error.
async fn each<T, E, F: Future<Output = Result<(), E>>>(
    items: impl IntoIterator<Item = T>,
    most: usize,
    work: impl Fn(T) -> F,
) -> Result<(), E> {
    let mut items = items.into_iter();
    let (mut running, mut outcome) = (Vec::new(), Ok(()));
    poll_fn(|context| {
        loop {
            running.retain_mut(|one: &mut Pin<Box<F>>| match one.as_mut().poll(context) {
                Poll::Pending => true,
                Poll::Ready(ended) => {
                    if outcome.is_ok() {
                        outcome = ended;
                    }
                    false
                }
            });
            let free = if outcome.is_ok() { most.saturating_sub(running.len()) } else { 0 };
            let before = running.len();
            running.extend(items.by_ref().take(free).map(|item| Box::pin(work(item))));
            if running.is_empty() {
                return Poll::Ready(());
            }
            if running.len() == before {
                return Poll::Pending;
            }
        }
    })
    .await;
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn so_many_at_once_and_no_more_after_an_error() {
        let (now, peak, begun) = (Cell::new(0), Cell::new(0), Cell::new(0));
        let work = |fails: i32| {
            let (now, peak, begun) = (&now, &peak, &begun);
            move |item: i32| async move {
                now.set(now.get() + 1);
                peak.set(peak.get().max(now.get()));
                begun.set(begun.get() + 1);
                tokio::task::yield_now().await;
                now.set(now.get() - 1);
                if item == fails { Err(item) } else { Ok(()) }
            }
        };
        assert_eq!(each(0..20, 3, work(-1)).await, Ok(()));
        assert_eq!((now.get(), peak.get(), begun.get()), (0, 3, 20));
        begun.set(0);
        assert_eq!(each(0..20, 3, work(1)).await, Err(1));
        assert!(now.get() == 0 && begun.get() < 6, "{}", begun.get());
        assert_eq!(each(std::iter::empty(), 3, work(1)).await, Ok(()));
    }
}
