//! The node's identity files: its signing key and its mesh membership.
//!
//! Owns `identity/` in the data directory:
//!
//! - `node.key`: generated at the first start and never replaced;
//! - `root.key`: generated with it, since a node begins as the first site of its own mesh. It should be exported
//!   ([`sealed`]) and kept elsewhere; normal operation does not need it;
//! - `mesh`: the public root key and the grants that admit this node; rewritten with each new grant;
//! - `ca`: the CA that certifies this site's names to clients, and its key;
//! - `acme`: the ACME account, and the certificate with its key;
//! - `seeds`: addresses of the admitting site and others, for the first connection;
//! - `mesh.next`, `seeds.next`: the pending identity of a node that joins another mesh with its content ([`decide`]).
//!
//! All files are durable before anything is signed with them. They are kept outside the metadata, so a copy of the
//! metadata can't be used to impersonate this node. A crash while they are created leaves no records, and the next
//! start creates the missing files.

pub mod sealed;
mod spare;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::{Access, Entropy, FileSystem};
use protocol::record::{Incarnation, MalformedRecord, StoredRecord, UnverifiedRecord};
use protocol::trust::{Grant, MAX_LEVEL, MeshTrust};

use super::meta::{Author, MeshMembership};

/// The folder in the data directory.
const FOLDER: &str = "identity";
/// The node key.
const NODE: Key = Key { file: "node.key", heading: "portolan node key 1" };
/// The node key of the pending identity.
const NEXT_NODE: Key = Key { file: "node.key.next", heading: NODE.heading };
/// The root key.
const ROOT: Key = Key { file: "root.key", heading: "portolan root key 1" };
/// The membership file.
const MESH: &str = "mesh";
/// The file with the addresses of the peers that admitted this node.
const SEEDS: &str = "seeds";
/// The suffix of a pending file that will replace the current one.
const NEXT: &str = ".next";
/// The file with the CA that certifies this site's names.
const CA: &str = "ca";
/// The first line of the CA file.
const CA_HEADING: &str = "portolan ca 1\n";
/// The ACME account and certificate.
const ACME: &str = "acme";
/// The first line of the membership file.
const MESH_HEADING: &str = "portolan mesh 1";
/// An upper bound on any file's size: a grant is at most 68 KiB, and twice that in hex.
const MOST: u64 = 2 * 70 * 1024 * MAX_LEVEL as u64;

/// The file name and heading of a secret key.
#[derive(Clone, Copy)]
struct Key {
    file: &'static str,
    heading: &'static str,
}

/// An error in loading or changing the node's identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The configured external key file is missing.
    #[error("the key file {0}, set by storage.key, does not exist")]
    NoKey(String),
    /// Records exist, but the key or the membership file is missing.
    #[error(
        "{0} is missing, and the metadata beside it holds records signed by this node: put the file back from a \
         copy. The node can't use its data without this key"
    )]
    Missing(String),
    /// The file exists but is invalid.
    #[error("{0} is damaged: put the file back from a copy")]
    Damaged(String),
    /// An I/O error.
    #[error("{0} can't be read or made: {1}")]
    Disk(String, io::Error),
    /// The node is already in a mesh.
    #[error("{0} exists: this node is in a mesh already. To join another mesh, use a separate data directory (--data)")]
    InAMesh(String),
    /// The first grant of a new mesh could not be created.
    #[error("the first grant of this node can't be signed: {0}")]
    Grant(#[from] MalformedRecord),
}

/// Loads the identity of a data directory, or creates it if nothing was signed yet. `signed` is true if metadata
/// exists.
pub fn open(
    fs: &dyn FileSystem,
    data: &Path,
    entropy: &Arc<dyn Entropy>,
    now: Timestamp,
    signed: bool,
) -> Result<Author, IdentityError> {
    open_by(None, fs, data, entropy, now, signed)
}

