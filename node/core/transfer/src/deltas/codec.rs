//! Runs the codec over files, and verifies all that it rebuilds.

use std::cell::Cell;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use delta::{Compression, DeltaError, Format, Limits, tokens};
use protocol::Digest;
use protocol::io::File;
use protocol::slice::{SliceStep, SliceSteps, SliceVerifier, TreeNode};
use protocol::transfer::TransferClass;
use protocol::tree::{NODE, outboard_len};
use storage::blobs::OpenBlob;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::choice::{
    CONTENT_DECODER, HEADER, TOKEN_DECODER, TOKEN_ENCODER, TOKEN_PERCENTS, longest_recipe, releases_tokens,
};
use super::recipes::{Recipe, Stage};
use crate::Transfers;

/// The most bytes to which a layer may unpack.
const MAX_UNPACKED: u64 = 32 << 30;

/// The time for making a recipe: this, and a second for so many bytes of the layer.
const ENCODE_TIME: Duration = Duration::from_secs(120);
const SLOWEST_ENCODER: u64 = 256 << 10;

/// Rebuilt pieces that wait for the disk.
const PIPE: usize = 16;

/// A verified group of a layer, and its proof.
pub(super) type RebuiltPiece = (Bytes, Vec<TreeNode>);

/// A position in a file. `check` gets the offset at which a read begins or a write ends, and may refuse it.
pub(super) struct Cursor<'a, F> {
    file: &'a dyn File,
    at: u64,
    check: F,
}

impl<'a, F: Fn(u64) -> io::Result<()>> Cursor<'a, F> {
    pub(super) const fn new(file: &'a dyn File, check: F) -> Self {
        Self { file, at: 0, check }
    }
}

impl<F: Fn(u64) -> io::Result<()>> Read for Cursor<'_, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (self.check)(self.at)?;
        self.file.read_at(buffer, self.at).inspect(|read| self.at += *read as u64)
    }
}

impl<F: Fn(u64) -> io::Result<()>> Write for Cursor<'_, F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.check)(self.at + bytes.len() as u64)?;
        self.file.write_all_at(bytes, self.at)?;
        self.at += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<F> Seek for Cursor<'_, F> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let (from, by) = match to {
            SeekFrom::Start(at) => (at, 0),
            SeekFrom::Current(by) => (self.at, by),
            SeekFrom::End(by) => (self.file.len()?, by),
        };
        self.at = from.checked_add_signed(by).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}

pub(super) fn compression_of(blob: &OpenBlob) -> io::Result<Option<Compression>> {
    let mut head = [0; 4];
    blob.file.read_full_at(&mut head, 0)?;
    Ok(Compression::of(&head))
}

/// The compression of a layer and the percentage up to which it gets a token recipe from its first base, if it can.
fn token_terms(format: Format, bases: &[OpenBlob], layer: &OpenBlob) -> io::Result<Option<(Compression, u8)>> {
    let Some(compression) = compression_of(layer)? else { return Ok(None) };
    let Some(base) = bases.first() else { return Ok(None) };
    if compression_of(base)? != Some(compression) {
        return Ok(None);
    }
    // A content recipe copies only the unchanged bytes of zstd, so it is no shorter unless it has further bases.
    let has_no_rival = compression == Compression::Zstd && bases.len() == 1;
    let [.., any] = TOKEN_PERCENTS;
    Ok(format.token_percent(compression).map(|percent| (compression, if has_no_rival { any } else { percent })))
}

fn readers<'a>(blobs: &'a [OpenBlob], check: impl Fn(u64) -> io::Result<()> + Copy + 'a) -> Vec<Box<dyn Read + 'a>> {
    blobs.iter().map(|blob| Box::new(Cursor::new(&*blob.file, check)) as Box<dyn Read>).collect()
}

/// Cuts the codec's output into groups, and passes on those that match the tree in the recipe.
struct Verifying<'a> {
    tree: &'a dyn File,
    steps: SliceSteps,
    verifier: SliceVerifier,
    /// The nodes before the current group, and its bytes so far.
    piece: Vec<u8>,
    out: &'a dyn Fn(RebuiltPiece) -> io::Result<()>,
}

