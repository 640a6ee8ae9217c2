//! Finds free names. IAM's ignore case, and allow fewer characters than MinIO's.

use ringfort_catalog::identity_rules::substitute_name;
use ringfort_catalog::is_name_char;
use std::collections::BTreeSet;

const DIGEST_CHARS: usize = 8;

/// The names of an account's users, groups or policies.
#[derive(Clone)]
pub(crate) struct Names {
    /// In lower case.
    taken: BTreeSet<String>,
    count: usize,
    count_max: usize,
    bytes_max: usize,
}

impl Names {
    pub(crate) fn new<'a>(
        existing: impl Iterator<Item = &'a str>,
        count_max: usize,
        bytes_max: usize,
    ) -> Self {
        let taken: BTreeSet<_> = existing.map(str::to_ascii_lowercase).collect();
        Self {
            count: taken.len(),
            taken,
            count_max,
            bytes_max,
        }
    }

    pub(super) fn reserve(&mut self, name: &str) {
        self.taken.insert(name.to_ascii_lowercase());
    }

    pub(super) fn is_taken(&self, name: &str) -> bool {
        self.taken.contains(&name.to_ascii_lowercase())
    }

    /// Whether this name is valid, and not taken.
    pub(super) fn is_free(&self, name: &str) -> bool {
        !self.is_taken(name)
            && (1..=self.bytes_max).contains(&name.len())
            && name.chars().all(is_name_char)
    }

    /// Takes this name, or a similar one. The choice is the same on every attempt.
    pub(crate) fn claim(&mut self, wanted: &str) -> Result<String, String> {
        if self.count >= self.count_max {
            return Err(format!(
                "an account can have at most {} of these",
                self.count_max
            ));
        }
        let mut name = wanted.to_owned();
        while !self.is_free(&name) {
            name = substitute_name(wanted, &name, self.bytes_max);
        }
        self.reserve(&name);
        self.count += 1;
        Ok(name)
    }
}

pub(super) fn digest(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..DIGEST_CHARS].to_owned()
}
