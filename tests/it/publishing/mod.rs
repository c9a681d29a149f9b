//! Nothing private becomes public unless somebody asks for it, and no request succeeds with another meaning.

mod caches;
mod earlier_caches;
mod imports;
mod writers;