impl Write for Verifying<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        let (nodes, group) = self.verifier.due().ok_or_else(|| io::Error::other("the rebuilt layer is too long"))?;
        if self.piece.is_empty() {
            self.piece.reserve_exact(nodes + group);
            while let Some(SliceStep::Node(at)) = self.steps.next() {
                let mut node = [0; NODE];
                self.tree.read_full_at(&mut node, at)?;
                self.piece.extend(node);
            }
        }
        let taken = bytes.len().min(nodes + group - self.piece.len());
        self.piece.extend_from_slice(&bytes[..taken]);
        if self.piece.len() == nodes + group {
            self.verifier.take(&self.piece).map_err(io::Error::other)?;
            let piece = (Bytes::from(std::mem::take(&mut self.piece)).slice(nodes..), self.verifier.path().to_vec());
            (self.out)(piece)?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Transfers {
    /// Makes a recipe in the background, when it is its turn.
    pub(super) fn encode(&self, layer: Digest, recipe: Arc<Recipe>) {
        let this = self.clone();
        self.0.parts.scope.spawn("recipe of a layer", async move {
            let growing = Arc::clone(&recipe);
            let made = this
                .0
                .deltas
                .encoder
                .run(&this, move |this, runtime| this.write_recipe(&layer, &growing, runtime))
                .await;
            let (bases, size, bytes) =
                (Vec::from_iter(recipe.bases.iter().map(Digest::to_string)).join(" "), recipe.size, recipe.len());
            recipe.end(match made {
                Ok(Stage::Complete) => {
                    let mut magic = [0; 4];
                    let is_read = recipe.file.read_full_at(&mut magic, outboard_len(size)).is_ok();
                    let copies_tokens = is_read && tokens::is_recipe(&magic);
                    tracing::info!(%layer, bases, size, bytes, copies_tokens, "a recipe was made");
                    Stage::Complete
                }
                Ok(stage) => stage,
                Err(error) => {
                    tracing::warn!(%layer, bases, %error, "no recipe could be made: the layer is sent whole");
                    Stage::Failed
                }
            });
        });
    }

    /// Rebuilds a layer while its recipe grows. The channel yields all its groups, or ends with an error.
    pub(super) fn decode(&self, recipe: Arc<Recipe>, class: TransferClass) -> mpsc::Receiver<io::Result<RebuiltPiece>> {
        let (this, (out, pieces)) = (self.clone(), mpsc::channel(PIPE));
        self.0.parts.scope.spawn("rebuild of a layer", async move {
            let pipe = out.clone();
            let work = move |this: &Self, runtime: &Handle| this.apply_recipe(&recipe, &pipe, runtime);
            tokio::select! {
                done = this.0.deltas.decoders[class as usize].run(&this, work) => if let Err(error) = done {
                    drop(out.send(Err(error)).await);
                },
                () = out.closed() => {}
            }
        });
        pieces
    }

    pub(super) fn open_stored(&self, digest: &Digest, runtime: &Handle) -> io::Result<OpenBlob> {
        let open = runtime.block_on(self.0.parts.store.load_and_keep(digest)).map_err(io::Error::other)?;
        open.ok_or_else(|| io::Error::other(format!("{digest} is not stored here")))
    }

    fn open_bases(&self, recipe: &Recipe, runtime: &Handle) -> io::Result<Vec<OpenBlob>> {
        recipe.bases.iter().map(|base| self.open_stored(base, runtime)).collect()
    }

    pub(super) fn limits(&self, output_bytes: u64) -> Limits {
        Limits { scratch_bytes: self.0.parts.store.uploads().spare() / 4, unpacked_bytes: MAX_UNPACKED, output_bytes }
    }

    pub(super) fn codec_speed(&self) -> f64 {
        self.0.deltas.speed.lock().at(self.0.parts.clock.monotonic())
    }

    /// Records a job of the codec that has been busy since `began`.
    fn measure_codec(&self, job: (u64, u64), began: Duration) {
        let now = self.0.parts.clock.monotonic();
        self.0.deltas.speed.lock().add(job, now.saturating_sub(began), now);
    }

    fn check_running(&self, is_wanted: bool) -> io::Result<()> {
        if self.0.parts.scope.is_stopping() {
            return Err(io::Error::other("this node is stopping"));
        }
        if is_wanted { Ok(()) } else { Err(io::ErrorKind::TimedOut.into()) }
    }

    /// The check of a [`Cursor`] that ends the work on a layer of this size in time.
    pub(super) fn deadline(&self, size: u64) -> impl Fn(u64) -> io::Result<()> + Copy {
        let clock = &self.0.parts.clock;
        let deadline = clock.monotonic() + ENCODE_TIME + Duration::from_secs(size / SLOWEST_ENCODER);
        move |_| self.check_running(clock.monotonic() < deadline)
    }

    /// Releases bytes only while they are fewer than those that they stand for, so a recipe that is given up halfway
    /// has cost the link nothing.
    fn write_recipe(&self, layer: &Digest, recipe: &Recipe, runtime: &Handle) -> io::Result<Stage> {
        let (store, size) = (&self.0.parts.store, recipe.size);
        // The recipes before it in the queue have grown since it was admitted.
        if !self.trim_recipes(0) {
            return Err(io::Error::other("there is no room for another recipe"));
        } else if !self.0.deltas.recipes.is_awaited(recipe, self.0.parts.clock.monotonic()) {
            return Ok(Stage::Failed);
        }
        let (old, new) = (self.open_bases(recipe, runtime)?, self.open_stored(layer, runtime)?);
        let tree = store.open_tree(layer).map_err(io::Error::other)?.ok_or(io::ErrorKind::NotFound)?;
        let (running, written, seen) = (self.deadline(size), Cell::new(0), Cell::new(outboard_len(size) + HEADER));
        let mut out = Cursor::new(&*recipe.file, |end| running(written.replace(end)));
        io::copy(&mut Cursor::new(&*tree.file, running).take(outboard_len(size)), &mut out)?;
        let limits = self.limits(longest_recipe(size) - outboard_len(size));
        if let Some((compression, percent)) = token_terms(recipe.format, &old, &new)?
            && let Some(base) = old.first()
        {
            let (is_too_long, began) = (Cell::new(false), self.0.parts.clock.monotonic());
            let mut layer = Cursor::new(&*new.file, |read| {
                let (length, is_released) = (written.get().saturating_sub(outboard_len(size)), recipe.len() > 0);
                if (is_released || releases_tokens(size, percent, (read, length)))
                    && written.get() <= longest_recipe(read)
                {
                    recipe.grow_to(written.get());
                } else if !is_released && length > size / 100 * u64::from(percent) {
                    is_too_long.set(true);
                    return Err(io::ErrorKind::FileTooLarge.into());
                }
                running(read)
            });
            let most = if percent == TOKEN_PERCENTS[0] { size / 100 * u64::from(percent) } else { limits.output_bytes };
            match tokens::encode(compression, &mut Cursor::new(&*base.file, running), &mut layer, &mut out, most) {
                Ok(()) if recipe.len() > 0 || written.get() - outboard_len(size) <= size / 100 * u64::from(percent) => {
                    // The reference rates are those of gzip.
                    if compression == Compression::Gzip {
                        self.measure_codec((size.midpoint(base.size), TOKEN_ENCODER), began);
                    }
                    recipe.grow_to(written.get());
                    return Ok(Stage::Complete);
                }
                Err(DeltaError::Io(error)) if !is_too_long.get() => return Err(error),
                Ok(()) | Err(_) if recipe.len() > 0 => {
                    return recipe.file.set_len(recipe.len()).map(|()| Stage::Useless);
                }
                Ok(()) | Err(_) => {
                    written.set(out.seek(SeekFrom::Start(outboard_len(size)))?);
                    recipe.file.set_len(written.get())?;
                }
            }
        }
        let scratch = store.uploads().temporary()?;
        let mut input = Cursor::new(&*new.file, |read| {
            // The first read after a segment was written.
            if seen.get() < written.get() {
                seen.set(written.get());
                if written.get() <= longest_recipe(read) {
                    recipe.grow_to(written.get());
                }
            }
            running(read)
        });
        let (bases, mut scratch) = (readers(&old, running), Cursor::new(&*scratch, running));
        match delta::encode(recipe.format, bases, &mut input, &mut scratch, &mut out, limits) {
            Ok(()) => {
                recipe.grow_to(written.get());
                Ok(Stage::Complete)
            }
            Err(DeltaError::Io(error)) => Err(error),
            Err(why) => {
                tracing::debug!(%layer, %why, "a layer gains nothing from its bases");
                recipe.file.set_len(recipe.len()).map(|()| Stage::Useless)
            }
        }
    }

    fn apply_recipe(
        &self,
        recipe: &Recipe,
        out: &mpsc::Sender<io::Result<RebuiltPiece>>,
        runtime: &Handle,
    ) -> io::Result<()> {
        let old = self.open_bases(recipe, runtime)?;
        let (size, running) = (recipe.size, |_| self.check_running(!out.is_closed()));
        // Waits for the link and for the disk move the start of the measurement.
        let (clock, began) = (&self.0.parts.clock, Cell::new(self.0.parts.clock.monotonic()));
        let waited = |since: Duration| began.set(began.get() + clock.monotonic().saturating_sub(since));
        let send = |piece| {
            let since = clock.monotonic();
            out.blocking_send(Ok(piece)).map(|()| waited(since)).map_err(|_| io::ErrorKind::BrokenPipe.into())
        };
        let arrived = |at: u64| {
            let since = clock.monotonic();
            runtime.block_on(async {
                tokio::select! {
                    _ = recipe.beyond(at) => {}
                    () = out.closed() => {}
                }
            });
            waited(since);
            if recipe.stage() == Stage::Failed && at >= recipe.len() {
                return Err(io::Error::other("the source has given the recipe up"));
            }
            running(at)
        };
        let mut input = Cursor::new(&*recipe.file, arrived);
        input.seek(SeekFrom::Start(outboard_len(size)))?;
        let verifier = SliceVerifier::new(recipe.root, size, &(0..size)).ok_or(io::ErrorKind::InvalidData)?;
        let steps = SliceSteps::new(size, &(0..size));
        let mut layer = Verifying { tree: &*recipe.file, steps, verifier, piece: Vec::new(), out: &send };
        let mut magic = [0; 4];
        if matches!(recipe.format, Format::V3(_) | Format::V4(_)) {
            input.read_exact(&mut magic)?;
            input.seek(SeekFrom::Start(outboard_len(size)))?;
        }
        let rebuilt = if let Some(base) = old.first().filter(|_| tokens::is_recipe(&magic)) {
            tokens::decode(&mut Cursor::new(&*base.file, running), &mut input, &mut layer, size)
        } else {
            let scratch = self.0.parts.store.uploads().temporary()?;
            let (bases, mut scratch) = (readers(&old, running), Cursor::new(&*scratch, running));
            delta::decode(recipe.format, bases, &mut input, &mut scratch, &mut layer, self.limits(size))
        };
        rebuilt.map_err(io::Error::other)?;
        // Without gzip, or with much more to unpack than the layer, the time tells little.
        if let [base] = &old[..]
            && base.size.abs_diff(size) < size / 4
            && matches!(compression_of(base), Ok(Some(Compression::Gzip)))
        {
            self.measure_codec(
                (size, if tokens::is_recipe(&magic) { TOKEN_DECODER } else { CONTENT_DECODER }),
                began.get(),
            );
        }
        layer.verifier.due().map_or(Ok(()), |_| Err(io::Error::other("the rebuilt layer is too short")))
    }
}
