//! Stored forms added after the first release: how a reader knows that it must not ignore one, and when one may be written.
//!
//! New fields of a state travel in its [`Extensions`], by tag. A release copies unknown tags below 256 unchanged. Any higher tag
//! names a form: its high byte is the feature level that the cluster must reach before anything writes it. A state's version
//! byte is one more than the highest level among its tags. So a release from before that level refuses the whole state, and one
//! that supports the level but not the form refuses it by the tag. No release misreads such a state, collects what it refers to,
//! or overwrites it.
//!
//! To add a form, add a line to the table below. Use [`Level::NEWEST`] if no release supports that level
//! yet, and the next level otherwise. Write it only once the cluster has reached its [level](ExtensionTag::level).

use crate::manifest::{DecodeError, Extensions};
use ringfort_ring::level::Level;

/// Identifies an extension, and the feature level that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExtensionTag {
    level: Level,
    number: u8,
}

/// What a pair of sites does with an extension of a version or of a bucket (docs/internals/design/site.md). The records of
/// identities are copied whole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mirroring {
    /// Both sites must store the same bytes.
    Copied,
    /// It must mean the same at both sites. `MirrorView`, a listing or the bucket's set-up says what it means.
    Compared,
    /// Each site has its own value.
    Local,
}

macro_rules! extension_tags {
    ($($(#[$doc:meta])* $name:ident = $level:literal / $number:literal, $mirroring:ident;)+) => {
        impl ExtensionTag {
            $($(#[$doc])* pub const $name: Self = Self::new(Level($level), $number);)+

            /// The forms that this release reads and writes.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// What a pair of sites does with a stored tag, or `None` if this release does not know it.
            pub const fn mirroring(tag: u16) -> Option<Mirroring> {
                match tag.to_be_bytes() {
                    $([$level, $number] => Some(Mirroring::$mirroring),)+
                    [0, number] => optional_mirroring(number),
                    _ => None,
                }
            }
        }
    };
}

/// Declares the optional tags. `tests/stored/pins` shows what each of them holds.
const fn optional_mirroring(number: u8) -> Option<Mirroring> {
    match number {
        // The principals of a policy, and parts of identities.
        50..=53 | 80 => Some(Mirroring::Copied),
        // Who has set a quota, the settings that are switched off, and a bucket's origin.
        54 | 100 | 101 | 140 => Some(Mirroring::Compared),
        // What a site notes about its own storage, uploads, keys, imports, restores and links.
        1 | 40 | 41 | 60 | 61 | 70 | 81 | 82 | 102 | 120 | 130 | 141..=143 | 146 | 147 | 220 => {
            Some(Mirroring::Local)
        }
        _ => None,
    }
}

// Name = feature level / number, what a pair of sites does with it.
extension_tags! {
    /// The storage class of an object or an upload, by S3's name.
    STORAGE_CLASS = 1 / 1, Local;
    /// The tags of an object, an upload or a bucket.
    TAGS = 1 / 2, Compared;
    /// What a key's state records about its versions.
    VERSIONS = 1 / 3, Compared;
    /// The bodies of a key that are being rewritten, or that a rewrite has replaced.
    REWRITES = 3 / 100, Local;
    /// Whether a bucket's objects have versions.
    BUCKET_VERSIONING = 1 / 4, Compared;
    /// The retention date and mode of an object or an upload.
    RETENTION = 1 / 5, Compared;
    /// Whether an object or an upload is under a legal hold.
    LEGAL_HOLD = 1 / 6, Compared;
    /// The object lock of a bucket.
    BUCKET_LOCK = 1 / 7, Compared;
    /// The lifecycle rules of a bucket.
    LIFECYCLE = 1 / 8, Compared;
    /// The transitions of a bucket's lifecycle rules.
    LIFECYCLE_TRANSITIONS = 3 / 170, Compared;
    /// The events of a key that may not be published yet.
    OUTBOX = 3 / 180, Local;
    /// The change feed of a bucket.
    BUCKET_FEED = 3 / 181, Compared;
    /// The time before which no replica accepts a key's state.
    NOT_BEFORE = 1 / 9, Local;
    /// The access control list of an object, an upload or a bucket.
    ACCESS_LIST = 1 / 20, Copied;
    /// Who owns the objects of a bucket.
    OBJECT_OWNERSHIP = 1 / 21, Copied;
    /// The policy of a bucket, as it was set.
    BUCKET_POLICY = 1 / 22, Copied;
    /// The text in MinIO's dialect that a bucket's policy was translated from.
    BUCKET_POLICY_SOURCE = 7 / 22, Copied;
    /// Present if Ringfort has turned a bucket's versioning on for a purpose of its own, in an account with MinIO's policies.
    UNASKED_VERSIONING = 7 / 23, Copied;
    /// The public access block of a bucket.
    PUBLIC_ACCESS_BLOCK = 1 / 23, Copied;
    /// The CORS rules of a bucket.
    CORS = 1 / 40, Compared;
    /// The website configuration of a bucket.
    WEBSITE = 1 / 41, Compared;
    /// Which of a bucket's new objects are compressed.
    BUCKET_COMPRESSION = 7 / 40, Compared;
    /// The length of an object or a part after compression.
    COMPRESSED_BODY = 7 / 41, Local;
    /// The quota of a bucket.
    QUOTA = 1 / 70, Compared;
    /// The rate limit of a bucket or an access key.
    RATE_LIMIT = 1 / 71, Compared;
    /// The rate limit of an account.
    ACCOUNT_RATE_LIMIT = 4 / 71, Copied;
    /// The terms of an access key: its owner, its expiry and its restrictions.
    KEY_TERMS = 1 / 90, Copied;
    /// Who may assume a role, and for how long.
    ROLE_TERMS = 1 / 91, Copied;
    /// The provider that vouches for a user, and what it last said.
    PERSON = 6 / 90, Copied;
    /// The provider's groups whose members are in a group.
    GROUP_LINKS = 6 / 91, Copied;
    /// Changes to a key's older versions that their rows may not show yet.
    OVERRIDES = 3 / 1, Local;
    /// The id that a version had in another store.
    ORIGINAL_ID = 3 / 130, Compared;
    /// The version that an alias leads to.
    ALIASED_VERSION = 3 / 131, Local;
    /// The aliases of a key's removed versions.
    REMOVED_ALIASES = 3 / 132, Local;
    /// Whether a bucket is being imported, or was.
    BUCKET_IMPORT = 3 / 133, Local;
    /// The replication rules of a bucket.
    REPLICATION = 3 / 200, Local;
    /// Present once a bucket may hold replicas.
    BUCKET_REPLICAS = 3 / 201, Local;
    /// Which of two sites accepts writes to a bucket.
    BUCKET_ROLE = 4 / 210, Local;
    /// The names and the former owner of a copy that no longer follows the paired site.
    BUCKET_KEPT = 6 / 210, Local;
    /// How often a bucket's snapshots are taken, and how many stay.
    SNAPSHOT_SCHEDULE = 4 / 235, Local;
    /// Whether an object is a replica, and which destinations have it.
    REPLICATION_STATE = 3 / 202, Local;
    /// The sites that a replica came through.
    VERSION_ORIGIN = 4 / 200, Local;
    /// The replicas that were inserted into a key's history, or withdrawn from it.
    MERGES = 4 / 201, Local;
    /// What orders the changes of an object's tags between sites.
    TAG_STAMP = 4 / 202, Local;
    /// The same for its legal hold.
    HOLD_STAMP = 4 / 203, Local;
    /// The same for its ACL.
    ACL_STAMP = 5 / 200, Local;
    /// The same for its retention.
    RETENTION_STAMP = 6 / 200, Local;
    /// The retention that a follower's own default gave to a replica.
    OWN_RETENTION = 6 / 201, Local;
    /// Present until the paired site has an object's last change of its ACL.
    ACL_UNSENT = 5 / 201, Local;
    /// What tells a bucket from itself before its site was last paired.
    BUCKET_INCARNATION = 5 / 202, Local;
    /// The tags that an object's copies may still have.
    EARLIER_TAGS = 4 / 204, Local;
    /// What was last written under a key in stores that are no Ringforts.
    COPY_CURSORS = 4 / 205, Local;
    /// The copy cursors that a key had when its last version was removed.
    FORMER_CURSORS = 6 / 205, Local;
    /// The snapshots of a bucket.
    BUCKET_SNAPSHOTS = 4 / 230, Local;
    /// The generations under which a version was written and replaced.
    VERSION_STAMP = 4 / 231, Local;
    /// The versions that have left a key, and that only snapshots show.
    HIDDEN_VERSIONS = 5 / 230, Local;
    /// Present if a key's hidden versions count towards no quota.
    HIDDEN_UNCHARGED = 6 / 230, Local;
    /// What a bucket records about its snapshots besides their list.
    SNAPSHOT_NOTES = 5 / 231, Local;
    /// How a client named the KMS key of an object or an upload.
    KMS_LABEL = 3 / 70, Compared;
    /// The default encryption of a bucket.
    BUCKET_ENCRYPTION = 3 / 71, Compared;
    /// The key that seals the parts of an upload.
    UPLOAD_KEY = 3 / 80, Local;
    /// Where the key of an upload or of its part comes from.
    KEY_ORIGIN = 4 / 80, Local;
    /// The secret of a catalog record, sealed under the master key.
    SEALED_SECRET = 3 / 90, Compared;
    /// The name of a destination, and the accounts that it is offered to.
    DESTINATION = 3 / 190, Local;
    /// The event notifications of a bucket.
    NOTIFICATIONS = 3 / 191, Compared;
    /// The body of an object in a tier.
    TIERED_BODY = 3 / 220, Local;
    /// The state of an object's RestoreObject request.
    TIER_RESTORE = 3 / 221, Local;
}

impl ExtensionTag {
    /// A tag that older releases preserve without reading it. It needs to be unique only within one kind of value.
    ///
    /// # Panics
    /// Unless `optional_mirroring` declares the number. So a constant with an undeclared tag does not compile.
    pub const fn optional(number: u8) -> Self {
        assert!(optional_mirroring(number).is_some(), "undeclared tag");
        Self::new(Level(0), number)
    }

    /// A form of a level, 1 or more. A level's numbers are never reused.
    pub const fn new(level: Level, number: u8) -> Self {
        Self { level, number }
    }

    /// The tag of its extension.
    pub const fn tag(self) -> u16 {
        u16::from_be_bytes([self.level.0, self.number])
    }

    /// The level that it needs.
    pub const fn level(self) -> Level {
        self.level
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
