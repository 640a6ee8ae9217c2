//! Why a link looks at a key.

use serde::{Deserialize, Serialize};

/// Why a key is looked at. Each reason includes the work of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum SyncReason {
    /// A periodic comparison has found the destination behind.
    Check,
    /// It has changed.
    Change,
    /// The destination may have nothing of it, not even the versions that are replicas here.
    Copy,
}
