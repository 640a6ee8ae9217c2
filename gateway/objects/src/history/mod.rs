//! A key's versions as a history that can be made equal to another store's (DESIGN 4.24).
//!
//! A history grows only at its newest end. Nothing here reloads a bucket that has changed, so raising its generation stops every
//! writer that began before.

mod append;
mod foreign;
mod handle;
mod list;
#[cfg(test)]
mod tests;
mod transfer;

pub use foreign::{AppendError, ForeignObject, ForeignPart, ForeignVersion};
pub use handle::HistoryHandle;
pub use list::{HistoryEntry, HistoryPage, KeyHistory};
