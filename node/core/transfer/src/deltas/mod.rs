//! Layer deltas: a site rebuilds a new layer from blobs that it has, the *bases*, and a *recipe* that another site makes.
//!
//! A recipe is the layer's hash tree followed by the output of the codec. Each rebuilt piece is verified against the
//! layer's root like a piece from the link, so a download can go on with the layer itself from any piece.
//!
//! `choice` says when a delta pays, and `links` remembers slow links. The receiver names `bases`, and the sender picks
//! among them by their `sketches`. `source` turns a download to a delta, which `receive` fetches from `serve` with the
//! messages of `wire`. `recipes` keeps the files, `codec` makes and applies them on its `threads`, and `carried` does so
//! for bundles.

mod bases;
mod carried;
mod choice;
mod codec;
mod links;
mod receive;
mod recipes;
mod serve;
mod sketches;
mod source;
mod threads;
mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use base::cost::Mutex;
use protocol::Digest;
use protocol::identity::NodeKey;

pub use carried::CarriedRecipe;
use threads::CodecThread;

/// The state of all deltas of this node.
#[derive(Debug, Default)]
pub(crate) struct Deltas {
    links: links::LinkRates,
    speed: Mutex<choice::CodecSpeed>,
    recipes: recipes::Recipes,
    /// The last layers for which this site got no delta. Sites that fetch through it need not wait for one.
    given_up: Mutex<VecDeque<Digest>>,
    /// The authorities that did not fetch a cached layer, with the time from which they are asked again.
    failed_hubs: Mutex<BTreeMap<NodeKey, Duration>>,
    sketcher: CodecThread,
    encoder: CodecThread,
    /// One for each transfer class, so that a pull never waits behind a rate limit.
    decoders: [CodecThread; 2],
}
