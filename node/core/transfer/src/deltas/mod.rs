//! Layer deltas: a site rebuilds a new layer from an old one, the *base*, and a *recipe* that another site makes.
//!
//! A recipe is the layer's hash tree followed by the output of the codec. Each rebuilt piece is verified against the
//! layer's root like a piece from the link, so a download can go on with the layer itself from any piece.
//!
//! `choice` says when a delta pays, `links` notices slow links, and `bases` picks the base. `source` turns a download to
//! a delta, which `receive` fetches from `serve` with the messages of `wire`. `recipes` keeps the files, `codec` makes
//! and applies them, and `carried` does so for bundles.

mod bases;
mod carried;
mod choice;
mod codec;
mod links;
mod receive;
mod recipes;
mod serve;
mod source;
mod wire;

use std::sync::Arc;

use tokio::sync::Semaphore;

pub use carried::CarriedRecipe;

/// The state of all deltas of this node.
#[derive(Debug)]
pub(crate) struct Deltas {
    links: links::LinkRates,
    recipes: recipes::Recipes,
    /// The turns at the codec, which bound its memory. Each transfer class has a decoder, so that a pull never waits
    /// behind a rate limit.
    encoder: Arc<Semaphore>,
    decoders: [Arc<Semaphore>; 2],
}

impl Default for Deltas {
    fn default() -> Self {
        let ((links, recipes), turn) = (Default::default(), || Arc::new(Semaphore::new(1)));
        Self { links, recipes, encoder: turn(), decoders: [turn(), turn()] }
    }
}
