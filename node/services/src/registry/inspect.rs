//! What an image consists of, and where its bytes came from.
