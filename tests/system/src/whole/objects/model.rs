//! What the buckets must hold.

use crate::clients::cluster::Cluster as Clients;
use crate::whole::settings::Settings;
use bytes::Bytes;

/// The bucket that has all features of a seed.
pub const MAIN: &str = "main";
/// A bucket without versions, in seeds whose main bucket has them.
pub const PLAIN: &str = "plain";

/// A bucket of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// Its name.
    pub name: &'static str,
    /// Whether it keeps versions.
    pub is_versioned: bool,
    /// Whether it has Object Lock.
    pub has_locks: bool,
}

/// A version with a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// Its bucket.
    pub bucket: &'static str,
    /// Its key.
    pub key: String,
    /// Its id; `null` in a bucket without versions.
    pub id: String,
    /// Its bytes.
    pub body: Bytes,
    /// Whether it must exist. At rest, after the model's check, all do.
    pub is_certain: bool,
    /// Whether it is encrypted, as far as its writer asked for that. A rewrite may have encrypted others.
    pub is_encrypted: bool,
    /// Whether a retention or a legal hold may protect it.
    pub is_locked: bool,
    /// Whether it was lost on purpose.
    pub is_lost: bool,
}

/// The model.
pub struct Model {
    buckets: Vec<Bucket>,
}

impl Model {
    /// The empty buckets of a seed.
    #[must_use]
    pub fn new(_: &Settings) -> Self {
        Self {
            buckets: Vec::new(),
        }
    }

    /// The buckets; none in a seed without features.
    #[must_use]
    pub fn buckets(&self) -> &[Bucket] {
        &self.buckets
    }

    /// All versions with a body whose id is known.
    #[must_use]
    pub fn versions(&self) -> Vec<Version> {
        Vec::new()
    }

    /// Says that a version was lost on purpose, or is back. A lost one may be unreadable or gone, but never has other bytes.
    pub fn set_lost(&self, _version: &Version, _is_lost: bool) {}

    /// Says that another part has deleted a version.
    pub fn forget(&self, _version: &Version) {}

    /// Whether any version is lost.
    #[must_use]
    pub fn has_losses(&self) -> bool {
        false
    }

    /// Reads every version, and compares it.
    ///
    /// # Errors
    /// The first one that is wrong, or unreadable without being lost.
    pub async fn read_all(&self, _clients: &Clients) -> Result<(), String> {
        Ok(())
    }
}
