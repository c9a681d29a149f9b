//! The stand-in for the derive of `schemars`, when `api_types` is built without its feature `schemas`. It saves a
//! `cfg_attr` on each of several hundred types and fields.

use proc_macro::TokenStream;

/// Derives nothing.
#[proc_macro_derive(JsonSchema, attributes(schemars))]
pub fn json_schema(_: TokenStream) -> TokenStream {
    TokenStream::new()
}
