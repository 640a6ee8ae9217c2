//! Whether objects have versions, and how clients name one.

use super::error::{ErrorCode, S3Error};
use super::names::{VersionId, invalid_id};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::KeyState;

/// No version is made after the year 2200.
const MADE_MS_MAX: u64 = 7_258_118_400_000;

/// What happens to an object when another replaces it
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/Versioning.html>).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Versioning {
    /// It is removed. This holds until versioning is enabled, and never again afterwards.
    #[default]
    Unversioned,
    /// It stays, as an older version.
    Enabled,
    /// The null version is removed; all others stay.
    Suspended,
}

impl Versioning {
    /// As S3 shows it.
    #[must_use]
    pub const fn status(self) -> Option<&'static str> {
        match self {
            Self::Unversioned => None,
            Self::Enabled => Some("Enabled"),
            Self::Suspended => Some("Suspended"),
        }
    }
}

/// A version's id as it is stored, in text: 32 characters, like S3's own.
#[must_use]
pub fn id_text(id: Ballot) -> String {
    URL_SAFE_NO_PAD.encode(id.to_bytes())
}

impl VersionId {
    /// How clients name a version.
    #[must_use]
    pub fn of(version: Version, original_id: Option<&str>) -> Self {
        if version.is_null {
            Self::Null
        } else {
            Self::Id(original_id.map_or_else(|| id_text(version.id), str::to_owned))
        }
    }

    /// How clients name the version that a state holds.
    #[must_use]
    pub fn of_state(state: &KeyState) -> Option<Self> {
        Some(Self::of(state.versions().newest?, state.original_id()))
    }

    /// Whether it is the id of the version that a state holds. The stored id of an imported version is not.
    #[must_use]
    pub fn names(&self, state: &KeyState) -> bool {
        Self::of_state(state).as_ref() == Some(self)
    }

    /// The version that it names, as far as the key's register can tell: one that is not the newest may be gone.
    #[must_use]
    pub fn find(&self, versions: &Versions) -> Option<Ballot> {
        match self {
            Self::Null => versions.null_version(),
            Self::Id(text) => {
                let id = stored_id(text)?;
                (versions.null_version() != Some(id)).then_some(id)
            }
        }
    }

    /// Whether the id looks as if it was never issued. It may still be real, if its version was imported, or created while all
    /// clocks were far ahead.
    #[must_use]
    pub fn is_foreign(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Id(text) => stored_id(text).is_none_or(|id| id.time.ms() > MADE_MS_MAX),
        }
    }

    /// The error if the key has no such version: `NoSuchVersion`, or `InvalidArgument` for a foreign id.
    #[must_use]
    pub fn unknown(&self, key: &ObjectKey) -> S3Error {
        if self.is_foreign() {
            self.invalid()
        } else {
            self.not_found(key)
        }
    }

    /// `InvalidArgument`.
    #[must_use]
    pub fn invalid(&self) -> S3Error {
        invalid_id("Invalid version id specified", self.as_str())
    }

    /// `NoSuchVersion`.
    #[must_use]
    pub fn not_found(&self, key: &ObjectKey) -> S3Error {
        S3Error::new(ErrorCode::NoSuchVersion)
            .with_extra("Key", key.as_str())
            .with_extra("VersionId", self.as_str())
    }
}

/// Reads what [`id_text`] wrote.
#[must_use]
pub fn stored_id(text: &str) -> Option<Ballot> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    Some(Ballot::from_bytes(bytes.try_into().ok()?))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;

    #[test]
    fn an_id_reads_back_and_the_null_version_has_none() {
        let id = Ballot::last_at(Timestamp::from_ms(1_800_000_000_000));
        let version = |is_null| Version {
            id,
            is_null,
            made_ms: 1,
        };
        let named = VersionId::of(version(false), None);
        assert_eq!(VersionId::parse(named.as_str()).unwrap(), named);
        let versions = |is_null| Versions::default().put(version(is_null)).next;
        assert_eq!(named.find(&versions(false)), Some(id));
        assert_eq!(named.find(&versions(true)), None);
        assert_eq!(VersionId::Null.find(&versions(true)), Some(id));
        assert_eq!(VersionId::Null.find(&versions(false)), None);
        let other = VersionId::parse("AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQ.").unwrap();
        assert_eq!(other.find(&versions(false)), None);
    }

    #[test]
    fn an_id_that_nobody_gave_out_is_no_argument() {
        let key = ObjectKey::parse("k").unwrap();
        let unknown = |id: &str| VersionId::parse(id).unwrap().unknown(&key).code;
        assert_eq!(
            unknown("AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQK"),
            ErrorCode::NoSuchVersion
        );
        assert_eq!(unknown("null"), ErrorCode::NoSuchVersion);
        for foreign in [
            "zz",
            "v5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQKA",
            "AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQ.",
        ] {
            assert_eq!(unknown(foreign), ErrorCode::InvalidArgument);
        }
    }
}
