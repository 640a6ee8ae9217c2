//! A key's versions as a history that can be made equal to another store's (DESIGN 4.24).
//!
//! A history grows only at its newest end. An importer never reloads a bucket that has changed, so raising its generation stops
//! every importer that began before.

mod append;
mod foreign;
mod handle;
mod list;
mod pieces;
mod receive;
mod replica;
mod selection;
mod send;
#[cfg(test)]
mod tests;
mod transfer;
mod verification;

pub use foreign::{AppendError, ForeignObject, ForeignPart, ForeignVersion};
pub use handle::HistoryHandle;
pub use list::{HistoryEntry, HistoryPage, KeyHistory};
pub use pieces::{PieceStatus, UNITS_MAX, WHOLE_BYTES};
pub use replica::{
    ReplicaBody, ReplicaDelivery, ReplicaLabels, ReplicaObject, ReplicationState, short_digest,
};
pub use selection::{Candidate, awaits_replication, destination_id, replication_status};
pub(crate) use verification::Verifications;
