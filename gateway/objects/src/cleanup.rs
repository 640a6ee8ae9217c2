//! Frees the chunks and stored metadata that a committed change has made obsolete. This runs in the background, and garbage
//! collection frees whatever it misses (docs/internals/design/bodies.md).

use crate::multipart::part::PartMutation;
use crate::mutation::keeps_versions;
use crate::{ObjectHandle, PendingChunks, System};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use ringfort_coordinator::ListedPart;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::WriteCondition;
use ringfort_types::id::{ChunkId, RowKey, UploadId};
use ringfort_types::manifest::{ChunkRef, KeyState};
use ringfort_wire::task::spawn_boxed;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

/// How many parts of an ended multipart upload have their metadata cleared concurrently. The number is low so that the clean-up
/// does not slow clients down.
const CLEARED_AT_ONCE: usize = 4;

/// How long to wait before deleting the unused chunks of an upload, because a read of them may still be running.
const GRACE: Duration = Duration::from_secs(60);

impl ObjectHandle<'_> {
    /// Deletes the chunks of the version that a write has overwritten or removed, once current readers have had time to finish.
    /// `replaced` is the key's state before the write, and `written` is its state afterwards.
    pub(crate) fn free_displaced(&self, written: &KeyState, replaced: &KeyState) {
        if keeps_versions(self.bucket, Some(replaced)) {
            let versions = written.versions();
            let Some((removed, newest)) = versions.removed.zip(versions.newest) else {
                return;
            };
            if replaced.versions().newest.map(|newest| newest.id) != Some(removed) {
                return self.free_older_version(replaced.clone(), removed, newest.id);
            }
        }
        if let Some(head) = &replaced.head {
            self.coordinator().delete_replaced(head);
        }
    }

    fn free_older_version(&self, replaced: KeyState, id: Ballot, removed_at: Ballot) {
        let coordinator = Arc::clone(self.coordinator());
        let bucket = self.bucket.reference;
        let row = RowKey::object(bucket.id, self.key.row_of(id));
        spawn_boxed(async move {
            match coordinator.read::<KeyState>(bucket, &row, false).await {
                Ok(read) => {
                    let version = replaced.resolve_row(id, read.state);
                    if let Some(head) = version.and_then(|state| state.head) {
                        coordinator.delete_replaced(&head);
                        coordinator.discard_row(bucket, &row, removed_at);
                    }
                }
                Err(error) => tracing::warn!(
                    %error,
                    "cannot delete the chunks of a removed version; garbage collection will"
                ),
            }
        });
    }

    /// Deletes the chunks of a completed or aborted upload, except those in `used`, and clears the metadata of its parts.
    ///
    /// The parts are listed afresh. A client may have replaced a part while the upload was being ended, and an earlier listing
    /// would miss the chunks of the replacement.
    pub(crate) fn free_parts(&self, upload: UploadId, used: HashSet<ChunkId>) {
        let objects = self.objects.clone();
        let bucket = self.bucket.clone();
        let key = self.key.clone();
        spawn_boxed(async move {
            let object = objects.object(&System, &bucket, &key);
            let parts = match object.all_parts(upload).await {
                Ok(parts) => parts,
                Err(error) => {
                    return tracing::debug!(?error, "cannot list the parts of an ended upload");
                }
            };
            let numbers: Vec<u16> = parts.iter().map(|part| part.number).collect();
            object
                .coordinator()
                .delete_chunks(unused_chunks(parts, &used), GRACE);
            stream::iter(numbers)
                .for_each_concurrent(CLEARED_AT_ONCE, |number| {
                    object.clear_part(upload, number).boxed()
                })
                .await;
        });
    }

    async fn clear_part(&self, upload: UploadId, number: u16) {
        let mut mutation = PartMutation {
            upload,
            number,
            part: None,
            is_hidden: false,
        };
        let operation = self.coordinator().operation(None);
        let cleared = self.commit(
            &operation,
            &WriteCondition::None,
            &mut mutation,
            PendingChunks::default(),
        );
        if let Err(error) = cleared.await {
            tracing::debug!(?error, "cannot clear the record of a part");
        }
    }
}

/// Returns the chunks of `parts` that are not in `used`. If a part was uploaded several times, the chunks of its replaced
/// attempts are considered too.
fn unused_chunks(parts: Vec<ListedPart>, used: &HashSet<ChunkId>) -> Vec<ChunkRef> {
    parts
        .into_iter()
        .flat_map(|listed| listed.part.chunks.into_iter().chain(listed.replaced))
        .filter(|chunk| !used.contains(&chunk.id))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_types::manifest::PartHead;

    #[test]
    fn replaced_parts_go_and_what_the_object_uses_stays() {
        let chunk = |n: u8| ChunkRef {
            id: ChunkId([n; 16]),
            len: 1,
            digest: [n; 32],
        };
        let listed = |number, chunks, replaced| ListedPart {
            number,
            part: PartHead {
                modified_ms: 0,
                size: 1,
                md5: [0; 16],
                checksums: Vec::new(),
                chunks,
                extensions: Default::default(),
            },
            replaced,
        };
        // Part 1 was uploaded three times, and the object was assembled from the second upload.
        let parts = vec![
            listed(1, vec![chunk(3)], vec![chunk(1), chunk(2)]),
            listed(2, vec![chunk(4)], vec![]),
            listed(3, vec![chunk(5)], vec![]),
        ];
        let used = [chunk(2).id, chunk(4).id].into();
        assert_eq!(unused_chunks(parts, &used), [chunk(3), chunk(1), chunk(5)]);
    }
}
