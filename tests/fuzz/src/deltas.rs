//! Layer deltas: a layer comes from any user, and a recipe from any peer.

use std::io::Cursor;

use delta::Limits;

const BASE: &[u8] = include_bytes!("../corpus/layer/base");
const LIMITS: Limits = Limits { scratch_bytes: 1 << 20, unpacked_bytes: 1 << 20, output_bytes: 1 << 16 };

/// A layer that gets a recipe is rebuilt bit for bit.
pub fn layer(data: &[u8]) {
    let mut recipe = Vec::new();
    if delta::encode(&mut { BASE }, &mut { data }, &mut Cursor::new(Vec::new()), &mut recipe, LIMITS).is_ok() {
        assert!(rebuild(&recipe) == (true, data.to_vec()), "the rebuilt layer differs");
    }
}

/// No recipe writes more than its limit. The seeds' outlines are not compressed, so that mutations reach their fields.
pub fn recipe(data: &[u8]) {
    assert!(rebuild(data).1.len() as u64 <= LIMITS.output_bytes);
}

/// Returns whether the recipe was accepted, and the bytes written.
fn rebuild(mut recipe: &[u8]) -> (bool, Vec<u8>) {
    let mut layer = Vec::new();
    (delta::decode(&mut { BASE }, &mut recipe, &mut Cursor::new(Vec::new()), &mut layer, LIMITS).is_ok(), layer)
}
