//! The tables of redb's file.

use super::rows::RowTable;
use redb::TableDefinition;

pub(super) type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;

pub(super) const OBJECTS: Definition = TableDefinition::new("objects");
pub(super) const PARTS: Definition = TableDefinition::new("parts");
pub(super) const CHUNKS: Definition = TableDefinition::new("chunks");
/// Lists the [links](super::links): the chunks that share another chunk's bytes. Unlike the optional secondary lists, this table
/// is always complete.
pub(super) const LINKS: Definition = TableDefinition::new("links");
pub(super) const FACTS: Definition = TableDefinition::new("facts");
pub(super) const SEGMENTS: Definition = TableDefinition::new("segments");
pub(super) const DIGESTS: Definition = TableDefinition::new("digests");
pub(super) const SUMS: Definition = TableDefinition::new("sums");
pub(super) const META: Definition = TableDefinition::new("meta");
/// Holds a duplicate of each object row that has unpublished change events.
///
/// The table is queried every second, too often to fall back on a full scan. So it is always kept complete, unlike the optional
/// secondary lists.
///
/// A downgrade cannot make the table stale. A release that does not know the table cannot read rows with events, so it never
/// changes such a row.
pub(super) const OUTBOXES: Definition = TableDefinition::new("outboxes");
/// The [lists](super::lists), which are derived from the other tables.
pub(super) const LEAVES: Definition = TableDefinition::new("leaves");
pub(super) const BARE: Definition = TableDefinition::new("bare");
pub(super) const UPLOADS: Definition = TableDefinition::new("uploads");

/// The tables to copy when the index moves to a new file. These are all tables except the secondary lists.
///
/// They are copied in this order, and a derived table must come after its source. For example, a checkpoint finds the entry to
/// remove from `links` by reading the chunk's old entry in `chunks`. If that chunk were not in the new file yet, a stale entry
/// would stay in the new file's `links`.
pub(super) const ALL: [Definition; 10] = [
    OBJECTS, PARTS, CHUNKS, LINKS, FACTS, SEGMENTS, DIGESTS, OUTBOXES, SUMS, META,
];

/// The one key of [`META`].
pub(super) const CHECKPOINT: &[u8] = b"checkpoint";

pub(super) fn of_rows(table: RowTable) -> Definition {
    match table {
        RowTable::Objects => OBJECTS,
        RowTable::Parts => PARTS,
    }
}