/// Like `open`, but reads the node key from the file `key`, if given: one that the machine unseals only for the node.
pub fn open_by(
    key: Option<&Path>,
    fs: &dyn FileSystem,
    data: &Path,
    entropy: &Arc<dyn Entropy>,
    now: Timestamp,
    signed: bool,
) -> Result<Author, IdentityError> {
    let folder = Folder { fs, data, entropy: &**entropy };
    let node = folder.node_key(key)?;
    let mesh = folder.mesh()?;
    // A member of a mesh had a key, and the mesh would not know a new one.
    if (node.is_none() && (signed || mesh.is_some())) || (signed && mesh.is_none()) {
        let missing = if node.is_none() { NODE.file } else { MESH };
        return Err(IdentityError::Missing(folder.path(missing).display().to_string()));
    }
    let node = node.map_or_else(|| folder.make_key(NODE), Ok)?;
    let membership = match mesh {
        Some(mesh) => mesh,
        None => {
            let root = folder.key(ROOT)?.map_or_else(|| folder.make_key(ROOT), Ok)?;
            folder.begin_mesh(&root, node.key(), now)?
        }
    };
    let shown = || folder.path(MESH).display().to_string();
    let trust = MeshTrust::from_records(membership.root, &membership.chain);
    if !trust.grants_of(&node.key()).any(|grant| grant == membership.grant) {
        return Err(IdentityError::Damaged(shown()));
    }
    // A crash may have occurred between a rename and its directory sync.
    folder.sync_names().map_err(|error| IdentityError::Disk(shown(), error))?;
    Ok(Author::new(node, membership, Arc::clone(entropy)))
}

/// Access to the identity files that change while the node runs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct IdentityFiles {
    /// The disk.
    pub fs: Arc<dyn FileSystem>,
    /// The data directory.
    pub data: PathBuf,
    /// The entropy source for keys.
    pub entropy: Arc<dyn Entropy>,
}

impl IdentityFiles {
    fn folder(&self) -> Folder<'_> {
        Folder { fs: &*self.fs, data: &self.data, entropy: &*self.entropy }
    }

    /// The secret root key, if it is still on this machine.
    pub fn root(&self) -> Result<Option<NodeSecret>, IdentityError> {
        self.folder().key(ROOT)
    }

    /// The stored membership.
    pub fn membership(&self) -> Result<Option<MeshMembership>, IdentityError> {
        self.folder().mesh()
    }

    /// Stores the root key on this machine, durably.
    pub fn keep_root(&self, root: &NodeSecret) -> Result<(), IdentityError> {
        self.put(ROOT.file, &key_text(ROOT.heading, root))
    }

    /// The public root key of the mesh that the node is in, or has decided to join.
    pub fn mesh_root(&self) -> Result<Option<NodeKey>, IdentityError> {
        let pending = decided(&*self.fs, &self.data, &self.entropy)?;
        Ok(pending.or(self.folder().mesh()?).map(|membership| membership.root))
    }

    /// Removes the root key from this machine, after it was exported and the copy read back.
    ///
    /// # Errors
    /// [`IdentityError::Disk`].
    pub fn remove_root(&self) -> Result<(), IdentityError> {
        let folder = self.folder();
        let removed = self.fs.remove_file(&folder.path(ROOT.file)).and_then(|()| folder.sync_names());
        folder.at(ROOT.file, removed)
    }

    /// Reads the stored CA that certifies this site's names to clients.
    pub fn ca(&self) -> Result<Option<Vec<u8>>, IdentityError> {
        self.folder().read(CA, |bytes| bytes_of(std::str::from_utf8(bytes).ok()?.strip_prefix(CA_HEADING)?.trim_end()))
    }

    /// Returns the error for an unusable CA file.
    #[must_use]
    pub fn damaged_ca(&self) -> IdentityError {
        IdentityError::Damaged(self.folder().path(CA).display().to_string())
    }

    /// Replaces the stored CA, durably.
    ///
    /// # Errors
    /// [`IdentityError::Disk`]; the old CA then remains.
    pub fn keep_ca(&self, bytes: &[u8]) -> Result<(), IdentityError> {
        self.put(CA, &format!("{CA_HEADING}{}\n", digits(bytes)))
    }

    /// The stored ACME account and certificate.
    ///
    /// # Errors
    /// [`IdentityError`]; [`IdentityError::Damaged`] when `parse` refuses the file.
    pub fn acme<T>(&self, parse: impl FnOnce(&[u8]) -> Option<T>) -> Result<Option<T>, IdentityError> {
        self.folder().read(ACME, parse)
    }

    /// Replaces the ACME account and certificate, durably.
    ///
    /// # Errors
    /// [`IdentityError::Disk`].
    pub fn keep_acme(&self, text: &str) -> Result<(), IdentityError> {
        self.put(ACME, text)
    }

    /// Durably stores the grants that the node presents from its next start.
    ///
    /// # Errors
    /// [`IdentityError::Disk`]; the old grants then remain.
    pub fn replace(&self, membership: &MeshMembership) -> Result<(), IdentityError> {
        self.put(MESH, &mesh_text(membership))
    }

    fn put(&self, file: &str, text: &str) -> Result<(), IdentityError> {
        self.folder().put(file, text)
    }
}

