//! Discovery of the default node: the one in this folder, then this machine's service, then a saved login.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

use super::connection::{SOCKET, read_bounded};
use super::failure::{Code, Failure};
use super::login::Logins;

/// The file with the fingerprint of a machine that waits for approval. The waiting process holds a lock on it.
pub const WAITING: &str = "address.waiting";

/// The location of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// By the socket in its data directory.
    Here(PathBuf),
    /// At a URL.
    There(String),
}

/// The result of inspecting a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seen {
    Nothing,
    /// It holds a node's data. That node is selected even if it is not running.
    Node,
    /// Only another user may read it.
    Closed,
}

/// Finds the default node. `folder` is the data directory of a node started in this folder.
///
/// # Errors
/// [`Failure`], listing the places searched.
pub(super) fn find(folder: &Path) -> Result<Place, Failure> {
    let places: Vec<PathBuf> = std::iter::once(folder.to_owned()).chain(super::service::data_directories()).collect();
    match find_in(&places, &[]) {
        Ok(place) => Ok(place),
        Err(_) => find_in(&places, &Logins::read()?.urls()),
    }
}

fn find_in(places: &[PathBuf], logins: &[&str]) -> Result<Place, Failure> {
    let seen: Vec<_> = places.iter().map(|place| (place, look(place))).collect();
    if let Some((place, _)) = seen.iter().find(|(_, seen)| *seen == Seen::Node) {
        return Ok(Place::Here((*place).clone()));
    }
    let tried = || places.iter().map(|place| place.display().to_string()).collect::<Vec<_>>().join(", ");
    match (logins, seen.iter().find(|(_, seen)| *seen == Seen::Closed)) {
        ([one], _) => Ok(Place::There((*one).to_owned())),
        ([], Some((place, _))) => {
            let cause = format!("{} is accessible only to the user that runs the node", place.display());
            Err(Failure::new(Code::Denied, cause).next("the same command with sudo, or portolan login HOST:PORT"))
        }
        ([], None) => {
            let cause = format!("no node was found in {}, and no login is saved", tried());
            let next = "portolan login HOST:PORT, or --data DIR with the directory of a running node";
            Err(Failure::new(Code::Unreachable, cause).next(next))
        }
        (several, _) => {
            let cause = format!("no node was found in {}, and several logins are saved", tried());
            Err(Failure::new(Code::Usage, cause).next(format!("--server with one of {}", several.join(", "))))
        }
    }
}

fn look(place: &Path) -> Seen {
    let is_closed = |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied;
    match UnixStream::connect(place.join(SOCKET)) {
        Ok(_) => Seen::Node,
        Err(error) if is_closed(&error) => Seen::Closed,
        Err(_) if keeps_data(place) || waiting(place).is_some() => Seen::Node,
        Err(_) => Seen::Nothing,
    }
}

/// Whether a node was ever started there.
pub(super) fn keeps_data(place: &Path) -> bool {
    place.join("meta.redb").exists()
}

/// Returns the failure to report if the machine is waiting for approval.
pub(super) fn waiting(place: &Path) -> Option<Failure> {
    let path = place.join(WAITING);
    let file = std::fs::File::open(&path).ok()?;
    // A file without a lock was left by a process that has ended.
    if flock(&file, FlockOperation::NonBlockingLockShared).is_ok() {
        return None;
    }
    let text = read_bounded(file, &path).ok()?;
    let fingerprint = text.trim();
    let cause = format!("this machine waits for approval to join a mesh; its fingerprint is {fingerprint}");
    let next = format!("portolan mesh approve {fingerprint}, at the site that made the enrolment key");
    Some(Failure::new(Code::Unreachable, cause).next(next))
}

#[cfg(test)]
mod tests {

    use std::os::unix::net::UnixListener;

    use base::os::RealDisk;
    use base::os::scratch::Scratch;
    use protocol::io::FileSystem;

    use super::*;

    #[test]
    fn the_nearest_node_is_meant_and_then_the_one_remembered() {
        let dir = Scratch::new();
        let places = [dir.path("folder"), dir.path("service")];
        let none = find_in(&places, &[]).unwrap_err();
        assert_eq!(none.code, Code::Unreachable);
        assert!(places.iter().all(|place| none.cause.contains(&place.display().to_string())), "{}", none.cause);
        assert!(!none.next.unwrap().contains("serve"), "a second node would be an empty one");
        assert_eq!(find_in(&places, &["https://a"]).unwrap(), Place::There("https://a".into()));
        assert!(find_in(&places, &["https://a", "https://b"]).unwrap_err().next.unwrap().contains("https://b"));
        std::fs::create_dir(&places[1]).unwrap();
        let _runs = UnixListener::bind(places[1].join(SOCKET)).unwrap();
        assert_eq!(find_in(&places, &["https://a"]).unwrap(), Place::Here(places[1].clone()));
        std::fs::create_dir(&places[0]).unwrap();
        assert_eq!(find_in(&places, &[]).unwrap(), Place::Here(places[1].clone()), "an empty folder is no node");
        std::fs::write(places[0].join("meta.redb"), "").unwrap();
        assert_eq!(
            find_in(&places, &[]).unwrap(),
            Place::Here(places[0].clone()),
            "a stopped one is meant all the same"
        );
    }

    #[test]
    fn a_machine_says_that_it_waits_only_while_it_does() {
        let (left, held) = (Scratch::new(), Scratch::new());
        for dir in [&left, &held] {
            std::fs::write(dir.path(WAITING), "ab12-cd34\n").unwrap();
        }
        let _lock = RealDisk.lock(&held.path(WAITING)).unwrap();
        assert_eq!((look(&left.path("")), look(&held.path(""))), (Seen::Nothing, Seen::Node));
        assert!(waiting(&held.path("")).unwrap().next.unwrap().contains("approve ab12-cd34,"));
    }
}
