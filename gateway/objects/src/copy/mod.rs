//! Copies bodies. Objects never share chunks, so deleting one object never has to check another. But a new chunk can be a *link*,
//! which shares its bytes on disk with an existing chunk.
//!
//! A link has its source's ciphertext, so a body with links has its source's data key. `keys` decides when that is allowed.

mod digests;
pub(crate) mod keys;
mod range;
mod version;

use crate::SourceObject;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{CopyError, MoveReason};
use ringfort_types::data_key::BodyKey;
use ringfort_types::manifest::{BodyList, ObjectHead};
use ringfort_wire::message::LinkObstacle;

/// The reason for copying bytes when the source's chunks are gone. The copy then falls back to an ordinary read, which finds
/// rewritten chunks, reads from a tier, or reports the damage.
const UNREADABLE: MoveReason = MoveReason::Declined(LinkObstacle::Missing);

/// The source's chunks and parts if a copy may link to them (share their bytes on disk), or else the reason why it must copy all
/// bytes.
pub(crate) type LinkSource = Result<BodyList, MoveReason>;

impl SourceObject {
    /// The source's data key, if its body is encrypted.
    pub(crate) fn body_key(&self) -> Option<&BodyKey> {
        self.version.cipher.key.as_ref()
    }
}

/// Returns the reason why a body has no encrypted chunks in the cluster to link to, or `None` if it has some.
fn lack_of_chunks(head: &ObjectHead) -> Option<MoveReason> {
    if head.only_tiered().is_some() {
        Some(MoveReason::Tier)
    } else if head.body.is_inline() {
        Some(MoveReason::Small)
    } else {
        head.body.key().is_none().then_some(MoveReason::Unsealed)
    }
}

fn copy_failure(error: CopyError) -> OperationError {
    match error {
        CopyError::Read(error) => error.into(),
        CopyError::Write(error) => error.into(),
    }
}