/// The key that the nodes of a site share. It is created in a directory that is in no mesh yet.
pub fn site_key(key: Option<&Path>, files: &IdentityFiles) -> Result<NodeSecret, IdentityError> {
    let folder = Folder { fs: &*files.fs, data: &files.data, entropy: &*files.entropy };
    match folder.node_key(key)? {
        Some(secret) => Ok(secret),
        None if folder.mesh()?.is_some() => Err(IdentityError::Missing(folder.path(NODE.file).display().to_string())),
        None => folder.make_key(NODE),
    }
}

/// The key of a node that is about to join a mesh, made when there is none.
///
/// # Errors
/// [`IdentityError`]; [`IdentityError::InAMesh`] when it is in one already.
pub fn newcomer(
    key: Option<&Path>,
    fs: &dyn FileSystem,
    data: &Path,
    entropy: &Arc<dyn Entropy>,
) -> Result<NodeSecret, IdentityError> {
    let folder = Folder { fs, data, entropy: &**entropy };
    if folder.mesh()?.is_some() {
        return Err(IdentityError::InAMesh(folder.path(MESH).display().to_string()));
    }
    folder.node_key(key)?.map_or_else(|| folder.make_key(NODE), Ok)
}

/// Durably makes the node a member of a mesh, and stores `seeds`: one line per peer, with its key and addresses.
pub fn join(
    fs: &dyn FileSystem,
    data: &Path,
    entropy: &Arc<dyn Entropy>,
    membership: &MeshMembership,
    seeds: &str,
) -> Result<(), IdentityError> {
    let folder = Folder { fs, data, entropy: &**entropy };
    // The file may exist from an attempt that was interrupted before the membership was written.
    folder.put(SEEDS, seeds)?;
    folder.at(MESH, folder.make(MESH, &mesh_text(membership)))
}

/// The secret key of a node that has one.
///
/// # Errors
/// [`IdentityError`]; [`IdentityError::Missing`] when it has none.
pub fn secret(
    key: Option<&Path>,
    fs: &dyn FileSystem,
    data: &Path,
    entropy: &Arc<dyn Entropy>,
) -> Result<NodeSecret, IdentityError> {
    let folder = Folder { fs, data, entropy: &**entropy };
    folder.node_key(key)?.ok_or_else(|| IdentityError::Missing(folder.path(NODE.file).display().to_string()))
}

/// Returns the default path of the node key.
#[must_use]
pub fn key_file(data: &Path) -> PathBuf {
    data.join(FOLDER).join(NODE.file)
}

