//! What may be pulled: signatures, verdicts, gates and denied digests. Facts are cached; decisions are made at each pull.

pub mod content;
pub mod verdicts;
