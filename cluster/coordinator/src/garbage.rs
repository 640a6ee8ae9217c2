//! Support for garbage collection on nodes: emptying unreachable rows, and listing the buckets.

use super::{
    BucketRef, Change, Coordinator, InlineBody, ListQuery, Listed, Proposed, ReadError, Seen,
    WriteError,
};
use ringfort_types::catalog;
use ringfort_types::id::{BucketId, RowKey};
use ringfort_types::manifest::{KeyState, PartState};
use ringfort_wire::message::{After, ListWhat};
use ringfort_wire::task::boxed;
use std::collections::HashSet;

impl Coordinator {
    /// Clears the stored state of a part whose multipart upload has ended. Returns whether there was anything to empty.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn empty_part(&self, bucket: BucketRef, row: &RowKey) -> Result<bool, WriteError> {
        let decide = |seen: Seen<'_, PartState>| match seen.state {
            Some(state) if !state.is_collectable() => {
                let mut state = state.clone();
                state.clear();
                Change::write(state, InlineBody::None)
            }
            _ => Change::Refuse(()),
        };
        let operation = self.replacing_operation();
        let done = self.propose(bucket, row, &operation, decide).await?;
        Ok(!matches!(done, Proposed::Refused(())))
    }

    /// Clears the stored state of a key in a permanently deleted bucket. Returns whether the key had any state to clear.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn empty_key(&self, bucket: BucketRef, row: &RowKey) -> Result<bool, WriteError> {
        let decide = |seen: Seen<'_, KeyState>| match seen.state {
            Some(state)
                if !state.is_tombstone()
                    || !state.ended.is_empty()
                    || !state.extensions.is_empty() =>
            {
                Change::write(KeyState::default(), InlineBody::None)
            }
            _ => Change::Refuse(()),
        };
        let operation = self.replacing_operation();
        let done = self.propose(bucket, row, &operation, decide).await?;
        Ok(!matches!(done, Proposed::Refused(())))
    }

    /// Returns the ids of all buckets. This includes buckets that are being deleted, and deleted buckets that still have a change
    /// feed.
    ///
    /// Suppose that the caller saw a bucket id in a row or chunk before this call. If the result lacks that id, the bucket is
    /// gone for good. Four facts guarantee this:
    ///
    /// - A bucket's record is written before any row or chunk uses its id.
    /// - The reads here are linearizable.
    /// - Ids are never reused.
    /// - A bucket moves at most once, and gets its new record before it loses the old one. A second listing finds that record.
    ///
    /// # Errors
    /// If listing or reading fails, or a record cannot be decoded. The caller must then not assume that any bucket is gone.
    #[boxed]
    pub async fn bucket_ids(&self) -> Result<HashSet<BucketId>, ReadError> {
        let mut ids = self.ids_under(catalog::BUCKET_PREFIX, &|_| true).await?;
        let is_kept = |name: &str| name.contains(catalog::KEPT_INFIX);
        ids.extend(self.ids_under(catalog::BUCKET_PREFIX, &is_kept).await?);

        let known: HashSet<String> = ids
            .iter()
            .map(|id| format!("{}{}", catalog::FEED_PREFIX, id.feed_log()))
            .collect();
        let is_unknown = |name: &str| !known.contains(name);
        let of_feeds = self.ids_under(catalog::FEED_PREFIX, &is_unknown).await?;
        ids.extend(of_feeds);
        Ok(ids)
    }

    async fn ids_under(
        &self,
        prefix: &str,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<HashSet<BucketId>, ReadError> {
        let mut ids = HashSet::new();
        let mut after = After::Start;
        loop {
            let query = ListQuery::flat(ListWhat::Objects, prefix, after, self.scan_page());
            let page = self.list(BucketRef::SYSTEM, &query).await?;
            for entry in &page.entries {
                if is_wanted(entry.name()) {
                    ids.extend(self.bucket_id(entry).await?);
                }
            }

            let next = match page.next {
                Some(next) => Some(next),
                None => page
                    .entries
                    .last()
                    .map(|last| After::Key(last.name().to_owned())),
            };
            match next.filter(|_| page.is_truncated) {
                Some(next) => after = next,
                None if page.is_truncated => {
                    return Err(ReadError::NotEnoughReplicas(
                        "a truncated page of buckets has no continuation marker".to_owned(),
                    ));
                }
                None => return Ok(ids),
            }
        }
    }

    async fn bucket_id(&self, entry: &Listed) -> Result<Option<BucketId>, ReadError> {
        let name = entry.name();
        let corrupt = |why: &str| ReadError::Corrupt(format!("the register {name}: {why}"));
        let key = ringfort_types::id::ObjectKey::parse(name).ok_or_else(|| corrupt("no key"))?;
        let row = RowKey::object(BucketId::SYSTEM, key);
        let read = self.read::<KeyState>(BucketRef::SYSTEM, &row, true).await?;
        if read.state.is_none_or(|state| state.head.is_none()) {
            // The record was removed after it was listed.
            return Ok(None);
        }
        let id = catalog::bucket_id(&read.body);
        id.map(Some).ok_or_else(|| corrupt("not a bucket's record"))
    }
}
