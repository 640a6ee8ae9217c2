//! Moves a copy that no longer follows the paired site to a new name, so that its old name is free (docs/internals/design/site.md).
//!
//! The copy keeps its id, and with that its objects, locks and snapshots. The move marks the old record as `Moving`, raises the
//! generation, writes the new record, and removes the old one. Whoever looks up the old name finishes it. So one of the two registers
//! always holds the id, and **a search that reads the old name before the new one cannot miss the bucket**.

use crate::bucket_register::{raising, reference};
use crate::error::corrupt;
use crate::mirror::{LINEAGE, closing_policy};
use crate::record::{self, BucketPhase, BucketRecord, RecordError, read_extension};
use crate::registers::Register;
use crate::state::Lookup;
use crate::{Bucket, Catalog, CatalogError, KeptCopy};
use futures_util::TryStreamExt as _;
use ringfort_types::catalog::{BUCKET_PREFIX, KEPT_INFIX};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;

const KEPT: Extension<KeptCopy> = Extension::new(ExtensionTag::BUCKET_KEPT);
/// The settings through which the former owner would still act on the copy, or hinder the operators.
const DROPPED: [ExtensionTag; 7] = [
    ExtensionTag::BUCKET_ROLE,
    ExtensionTag::NOTIFICATIONS,
    ExtensionTag::OBJECT_OWNERSHIP,
    ExtensionTag::QUOTA,
    ExtensionTag::RATE_LIMIT,
    ExtensionTag::REPLICATION,
    ExtensionTag::SNAPSHOT_SCHEDULE,
];
/// How much of the old name fits into the new one.
const STEM_BYTES_MAX: usize = 41;

#[cfg(test)]
ringfort_pins::pin!("catalog-kept-copy", extensions: [KEPT]);

/// The new name without its random end. It sorts after the old name, so a walk over all buckets still has the copy ahead of it.
/// The exception is a name that is too long and whose stem has only the letter z.
fn name_prefix(name: &str, id: BucketId) -> String {
    let mut stem = format!("{name:.STEM_BYTES_MAX$}");
    // To make up for the cut, raise the last character that can be raised.
    if let Some(last) = stem.rfind(|it| it != 'z').filter(|_| stem != name) {
        stem.replace_range(last.., "z");
    }
    format!("{stem}{KEPT_INFIX}{}", hex::encode(&id.0[..4]))
}

impl BucketRecord {
    pub(super) fn kept(&self) -> Result<Option<KeptCopy>, RecordError> {
        read_extension(&self.extensions, KEPT, "its former name")
    }
}

impl Catalog {
    /// Decides about a copy that [`Catalog::prepare_closing`] has closed, and leaves any other bucket alone.
    ///
    /// If somebody has replaced its policy, it is in use, and becomes an ordinary bucket. Otherwise, it moves to a new name in
    /// `account`.
    ///
    /// # Errors
    /// As [`Catalog::set_setting`].
    #[boxed]
    pub async fn settle_closed_copy(
        &self,
        bucket: &Bucket,
        account: &str,
    ) -> Result<(), CatalogError> {
        let (name, environment) = (bucket.name.as_str(), self.coordinator.environment());
        // The random end keeps a tenant from taking the name first.
        let random = environment.random_below(1 << 32);
        let kept = KeptCopy {
            name: format!("{}{random:08x}", name_prefix(name, bucket.reference.id)),
            former_name: name.to_owned(),
            former_owner: bucket.owner.clone(),
            since_ms: environment.now_ms().max(self.nodes_now_ms().await),
        };

        self.change_rules(bucket, &|record| {
            let access = record.access().map_err(|it| corrupt(name, it))?;
            if !access.is_closed || record.owner == account {
                return Ok(None);
            }
            let mut next = raising(record);
            if record.extensions.bytes(ExtensionTag::BUCKET_POLICY)
                != Some(closing_policy(name).as_slice())
            {
                next.extensions.set(LINEAGE, Some(&(access.origin, false)));
                return Ok(Some(next));
            }
            for tag in DROPPED {
                next.extensions.set_bytes(tag, None);
            }
            next.extensions.set(KEPT, Some(&kept));
            (next.phase, next.owner) = (BucketPhase::Moving, account.to_owned());
            Ok(Some(next))
        })
        .await
    }