/// Returns a second key for this node, stored beside the current one: the node may have to present it again until it
/// learns that it was admitted.
pub fn another_key(fs: &dyn FileSystem, data: &Path, entropy: &Arc<dyn Entropy>) -> Result<NodeSecret, IdentityError> {
    let folder = Folder { fs, data, entropy: &**entropy };
    folder.key(NEXT_NODE)?.map_or_else(|| folder.make_key(NEXT_NODE), Ok)
}

/// Stores the pending identity: a member of another mesh, under [`another_key`] if that key was admitted. On return the
/// decision is durable, and [`take_on`] applies it.
///
/// # Errors
/// [`IdentityError::Disk`]; nothing is decided then.
pub fn decide(
    fs: &dyn FileSystem,
    data: &Path,
    entropy: &Arc<dyn Entropy>,
    membership: &MeshMembership,
    seeds: &str,
    another_key: bool,
) -> Result<(), IdentityError> {
    let folder = Folder { fs, data, entropy: &**entropy };
    // The key may be left from an abandoned attempt.
    if !another_key && folder.key(NEXT_NODE)?.is_some() {
        let removed = fs.remove_file(&folder.path(NEXT_NODE.file)).and_then(|()| folder.sync_names());
        folder.at(NEXT_NODE.file, removed)?;
    }
    folder.put(&format!("{SEEDS}{NEXT}"), seeds)?;
    folder.put(&format!("{MESH}{NEXT}"), &mesh_text(membership))
}

/// Returns the pending membership, if any.
pub fn decided(
    fs: &dyn FileSystem,
    data: &Path,
    entropy: &Arc<dyn Entropy>,
) -> Result<Option<MeshMembership>, IdentityError> {
    Folder { fs, data, entropy: &**entropy }.read(&format!("{MESH}{NEXT}"), parse_mesh)
}

/// Returns the secret key of the pending identity.
///
/// # Errors
/// [`IdentityError`]; [`IdentityError::Missing`] when it has none.
pub fn decided_secret(
    key: Option<&Path>,
    fs: &dyn FileSystem,
    data: &Path,
    entropy: &Arc<dyn Entropy>,
) -> Result<NodeSecret, IdentityError> {
    let next = Folder { fs, data, entropy: &**entropy }.key(NEXT_NODE)?;
    next.map_or_else(|| secret(key, fs, data, entropy), Ok)
}

/// Applies the pending identity. The old identity moves to the data directory `aside`, except for the node key if that
/// is unchanged. Safe to repeat after a crash.
///
/// # Errors
/// [`IdentityError::Disk`].
pub fn take_on(
    fs: &dyn FileSystem,
    data: &Path,
    aside: &Path,
    entropy: &Arc<dyn Entropy>,
) -> Result<(), IdentityError> {
    let folder = Folder { fs, data, entropy: &**entropy };
    let is_there = |file: &str| Ok::<_, io::Error>(fs.file_len(&folder.path(file))?.is_some());
    let taken = || {
        fs.create_dir_all(&aside.join(FOLDER))?;
        let set_aside = |file: &str| match is_there(file)? {
            true => fs.rename(&folder.path(file), &aside.join(FOLDER).join(file)),
            false => Ok(()),
        };
        for file in [MESH, ROOT.file, CA] {
            set_aside(file)?;
        }
        for file in [SEEDS, NODE.file] {
            let next = format!("{file}{NEXT}");
            if is_there(&next)? {
                set_aside(file)?;
                fs.rename(&folder.path(&next), &folder.path(file))?;
            }
        }
        fs.sync_dir(&aside.join(FOLDER))?;
        fs.sync_dir(aside)?;
        folder.sync_names()?;
        // This comes last: while the pending file exists, all steps are repeated.
        fs.rename(&folder.path(&format!("{MESH}{NEXT}")), &folder.path(MESH))?;
        folder.sync_names()
    };
    folder.at(MESH, taken())
}

/// Returns the peer addresses that [`join`] stored.
///
/// # Errors
/// [`IdentityError::Disk`].
pub fn seeds(fs: &dyn FileSystem, data: &Path, entropy: &Arc<dyn Entropy>) -> Result<Option<String>, IdentityError> {
    Folder { fs, data, entropy: &**entropy }.read(SEEDS, |bytes| String::from_utf8(bytes.to_vec()).ok())
}

