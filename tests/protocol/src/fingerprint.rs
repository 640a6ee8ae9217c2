//! The hash of a simulation's trace. It sees every byte of every message, so it lives in this optimised crate.

use std::hash::{DefaultHasher, Hasher as _};

/// A hash of a sequence of byte strings. It is the same in every process.
#[derive(Debug, Default)]
pub struct Fingerprint(DefaultHasher);

impl Fingerprint {
    /// Appends byte strings.
    #[inline(never)]
    pub fn add(&mut self, strings: &[&[u8]]) {
        for bytes in strings {
            self.0.write_usize(bytes.len());
            self.0.write(bytes);
        }
    }

    /// The hash so far.
    #[must_use]
    pub fn value(&self) -> u64 {
        self.0.finish()
    }
}
