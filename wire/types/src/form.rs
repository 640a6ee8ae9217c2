//! Stored forms added after the first release: how a reader knows that it must not ignore one, and when one may be written.
//!
//! New fields of a state travel in its [`Extensions`], by tag. A release copies unknown tags below 256 unchanged. Any higher tag
//! is a [`ExtensionTag`]: its high byte is the feature level that the cluster must reach before anything writes it. A state's version
//! byte is one more than the highest level among its tags. So a release from before that level refuses the whole state, and one
//! that supports the level but not the form refuses it by the tag. No release misreads such a state, collects what it refers to,
//! or overwrites it.
//!
//! To add a form, define a constant here and list it in [`ExtensionTag::ALL`]. Use [`Level::NEWEST`] if no release supports that level
//! yet, and the next level otherwise. Check [`ExtensionTag::may_be_written`] before writing one.

use crate::manifest::{DecodeError, Extensions};
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;

/// A stored form that the first release cannot read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExtensionTag {
    level: Level,
    number: u8,
}

impl ExtensionTag {
    /// The storage class of an object or an upload, by S3's name.
    pub const STORAGE_CLASS: Self = Self::new(Level(1), 1);
    /// The tags of an object, an upload or a bucket.
    pub const TAGS: Self = Self::new(Level(1), 2);
    /// What a key's state records about its versions.
    pub const VERSIONS: Self = Self::new(Level(1), 3);
    /// Changes to a key's older versions that their rows may not show yet.
    pub const OVERRIDES: Self = Self::new(Level(3), 1);
    /// Whether a bucket's objects have versions.
    pub const BUCKET_VERSIONING: Self = Self::new(Level(1), 4);
    /// The retention date and mode of an object or an upload.
    pub const RETENTION: Self = Self::new(Level(1), 5);
    /// Whether an object or an upload is under a legal hold.
    pub const LEGAL_HOLD: Self = Self::new(Level(1), 6);
    /// The object lock of a bucket.
    pub const BUCKET_LOCK: Self = Self::new(Level(1), 7);
    /// The time before which no replica accepts a key's state.
    pub const NOT_BEFORE: Self = Self::new(Level(1), 9);
    /// The lifecycle rules of a bucket.
    pub const LIFECYCLE: Self = Self::new(Level(1), 8);

    /// The CORS rules of a bucket.
    pub const CORS: Self = Self::new(Level(1), 40);
    /// The website configuration of a bucket.
    pub const WEBSITE: Self = Self::new(Level(1), 41);
    /// The quota of a bucket.
    pub const QUOTA: Self = Self::new(Level(1), 70);
    /// The rate limit of a bucket or an access key.
    pub const RATE_LIMIT: Self = Self::new(Level(1), 71);
    /// The policy of a bucket, as it was set.
    pub const BUCKET_POLICY: Self = Self::new(Level(1), 22);
    /// The public access block of a bucket.
    pub const PUBLIC_ACCESS_BLOCK: Self = Self::new(Level(1), 23);
    /// The access control list of an object, an upload or a bucket.
    pub const ACCESS_LIST: Self = Self::new(Level(1), 20);
    /// Who owns the objects of a bucket.
    pub const OBJECT_OWNERSHIP: Self = Self::new(Level(1), 21);
    /// The terms of an access key: its owner, its expiry and its restrictions.
    pub const KEY_TERMS: Self = Self::new(Level(1), 90);
    /// Who may assume a role, and for how long.
    pub const ROLE_TERMS: Self = Self::new(Level(1), 91);

    /// The forms that this release reads and writes.
    pub const ALL: &[Self] = &[
        Self::STORAGE_CLASS,
        Self::TAGS,
        Self::VERSIONS,
        Self::OVERRIDES,
        Self::BUCKET_VERSIONING,
        Self::RETENTION,
        Self::LEGAL_HOLD,
        Self::BUCKET_LOCK,
        Self::NOT_BEFORE,
        Self::LIFECYCLE,
        Self::CORS,
        Self::WEBSITE,
        Self::QUOTA,
        Self::RATE_LIMIT,
        Self::BUCKET_POLICY,
        Self::PUBLIC_ACCESS_BLOCK,
        Self::ACCESS_LIST,
        Self::OBJECT_OWNERSHIP,
        Self::KEY_TERMS,
        Self::ROLE_TERMS,
    ];

    /// A form of a level, 1 or more. A level's numbers are never reused.
    #[must_use]
    pub const fn new(level: Level, number: u8) -> Self {
        Self { level, number }
    }

    /// The tag of its extension.
    #[must_use]
    pub const fn tag(self) -> u16 {
        u16::from_be_bytes([self.level.0, self.number])
    }

    /// The level that it needs.
    #[must_use]
    pub const fn level(self) -> Level {
        self.level
    }

    /// Whether it may be written: whether, according to `layout`, every process of the cluster can read it.
    #[must_use]
    pub fn may_be_written(self, layout: &Layout) -> bool {
        layout.level >= self.level
    }
}

/// No two forms may share a tag.
const _: () = {
    let mut one = 0;
    while one < ExtensionTag::ALL.len() {
        let mut other = 0;
        while other < one {
            assert!(ExtensionTag::ALL[one].tag() != ExtensionTag::ALL[other].tag());
            other += 1;
        }
        one += 1;
    }
};

/// The version byte of a state with these extensions.
pub fn version_of<'a>(extensions: impl IntoIterator<Item = &'a Extensions>) -> u8 {
    let tags = extensions.into_iter().flatten().map(|(tag, _)| *tag);
    let levels = tags.map(|tag| tag.to_be_bytes()[0]);
    levels.max().unwrap_or(0).saturating_add(1)
}

/// The feature level that a state needs, by its first byte; `None` if it is not a state.
#[must_use]
pub fn level_of(state: &[u8]) -> Option<Level> {
    state.first()?.checked_sub(1).map(Level)
}

/// Refuses a version byte whose level this release does not support.
///
/// # Errors
/// [`DecodeError::Version`].
pub fn check_version(version: u8) -> Result<(), DecodeError> {
    match version.checked_sub(1) {
        Some(level) if Level(level) <= Level::NEWEST => Ok(()),
        _ => Err(DecodeError::Version(version)),
    }
}

/// Refuses extensions that must be understood and are not among `known`.
///
/// # Errors
/// [`DecodeError::Form`].
pub fn check_forms<'a>(
    extensions: impl IntoIterator<Item = &'a Extensions>,
    known: &[ExtensionTag],
) -> Result<(), DecodeError> {
    let mut tags = extensions.into_iter().flatten().map(|(tag, _)| *tag);
    let is_unknown = |tag: &u16| *tag > 0xff && !known.iter().any(|form| form.tag() == *tag);
    match tags.find(is_unknown) {
        None => Ok(()),
        Some(tag) => Err(DecodeError::Form(tag)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn every_form_has_a_tag_of_its_own() {
        let tags: HashSet<u16> = ExtensionTag::ALL.iter().map(|form| form.tag()).collect();
        assert_eq!(tags.len(), ExtensionTag::ALL.len());
    }
}