struct Folder<'a> {
    fs: &'a dyn FileSystem,
    data: &'a Path,
    entropy: &'a dyn Entropy,
}

impl Folder<'_> {
    fn path(&self, file: &str) -> PathBuf {
        self.data.join(FOLDER).join(file)
    }

    fn at<T>(&self, file: &str, outcome: io::Result<T>) -> Result<T, IdentityError> {
        outcome.map_err(|error| IdentityError::Disk(self.path(file).display().to_string(), error))
    }

    fn read<T>(&self, file: &str, parse: impl FnOnce(&[u8]) -> Option<T>) -> Result<Option<T>, IdentityError> {
        let Some(bytes) = self.at(file, read(self.fs, &self.path(file)))? else { return Ok(None) };
        let damaged = || IdentityError::Damaged(self.path(file).display().to_string());
        parse(&bytes).map(Some).ok_or_else(damaged)
    }

    fn key(&self, key: Key) -> Result<Option<NodeSecret>, IdentityError> {
        self.read(key.file, |bytes| parse_key(key.heading, bytes))
    }

    /// Reads the node key from `elsewhere`, which must exist, or else from the identity folder.
    fn node_key(&self, elsewhere: Option<&Path>) -> Result<Option<NodeSecret>, IdentityError> {
        let Some(path) = elsewhere else { return self.key(NODE) };
        let shown = || path.display().to_string();
        let bytes = read(self.fs, path).map_err(|error| IdentityError::Disk(shown(), error))?;
        let bytes = bytes.ok_or_else(|| IdentityError::NoKey(shown()))?;
        parse_key(NODE.heading, &bytes)
            .or_else(|| parse_seed(&bytes))
            .map(Some)
            .ok_or_else(|| IdentityError::Damaged(shown()))
    }

    fn mesh(&self) -> Result<Option<MeshMembership>, IdentityError> {
        self.read(MESH, parse_mesh)
    }

    fn make_key(&self, key: Key) -> Result<NodeSecret, IdentityError> {
        let mut seed = [0; 32];
        self.entropy.fill(&mut seed);
        let secret = NodeSecret::from_seed(seed);
        self.at(key.file, self.make(key.file, &key_text(key.heading, &secret)))?;
        Ok(secret)
    }

    /// Creates a mesh with this node as its first site.
    fn begin_mesh(&self, root: &NodeSecret, node: NodeKey, now: Timestamp) -> Result<MeshMembership, IdentityError> {
        let grant = Grant::of_first_site(node, format!("site-{:.8}", node.to_string()), now);
        let mut life = [0; 8];
        self.entropy.fill(&mut life);
        let held = grant.by_root(root, Incarnation(u64::from_le_bytes(life)), now, Vec::new())?;
        let (root, grant) = (root.key(), held.record.id());
        let membership = MeshMembership { root, grant, chain: vec![held] };
        self.at(MESH, self.make(MESH, &mesh_text(&membership)))?;
        Ok(membership)
    }

    /// Writes a file atomically and durably, replacing any existing one.
    fn put(&self, file: &str, text: &str) -> Result<(), IdentityError> {
        let replaced = self.write_part(file, text).and_then(|part| {
            self.fs.rename(&part, &self.path(file))?;
            self.sync_names()
        });
        self.at(file, replaced)
    }

    /// Creates a new file atomically and durably.
    fn make(&self, file: &str, text: &str) -> io::Result<()> {
        let part = self.write_part(file, text)?;
        self.fs.rename_no_replace(&part, &self.path(file))?;
        self.sync_names()
    }

    /// Writes and syncs the temporary file for `file`, overwriting any left by an earlier attempt.
    fn write_part(&self, file: &str, text: &str) -> io::Result<PathBuf> {
        let part = self.path(&format!("{file}.part"));
        self.fs.create_dir_all(&self.data.join(FOLDER))?;
        let file = self.fs.open(&part, Access::Create)?;
        file.set_len(0)?;
        file.write_all_at(text.as_bytes(), 0)?;
        file.sync()?;
        Ok(part)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.fs.sync_dir(&self.data.join(FOLDER))?;
        self.fs.sync_dir(self.data)
    }
}

