//! The tables of redb's file.

use super::rows::RowTable;
use redb::TableDefinition;

pub(super) type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;

pub(super) const OBJECTS: Definition = TableDefinition::new("objects");
pub(super) const PARTS: Definition = TableDefinition::new("parts");
pub(super) const CHUNKS: Definition = TableDefinition::new("chunks");
pub(super) const FACTS: Definition = TableDefinition::new("facts");
pub(super) const SEGMENTS: Definition = TableDefinition::new("segments");
pub(super) const DIGESTS: Definition = TableDefinition::new("digests");
pub(super) const META: Definition = TableDefinition::new("meta");
/// The [lists](super::lists), which are derived from the other tables.
pub(super) const LEAVES: Definition = TableDefinition::new("leaves");
pub(super) const BARE: Definition = TableDefinition::new("bare");
pub(super) const UPLOADS: Definition = TableDefinition::new("uploads");

/// All tables that are not derived from others.
pub(super) const ALL: [Definition; 7] = [OBJECTS, PARTS, CHUNKS, FACTS, SEGMENTS, DIGESTS, META];

/// The one key of [`META`].
pub(super) const CHECKPOINT: &[u8] = b"checkpoint";

pub(super) fn of_rows(table: RowTable) -> Definition {
    match table {
        RowTable::Objects => OBJECTS,
        RowTable::Parts => PARTS,
    }
}
