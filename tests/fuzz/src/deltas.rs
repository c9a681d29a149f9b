//! Layer deltas: a layer comes from any user, and a recipe from any peer.

use std::io::Cursor;

use delta::{Compression, Format, Limits, Sketch, tokens};

const BASE: &[u8] = include_bytes!("../corpus/layer/base");
const ZSTD_BASE: &[u8] = include_bytes!("../corpus/layer/zstd-base");
const LIMITS: Limits = Limits { scratch_bytes: 1 << 20, unpacked_bytes: 1 << 20, output_bytes: 1 << 16 };

/// A layer that gets a recipe is rebuilt bit for bit, also from itself.
pub fn layer(data: &[u8]) {
    drop(Sketch::of(&mut { data }, LIMITS));
    drop(Sketch::of_zstd(&mut { data }, LIMITS));
    for (format, base) in [(Format::V1, BASE), (Format::V2, BASE), (Format::V2, data)] {
        let mut recipe = Vec::new();
        if delta::encode(format, vec![Box::new(base)], &mut { data }, &mut Cursor::new(Vec::new()), &mut recipe, LIMITS)
            .is_ok()
        {
            assert!(rebuild(base, &recipe) == (true, data.to_vec()), "the rebuilt layer differs");
        }
    }
    let Some(compression) = Compression::of(data) else { return };
    for base in [if compression == Compression::Zstd { ZSTD_BASE } else { BASE }, data] {
        let mut recipe = Vec::new();
        if tokens::encode(compression, &mut Cursor::new(base), &mut { data }, &mut recipe, LIMITS.output_bytes).is_ok()
        {
            assert!(rebuild(base, &recipe) == (true, data.to_vec()), "the layer from tokens differs");
        }
    }
}

/// No recipe writes more than its limit. The seeds' outlines are not compressed, so that mutations reach their fields.
pub fn recipe(data: &[u8]) {
    let base = if data.starts_with(b"PLZ1") { ZSTD_BASE } else { BASE };
    assert!(rebuild(base, data).1.len() as u64 <= LIMITS.output_bytes);
}

/// Returns whether the recipe was accepted, and the bytes written.
fn rebuild(base: &[u8], mut recipe: &[u8]) -> (bool, Vec<u8>) {
    let (mut layer, format) = (Vec::new(), if recipe.starts_with(b"PLD1") { Format::V1 } else { Format::V2 });
    if tokens::is_recipe(recipe) {
        return (tokens::decode(&mut Cursor::new(base), &mut recipe, &mut layer, LIMITS.output_bytes).is_ok(), layer);
    }
    (
        delta::decode(format, vec![Box::new(base)], &mut recipe, &mut Cursor::new(Vec::new()), &mut layer, LIMITS)
            .is_ok(),
        layer,
    )
}