/// Follows symbolic links: Kubernetes mounts each file of a Secret as one.
fn read(fs: &dyn FileSystem, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match fs.open(path, Access::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let mut bytes = vec![0; usize::try_from(file.len()?.min(MOST)).map_err(io::Error::other)?];
    let read = file.read_full_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(Some(bytes))
}

/// Formats the seed and its public key. A mismatch reveals damage to either.
fn key_text(heading: &str, secret: &NodeSecret) -> String {
    // A node key prints 32 bytes as hexadecimal digits, whatever they are.
    format!("{heading}\nseed {}\nkey {}\n", NodeKey(secret.seed()), secret.key())
}

/// A key that an operator made for a new site: 64 hex digits, as from `openssl rand -hex 32`.
fn parse_seed(bytes: &[u8]) -> Option<NodeSecret> {
    let seed: NodeKey = std::str::from_utf8(bytes).ok()?.trim().parse().ok()?;
    Some(NodeSecret::from_seed(seed.0))
}

fn parse_key(heading: &str, bytes: &[u8]) -> Option<NodeSecret> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    if lines.next()? != heading {
        return None;
    }
    let seed: NodeKey = lines.next()?.strip_prefix("seed ")?.parse().ok()?;
    let secret = NodeSecret::from_seed(seed.0);
    (lines.next()?.strip_prefix("key ")? == secret.key().to_string() && lines.next().is_none()).then_some(secret)
}

/// The root, then each grant with its value; signatures and hashes show damage.
fn mesh_text(membership: &MeshMembership) -> String {
    let mut text = format!("{MESH_HEADING}\nroot {}\n", membership.root);
    for held in &membership.chain {
        let value = held.value.as_deref().unwrap_or_default();
        text.push_str(&format!("grant {} {}\n", digits(held.record.as_bytes()), digits(value)));
    }
    text
}

fn parse_mesh(bytes: &[u8]) -> Option<MeshMembership> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    if lines.next()? != MESH_HEADING {
        return None;
    }
    let root: NodeKey = lines.next()?.strip_prefix("root ")?.parse().ok()?;
    let grant = |line: &str| {
        let (record, value) = line.strip_prefix("grant ")?.split_once(' ')?;
        let record = UnverifiedRecord::parse(bytes_of(record)?).ok()?.open().ok()?;
        let value = bytes_of(value)?;
        record.check_value(Some(&value)).ok()?;
        Some(StoredRecord { record, value: Some(Arc::from(value)) })
    };
    MeshMembership::by(root, lines.map(grant).collect::<Option<_>>()?)
}

fn digits(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(2 * bytes.len()), |mut text, byte| {
        text.push(char::from(DIGITS[usize::from(byte >> 4)]));
        text.push(char::from(DIGITS[usize::from(byte & 15)]));
        text
    })
}

const DIGITS: &[u8; 16] = b"0123456789abcdef";

fn bytes_of(digits: &str) -> Option<Vec<u8>> {
    let digit = |digit: &u8| DIGITS.iter().position(|known| known == digit);
    let (pairs, rest) = digits.as_bytes().as_chunks::<2>();
    let byte = |[high, low]: &[u8; 2]| u8::try_from(digit(high)? << 4 | digit(low)?).ok();
    if rest.is_empty() { pairs.iter().map(byte).collect() } else { None }
}

#[cfg(test)]
mod tests {

    use base::os::faulty::{Call, Faulty};
    use base::os::scratch::Scratch;
    use base::os::{RealDisk, RealEntropy};

    use super::*;

