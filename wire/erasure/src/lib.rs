//! Reed-Solomon fragments of a chunk.
