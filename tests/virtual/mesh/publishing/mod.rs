//! Nothing private becomes public unless somebody asks for it, and no request succeeds with another meaning.

mod caches;
mod ways_in;
