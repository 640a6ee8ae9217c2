//! Finds the rows that hold unpublished events, without reading any others (docs/internals/design/feed.md).

use crate::Engine;
use crate::index::rows::{RowTable, object_key, row_key};
use crate::index::{RowList, doubt};
use crate::types::EngineError;
use ringfort_types::id::{BucketId, RowKey};
use std::collections::BTreeSet;
use std::ops::Bound;

impl Engine {
    /// Returns up to `limit` keys that may have unpublished events, in order, starting at `from`. If fewer than `limit` keys are
    /// returned, there are no more. Blocks.
    ///
    /// After a key's events have been published, the key may still be returned until the next checkpoint.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn outbox_keys(
        &self,
        from: Bound<(BucketId, &[u8])>,
        limit: usize,
    ) -> Result<Vec<RowKey>, EngineError> {
        let store = &self.inner.store;
        let from = from.map(|(bucket, key)| object_key(bucket, key));
        let range = (from.as_ref().map(Vec::as_slice), Bound::Unbounded);

        let keys = store.reading(|| {
            // Read the in-memory changes and take the index snapshot under one lock. Otherwise a checkpoint could move keys from
            // memory to the file in between, and both reads could miss them.
            let (mut keys, snapshot) = {
                let state = store.state.read();
                let tables = state.frozen.as_deref().into_iter().chain([&state.active]);
                let keys = tables.flat_map(|it| it.outboxes.range::<[u8], _>(range).take(limit));
                (
                    keys.cloned().collect::<BTreeSet<_>>(),
                    store.index.snapshot(),
                )
            };
            let listed = snapshot?.listed_rows(RowList::Outboxes, range, limit)?;
            keys.extend(listed.into_iter().map(|(key, _)| key));
            Ok(keys)
        })?;

        let decode = |key: Vec<u8>| {
            row_key(RowTable::Objects, &key)
                .ok_or_else(|| store.doubt(doubt("a row's key is not valid")))
        };
        keys.into_iter().take(limit).map(decode).collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::Mutation;
    use crate::disk::simulated::SimulatedDisk;
    use crate::testing::{create, key, row, write};
    use futures_util::FutureExt as _;
    use ringfort_types::form::ExtensionTag;
    use ringfort_types::manifest::KeyState;
    use std::ops::Bound;

    #[test]
    fn a_row_is_listed_while_it_has_an_outbox() {
        let engine = create(&SimulatedDisk::new(1));
        let pending = |number, time| {
            let mut mutation = row(number, time, true);
            if let Mutation::Row { state, .. } = &mut mutation {
                let mut value = KeyState::default();
                value
                    .extensions
                    .set_bytes(ExtensionTag::OUTBOX, Some(vec![0]));
                *state = value.encode();
            }
            mutation
        };
        let listed = || engine.outbox_keys(Bound::Unbounded, 10).unwrap();
        let checkpoint = || engine.checkpoint().now_or_never().unwrap().unwrap();
        write(&engine, [pending(1, 1), row(2, 1, true), pending(3, 1)]);
        assert_eq!(listed(), [key(1), key(3)]);
        write(&engine, [row(1, 2, true)]);
        assert_eq!(listed(), [key(3)]);
        checkpoint();
        write(&engine, [pending(2, 2)]);
        assert_eq!(listed(), [key(2), key(3)]);
        write(&engine, [row(3, 2, true)]);
        checkpoint();
        assert_eq!(listed(), [key(2)]);
    }
}
