//! What a Ringfort tells a sender about a key.

use crate::protocol::message::VersionEntry;
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_types::merge::{Merges, SiteId};
use serde::{Deserialize, Serialize};

/// For how many versions a request may ask. Each costs a read.
pub(crate) const ORIGINS_MAX: usize = 256;

/// A key at the receiver.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeySurvey {
    pub(crate) site: SiteId,
    pub(crate) now_ms: u64,
    /// Whether the receiver replicates the key too.
    pub(crate) is_two_way: bool,
    /// Whether its cluster has ever been recovered.
    pub(crate) was_recovered: bool,
    /// Read before the versions, so that an insertion which they lack fails the next one.
    pub(crate) merges: Merges,
    /// The newest versions, oldest first.
    pub(crate) versions: Vec<VersionEntry>,
}

/// An object at the paired site.
#[derive(Serialize, Deserialize)]
pub(crate) struct CopyFacts {
    /// Whether the site that asks has had it.
    pub(crate) was_exchanged: bool,
    pub(crate) encryption: Option<ManagedEncryption>,
}

#[cfg(test)]
ringfort_pins::pin!("replication-survey", types: [KeySurvey, CopyFacts]);