    fn open_in(dir: &Scratch, signed: bool) -> Result<(NodeKey, NodeKey), IdentityError> {
        let entropy: Arc<dyn Entropy> = Arc::new(RealEntropy);
        let author = open(&RealDisk, dir.root(), &entropy, Timestamp(1000), signed)?;
        Ok((author.key(), author.membership().root))
    }

    #[test]
    fn a_node_begins_as_the_first_site_of_its_own_mesh_and_stays_in_it() {
        let dir = Scratch::new();
        let (key, root) = open_in(&dir, false).unwrap();
        assert_ne!(key, root);
        assert_eq!(open_in(&dir, true).unwrap(), (key, root));
        assert_eq!(open_in(&dir, false).unwrap(), (key, root));
        assert_ne!(open_in(&Scratch::new(), false).unwrap().1, root);
        std::fs::remove_file(dir.path("identity/root.key")).unwrap();
        assert_eq!(open_in(&dir, true).unwrap(), (key, root), "the root key is kept elsewhere");
    }

    #[test]
    fn a_key_that_the_machine_unseals_need_not_lie_in_the_data_directory() {
        let dir = Scratch::new();
        let entropy: Arc<dyn Entropy> = Arc::new(RealEntropy);
        let (key, _) = open_in(&dir, false).unwrap();
        let sealed = dir.path("unsealed");
        let open = |at: &Path| open_by(Some(at), &RealDisk, dir.root(), &entropy, Timestamp(1000), true);
        assert!(matches!(open(&sealed).unwrap_err(), IdentityError::NoKey(_)));
        std::fs::rename(dir.path("identity/node.key"), &sealed).unwrap();
        assert_eq!(open(&sealed).unwrap().key(), key);
        std::os::unix::fs::symlink(&sealed, dir.path("link")).unwrap();
        assert_eq!(open(&dir.path("link")).unwrap().key(), key);
        for signed in [true, false] {
            assert!(matches!(open_in(&dir, signed).unwrap_err(), IdentityError::Missing(_)));
        }
        assert!(!dir.path("identity/node.key").exists(), "it is not written down, and no other is made in its place");
        // Another node's key does not match the grants.
        let other = Scratch::new();
        open_in(&other, false).unwrap();
        assert!(matches!(open(&other.path("identity/node.key")).unwrap_err(), IdentityError::Damaged(_)));
        std::fs::write(&sealed, "nothing").unwrap();
        assert!(matches!(open(&sealed).unwrap_err(), IdentityError::Damaged(_)));
    }

    #[test]
    fn a_new_site_takes_its_key_from_64_hex_digits() {
        let (dir, entropy): (_, Arc<dyn Entropy>) = (Scratch::new(), Arc::new(RealEntropy));
        let file = dir.path("site.key");
        for (length, key) in [(31, None), (32, Some(NodeSecret::from_seed([0xab; 32]).key()))] {
            std::fs::write(&file, "ab".repeat(length) + "\n").unwrap();
            let opened = open_by(Some(&file), &RealDisk, dir.root(), &entropy, Timestamp(1000), false);
            assert_eq!(opened.ok().map(|author| author.key()), key);
        }
    }

    #[test]
    fn what_an_earlier_crash_left_half_made_is_made_again() {
        for left in ["node.key", "root.key", "mesh"] {
            let dir = Scratch::new();
            open_in(&dir, false).unwrap();
            let whole = dir.path("identity").join(left);
            std::fs::rename(&whole, whole.with_extension("part")).unwrap();
            if left != "mesh" {
                // The membership file is created after both keys.
                std::fs::remove_file(dir.path("identity/mesh")).unwrap();
            }
            let made = open_in(&dir, false).unwrap();
            assert_eq!(open_in(&dir, true).unwrap(), made, "{left}");
        }
    }

