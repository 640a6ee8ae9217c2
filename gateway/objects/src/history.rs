//! Reads and changes a key's version history, in order to mirror another store (docs/internals/design/import.md).
//!
//! An import adds versions only at the newest end of a history. It may also remove versions, or change their tags, ACL and lock.
//!
//! Each write carries its bucket's generation, a counter, and is refused if that counter has since been raised. Unlike a client's
//! request, an importer does not then reload the bucket and retry. So raising the generation stops all running importers.

mod acl;
mod append;
mod compare;
mod cursor;
mod foreign;
mod handle;
mod insert;
mod list;
mod locks;
mod mend;
mod order;
mod pieces;
mod receive;
mod replica;
mod selection;
mod send;
mod stamps;
#[cfg(test)]
mod tests;
mod transfer;
mod verification;
mod view;

pub use acl::ReplicaAcl;
pub use compare::{KeyRange, Moment};
pub use cursor::{CopyCursor, CopyTop, DoubtfulWrite};
pub use foreign::{
    AppendError, BodyClaim, ForeignObject, ForeignPart, ForeignVersion, Insertion, Merge,
};
pub(crate) use handle::BUFFERED_BYTES_MAX;
pub use handle::HistoryHandle;
pub use list::{HistoryEntry, HistoryPage, KeyHistory};
pub use locks::{LOCK_KEPT, LeaderLabels};
pub use order::{Clocks, Dated};
pub use pieces::{PieceStatus, UNITS_MAX, WHOLE_BYTES};
pub use replica::{
    ReplicaBody, ReplicaDelivery, ReplicaLabels, ReplicaObject, ReplicationState, short_digest,
};
pub use selection::{
    Candidate, awaits_replication, destination_id, incarnation, replication_status, site_id,
};
pub use stamps::{LabelMerge, LabelStamps, SITES_MAX, Stamp, TagsThere};
pub(crate) use verification::Verifications;
pub use view::{MirrorView, Mismatch};
