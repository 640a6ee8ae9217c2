//! Stored forms added after the first release: how a reader knows that it must not ignore one, and when one may be written.
//!
//! New fields of a state travel in its [`Extensions`], by tag. A release copies unknown tags below 256 unchanged. Any higher tag
//! names a form: its high byte is the feature level that the cluster must reach before anything writes it. A state's version
//! byte is one more than the highest level among its tags. So a release from before that level refuses the whole state, and one
//! that supports the level but not the form refuses it by the tag. No release misreads such a state, collects what it refers to,
//! or overwrites it.
//!
//! To add a form, add a line to the table below. Use [`Level::NEWEST`] if no release supports that level
//! yet, and the next level otherwise. Check [`ExtensionTag::may_be_written`] before writing one.

use crate::manifest::{DecodeError, Extensions};
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;

/// Identifies an extension, and the feature level that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExtensionTag {
    level: Level,
    number: u8,
}

macro_rules! extension_tags {
    ($($(#[$doc:meta])* $name:ident = $level:literal / $number:literal;)+) => {
        impl ExtensionTag {
            $($(#[$doc])* pub const $name: Self = Self::new(Level($level), $number);)+

            /// The forms that this release reads and writes.
            pub const ALL: &[Self] = &[$(Self::$name),+];
        }
    };
}

// Name = feature level / number.
extension_tags! {
    /// The storage class of an object or an upload, by S3's name.
    STORAGE_CLASS = 1 / 1;
    /// The tags of an object, an upload or a bucket.
    TAGS = 1 / 2;
    /// What a key's state records about its versions.
    VERSIONS = 1 / 3;
    /// The bodies of a key that are being rewritten, or that a rewrite has replaced.
    REWRITES = 3 / 100;
    /// Whether a bucket's objects have versions.
    BUCKET_VERSIONING = 1 / 4;
    /// The retention date and mode of an object or an upload.
    RETENTION = 1 / 5;
    /// Whether an object or an upload is under a legal hold.
    LEGAL_HOLD = 1 / 6;
    /// The object lock of a bucket.
    BUCKET_LOCK = 1 / 7;
    /// The lifecycle rules of a bucket.
    LIFECYCLE = 1 / 8;
    /// The transitions of a bucket's lifecycle rules.
    LIFECYCLE_TRANSITIONS = 3 / 170;
    /// The events of a key that may not be published yet.
    OUTBOX = 3 / 180;
    /// The change feed of a bucket.
    BUCKET_FEED = 3 / 181;
    /// The time before which no replica accepts a key's state.
    NOT_BEFORE = 1 / 9;
    /// The access control list of an object, an upload or a bucket.
    ACCESS_LIST = 1 / 20;
    /// Who owns the objects of a bucket.
    OBJECT_OWNERSHIP = 1 / 21;
    /// The policy of a bucket, as it was set.
    BUCKET_POLICY = 1 / 22;
    /// The public access block of a bucket.
    PUBLIC_ACCESS_BLOCK = 1 / 23;
    /// The CORS rules of a bucket.
    CORS = 1 / 40;
    /// The website configuration of a bucket.
    WEBSITE = 1 / 41;
    /// The quota of a bucket.
    QUOTA = 1 / 70;
    /// The rate limit of a bucket or an access key.
    RATE_LIMIT = 1 / 71;
    /// The rate limit of an account.
    ACCOUNT_RATE_LIMIT = 4 / 71;
    /// The terms of an access key: its owner, its expiry and its restrictions.
    KEY_TERMS = 1 / 90;
    /// Who may assume a role, and for how long.
    ROLE_TERMS = 1 / 91;
    /// Changes to a key's older versions that their rows may not show yet.
    OVERRIDES = 3 / 1;
    /// The id that a version had in another store.
    ORIGINAL_ID = 3 / 130;
    /// The version that an alias leads to.
    ALIASED_VERSION = 3 / 131;
    /// The aliases of a key's removed versions.
    REMOVED_ALIASES = 3 / 132;
    /// Whether a bucket is being imported, or was.
    BUCKET_IMPORT = 3 / 133;
    /// The replication rules of a bucket.
    REPLICATION = 3 / 200;
    /// Present once a bucket may hold replicas.
    BUCKET_REPLICAS = 3 / 201;
    /// Which of two sites accepts writes to a bucket.
    BUCKET_ROLE = 4 / 210;
    /// How often a bucket's snapshots are taken, and how many stay.
    SNAPSHOT_SCHEDULE = 4 / 235;
    /// Whether an object is a replica, and which destinations have it.
    REPLICATION_STATE = 3 / 202;
    /// The sites that a replica came through.
    VERSION_ORIGIN = 4 / 200;
    /// The replicas that were inserted into a key's history, or withdrawn from it.
    MERGES = 4 / 201;
    /// What orders the changes of an object's tags between sites.
    TAG_STAMP = 4 / 202;
    /// The same for its legal hold.
    HOLD_STAMP = 4 / 203;
    /// The same for its ACL.
    ACL_STAMP = 5 / 200;
    /// Present until the paired site has an object's last change of its ACL.
    ACL_UNSENT = 5 / 201;
    /// What tells a bucket from itself before its site was last paired.
    BUCKET_INCARNATION = 5 / 202;
    /// The tags that an object's copies may still have.
    EARLIER_TAGS = 4 / 204;
    /// What was last written under a key in stores that are no Ringforts.
    COPY_CURSORS = 4 / 205;
    /// The snapshots of a bucket.
    BUCKET_SNAPSHOTS = 4 / 230;
    /// The generations under which a version was written and replaced.
    VERSION_STAMP = 4 / 231;
    /// The versions that have left a key, and that only snapshots show.
    HIDDEN_VERSIONS = 5 / 230;
    /// What a bucket records about its snapshots besides their list.
    SNAPSHOT_NOTES = 5 / 231;
    /// How a client named the KMS key of an object or an upload.
    KMS_LABEL = 3 / 70;
    /// The default encryption of a bucket.
    BUCKET_ENCRYPTION = 3 / 71;
    /// The key that seals the parts of an upload.
    UPLOAD_KEY = 3 / 80;
    /// Where the key of an upload or of its part comes from.
    KEY_ORIGIN = 4 / 80;
    /// The secret of a catalog record, sealed under the master key.
    SEALED_SECRET = 3 / 90;
    /// The name of a destination, and the accounts that it is offered to.
    DESTINATION = 3 / 190;
    /// The event notifications of a bucket.
    NOTIFICATIONS = 3 / 191;
    /// The body of an object in a tier.
    TIERED_BODY = 3 / 220;
    /// The state of an object's RestoreObject request.
    TIER_RESTORE = 3 / 221;
}

impl ExtensionTag {
    /// A tag that older releases preserve without reading it. It needs to be unique only within one kind of value.
    #[must_use]
    pub const fn optional(number: u8) -> Self {
        Self::new(Level(0), number)
    }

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
    let tags = extensions
        .into_iter()
        .flat_map(|list| list.iter())
        .map(|(tag, _)| *tag);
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
    let mut tags = extensions
        .into_iter()
        .flat_map(|list| list.iter())
        .map(|(tag, _)| *tag);
    let is_unknown = |tag: &u16| *tag > 0xff && !known.iter().any(|form| form.tag() == *tag);
    match tags.find(is_unknown) {
        None => Ok(()),
        Some(tag) => Err(DecodeError::Form(tag)),
    }
}