    #[test]
    fn missing_or_damaged_files_beside_records_are_told() {
        let dir = Scratch::new();
        let missing = open_in(&dir, true).unwrap_err();
        assert!(matches!(missing, IdentityError::Missing(_)) && missing.to_string().contains("put the file back"));
        assert!(!dir.path("identity").exists(), "nothing is made in its place");
        open_in(&dir, false).unwrap();
        for name in ["node.key", "mesh"] {
            let file = dir.path("identity").join(name);
            let whole = std::fs::read(&file).unwrap();
            // Skip the final newline, which carries no data.
            for at in (0..whole.len() - 1).step_by(7) {
                let mut bytes = whole.clone();
                bytes[at] ^= 1;
                std::fs::write(&file, &bytes).unwrap();
                assert!(matches!(open_in(&dir, true).unwrap_err(), IdentityError::Damaged(_)), "{name} {at}");
                std::fs::write(&file, &whole[..at]).unwrap();
                assert!(matches!(open_in(&dir, false).unwrap_err(), IdentityError::Damaged(_)), "{name} {at}");
            }
            std::fs::remove_file(&file).unwrap();
            assert!(matches!(open_in(&dir, true).unwrap_err(), IdentityError::Missing(_)), "{name}");
            std::fs::write(&file, &whole).unwrap();
        }
    }

    #[test]
    fn who_was_cut_short_while_it_joined_joins_again() {
        let entropy: Arc<dyn Entropy> = Arc::new(RealEntropy);
        let root = NodeSecret::from_seed([9; 32]);
        for cut in 0..8 {
            let (dir, disk) = (Scratch::new(), Faulty::default());
            let secret = newcomer(None, &disk, dir.root(), &entropy).unwrap();
            let grant = Grant::of_first_site(secret.key(), "shop".into(), Timestamp(1000));
            let chain = vec![grant.by_root(&root, Incarnation(1), Timestamp(1000), Vec::new()).unwrap()];
            let membership = MeshMembership::by(root.key(), chain).unwrap();
            let join = || join(&disk, dir.root(), &entropy, &membership, "seeds");
            disk.fail(Call::SyncDir, "", cut / 2, io::ErrorKind::Other);
            disk.fail(Call::Rename, "", cut % 2, io::ErrorKind::Other);
            let first = join();
            disk.heal();
            if first.is_err() {
                assert_eq!(newcomer(None, &disk, dir.root(), &entropy).unwrap().key(), secret.key(), "cut {cut}");
                join().unwrap();
            }
            assert!(disk.file_len(&dir.root().join(FOLDER).join(MESH)).unwrap().is_some());
        }
    }

    #[test]
    fn a_new_grant_replaces_the_old_one_and_the_root_key_can_go() {
        let dir = Scratch::new();
        let entropy: Arc<dyn Entropy> = Arc::new(RealEntropy);
        let author = open(&RealDisk, dir.root(), &entropy, Timestamp(1000), false).unwrap();
        let identity_files =
            IdentityFiles { fs: Arc::new(RealDisk), data: dir.root().into(), entropy: Arc::clone(&entropy) };
        let root = identity_files.root().unwrap().unwrap();
        let next = Grant::of_first_site(author.key(), "one".into(), Timestamp(5000));
        let held = next.by_root(&root, Incarnation(3), Timestamp(5000), Vec::new()).unwrap();
        identity_files.replace(&MeshMembership::by(root.key(), vec![held.clone()]).unwrap()).unwrap();
        identity_files.remove_root().unwrap();
        assert!(identity_files.root().unwrap().is_none());
        let again = open(&RealDisk, dir.root(), &entropy, Timestamp(9000), true).unwrap();
        assert!(again.key() == author.key() && again.membership().grant == held.record.id());
    }

    #[test]
    fn a_grant_of_another_node_opens_nothing() {
        let (one, two) = (Scratch::new(), Scratch::new());
        open_in(&one, false).unwrap();
        open_in(&two, false).unwrap();
        std::fs::copy(one.path("identity/mesh"), two.path("identity/mesh")).unwrap();
        assert!(matches!(open_in(&two, true).unwrap_err(), IdentityError::Damaged(_)));
    }
}
