//! Sites that start together with one configuration.

use crate::node::Setup;
use crate::port;

/// The setups of a peer group. `entry` is the line by which it enters a mesh.
pub fn group<const N: usize>(entry: &str) -> [Setup; N] {
    let all = [(); N].map(|()| format!("127.0.0.1:{}", port::free()));
    let config = |own: &String| format!("[mesh]\nlisten = {own:?}\npeers = {all:?}\n{entry}\n");
    all.each_ref().map(|own| Setup { config: config(own), ..Setup::default() })
}
