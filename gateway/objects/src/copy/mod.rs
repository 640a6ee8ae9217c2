//! Copies bodies. Objects never share chunks, so deleting one object never has to check another. But a new chunk can be a *link*,
//! which shares its bytes on disk with an existing chunk.
//!
//! A link has the same ciphertext as its source, so a body that contains links must use the source's data key. The module `keys`
//! decides when that is allowed.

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

/// The reason that is reported when a copy cannot share its source's chunks on disk because they are gone. The copy then falls
/// back to an ordinary read, which finds rewritten chunks, reads from a tier, or reports the damage.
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

/// Returns why a copy of this object cannot share its chunks on disk, for example because the body is in a remote tier. Returns
/// `None` if the body has encrypted chunks in the cluster, which could be shared.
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
