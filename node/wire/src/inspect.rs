//! What an image consists of, where its bytes came from, and what upstreams and projects use.
