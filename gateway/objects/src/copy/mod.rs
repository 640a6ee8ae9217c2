//! Copies bodies. Keys never share chunks, so deleting one never has to check another; but a disk may share their bytes.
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

/// The source's chunks are gone. An ordinary read follows a rewrite that has replaced them, turns to a tier, or reports the damage.
const UNREADABLE: MoveReason = MoveReason::Declined(LinkObstacle::Missing);

/// The chunks and parts of a source that a copy may link to, or why it moves all bytes.
pub(crate) type LinkSource = Result<BodyList, MoveReason>;

impl SourceObject {
    /// Its data key, if it is sealed.
    pub(crate) fn body_key(&self) -> Option<&BodyKey> {
        self.version.cipher.key.as_ref()
    }
}

/// Why a body has no sealed chunks in the cluster; `None` if it has.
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