    /// Gives a moving bucket its new record. Returns whether that was there already, so that the old one may go.
    pub(super) async fn write_moved(
        &self,
        marked: &Register<BucketRecord>,
        old: &BucketRecord,
    ) -> Result<bool, CatalogError> {
        let kept = old.kept().and_then(|it| it.ok_or(RecordError::Empty));
        let mut new = BucketRecord {
            name: kept.map_err(|it| corrupt(&old.name, it))?.name,
            phase: BucketPhase::Live,
            ..old.clone()
        };
        let text = Some(closing_policy(&new.name));
        new.extensions.set_bytes(ExtensionTag::BUCKET_POLICY, text);
        let [from, to] = [&old.name, &new.name].map(|it| format!("{BUCKET_PREFIX}{it}"));
        let (write, stored) = self.registers.prepare(&to).await?;
        if let Some(stored) = stored {
            return Ok(ringfort_types::catalog::bucket_id(&stored) == Some(old.id));
        }

        // The register may be empty because the move is long over, and an operator has deleted the copy. The mark is gone then.
        if self.registers.read::<BucketRecord>(&from).await?.version != marked.version {
            return Ok(false);
        }
        self.coordinator
            .raise(reference(old), old.generation)
            .await?;
        let body = Some(record::encode(&new).into());
        match self.registers.commit(write, body).await {
            // If another gateway was faster, the next step finds its record.
            Ok(()) | Err(CatalogError::Busy) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The bucket with this id, which has or had this name, read fresh. `None` proves that it was deleted.
    ///
    /// # Errors
    /// As [`Catalog::bucket_named`].
    #[boxed]
    pub async fn bucket_with_id(&self, name: &str, id: BucketId) -> Lookup {
        let mut found = self.bucket_named(name).await?;
        let mut new_names = self.bucket_names(&name_prefix(name, id), None);
        while found.as_ref().is_none_or(|it| it.reference.id != id) {
            let Some(new_name) = new_names.try_next().await? else {
                return Ok(None);
            };
            found = self.bucket_fresh(&new_name).await?;
        }
        Ok(found)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::CreateOutcome;
    use crate::testing::{OneNode, bucket};
    use ringfort_s3::names::BucketName;
    use std::sync::Arc;

    const OLD: &str = "bucket/photos";
    const OPERATORS: &str = "operators";

    async fn create(catalog: &Catalog) -> CreateOutcome {
        let (new, tags) = (bucket("photos", "root"), Default::default());
        let created = catalog.create_bucket(&new.name, "root", &tags, None, &new.sharing);
        created.await.unwrap()
    }

    async fn closed_copy() -> (OneNode, Catalog, Arc<Bucket>) {
        let node = OneNode::default();
        let catalog = node.catalog();
        create(&catalog).await;
        let copy = catalog.require_bucket("photos").await.unwrap();
        let closing = catalog.prepare_closing(&copy).await.unwrap();
        catalog.commit_mirrored(closing).await.unwrap();
        (node, catalog, copy)
    }

    /// A move whose gateway has stopped after so many of its three writes.
    async fn interrupted_move(writes: usize) -> (OneNode, Catalog, Arc<Bucket>) {
        let (node, catalog, copy) = closed_copy().await;
        node.set_room(Some(writes));
        let moved = catalog.settle_closed_copy(&copy, OPERATORS).await;
        assert_eq!(moved.is_ok(), writes == 3);
        node.set_room(None);
        (node, catalog, copy)
    }

    /// Finishes no move.
    async fn names(catalog: &Catalog) -> Vec<BucketName> {
        catalog.bucket_names("", None).try_collect().await.unwrap()
    }

    #[test]
    fn the_new_name_is_valid_and_sorts_after_the_old() {
        for length in 3..=63 {
            for letters in ["a.", "y-", "9", "azzzzz"] {
                let old = format!("{}y", &letters.repeat(63)[..length - 1]);
                let new = name_prefix(&old, BucketId([7; 16])) + "01234567";
                assert!(BucketName::parse(&new).is_ok() && new > old, "{new}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn any_gateway_finishes_a_move_and_frees_the_name() {
        for writes in 1..=3 {
            let (node, _, copy) = interrupted_move(writes).await;
            let other = node.catalog();
            assert!(matches!(create(&other).await, CreateOutcome::New(_)));
            let kept = other.bucket_with_id("photos", copy.reference.id).await;
            let kept = kept.unwrap().unwrap();
            assert_eq!(kept.owner, OPERATORS);
            let policy = kept.policy.as_ref().unwrap();
            assert_eq!(policy.text.as_bytes(), closing_policy(kept.name.as_str()));
            assert_eq!(names(&other).await, [copy.name.clone(), kept.name.clone()]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_gateway_revives_no_deleted_copy() {
        let (node, catalog, copy) = interrupted_move(1).await;
        let marked = catalog.registers.read::<BucketRecord>(OLD).await.unwrap();
        assert_eq!(marked.record.as_ref().unwrap().phase, BucketPhase::Moving);
        let other = node.catalog();
        let kept = other.bucket_with_id("photos", copy.reference.id).await;
        other.delete_bucket(&kept.unwrap().unwrap()).await.unwrap();
        let late = catalog.advance_bucket(&marked, marked.record.as_ref().unwrap());
        late.await.unwrap();
        assert!(names(&catalog).await.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unfinished_move_revives_no_deleted_copy() {
        let (_node, catalog, _) = interrupted_move(2).await;
        let kept = catalog.bucket_fresh(&names(&catalog).await[1]).await;
        catalog
            .delete_bucket(&kept.unwrap().unwrap())
            .await
            .unwrap();
        assert_eq!(catalog.bucket_named("photos").await, Ok(None));
        assert!(names(&catalog).await.is_empty());
    }

    /// The collector lists the names, and then reads their records. The whole move happens in between.
    #[tokio::test(start_paused = true)]
    async fn garbage_collection_sees_a_bucket_that_moves() {
        let (node, catalog, copy) = closed_copy().await;
        let (first, id) = (bucket("first", "root"), copy.reference.id);
        let created = catalog.create_sharded_bucket(&first.name, "root", None, &first.sharing);
        created.await.unwrap();
        node.after_read("bucket/first", async move {
            catalog.settle_closed_copy(&copy, OPERATORS).await.unwrap();
        });
        assert!(node.coordinator().bucket_ids().await.unwrap().contains(&id));
        assert!(
            names(&node.catalog()).await[1]
                .as_str()
                .contains(KEPT_INFIX)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_reopened_copy_stays_and_becomes_an_ordinary_bucket() {
        let (_node, catalog, copy) = closed_copy().await;
        assert_eq!(create(&catalog).await, CreateOutcome::Exists);
        let opened = catalog.set_setting(&copy, ExtensionTag::BUCKET_POLICY, None);
        opened.await.unwrap();
        catalog.settle_closed_copy(&copy, OPERATORS).await.unwrap();
        let (_, access) = catalog.bucket_access(&copy.name).await.unwrap().unwrap();
        assert!(!access.is_closed && access.owner == "root");
    }
}
