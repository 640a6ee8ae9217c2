//! Support for the object layer, which keeps bodies in tiers, that is, in other stores (docs/internals/design/tiers.md). The
//! coordinator itself never contacts a tier.

use crate::memory::ChunkDemand;
use crate::{Coordinator, Reservation};
use ringfort_ring::id::Era;
use ringfort_types::id::UploadId;
use ringfort_types::manifest::ChunkRef;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};

/// The capacity of the queue of tiered bodies that may be unused and need a check. A tiered body is kept in an external store.
///
/// If the queue is full, new entries are dropped. A later scan of the external store finds those bodies.
const SUSPECTS_MAX: usize = 100_000;
/// The memory for one download from a tier (an external store): one block of ciphertext, and the connection's buffer.
const DOWNLOAD_BYTES: usize = 192 << 10;

/// A body in a tier (an external store) that may have become unused. Before deleting the body, check that no object version needs
/// it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuspectBody {
    /// The name of the tier that holds the body.
    pub tier: String,
    /// The id that is part of the body's name in the tier.
    pub id: UploadId,
    /// The body's size in bytes.
    pub size: u64,
    /// An era in which the body's version or upload still existed. The era is a counter that each run of `unsafe-recover`
    /// increments.
    ///
    /// Such a run can lose versions. So a body that was last used in an earlier era is kept, as it may be the last copy of a lost
    /// version.
    pub era: Era,
}

pub(crate) struct Suspects {
    sender: mpsc::Sender<SuspectBody>,
    receiver: Mutex<mpsc::Receiver<SuspectBody>>,
}

impl Default for Suspects {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(SUSPECTS_MAX);
        Self {
            sender,
            receiver: Mutex::new(receiver),
        }
    }
}

impl Coordinator {
    /// Asks this process's background job to check whether a body in a tier (an external store) is still needed.
    pub fn suspect_tiered(&self, body: SuspectBody) {
        if self.inner.suspects.sender.try_send(body).is_err() {
            tracing::debug!(
                "too many tiered bodies wait for deletion; the tier's scan finds the rest"
            );
        }
    }

    /// Waits for the next body that was passed to [`Self::suspect_tiered`]. Cancel-safe.
    pub async fn next_suspect(&self) -> Option<SuspectBody> {
        self.inner.suspects.receiver.lock().await.recv().await
    }

    /// How long a replaced body is kept for reads in progress.
    pub fn delete_grace(&self) -> Duration {
        self.inner.options.delete_grace
    }

    /// Reserves memory for the buffers of a download from a tier (an external store). Never waits, because downloads proceed even
    /// if no memory is left.
    #[must_use]
    pub fn reserve_download(&self) -> Reservation {
        self.inner.memory.reserve_piece(DOWNLOAD_BYTES)
    }

    /// Waits for enough memory to hold all of `chunk`. The caller may keep the memory for a long time, for example while it waits
    /// for a slow remote store.
    ///
    /// The caller must not hold memory for another chunk.
    pub async fn reserve_whole(&self, chunk: &ChunkRef) -> Reservation {
        let demand = ChunkDemand {
            wanted: chunk.len as usize,
            pace: None,
            least: Some(chunk.len as usize),
            code: None,
        };
        self.inner.memory.reserve_chunk(&demand).await
    }
}
