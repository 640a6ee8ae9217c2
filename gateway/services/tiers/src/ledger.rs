//! The ledger's entries, one for each body that may be in a tier, and the verdict on whether a version needs that body.
//!
//! An entry is written while its hidden upload is open, and before its first byte is sent. It is removed after its last object.

use super::Tiers;
use ringfort_catalog::failure::{OperationError, RetryScope};
use ringfort_catalog::{Bucket, CatalogError, LedgerRegister};
use ringfort_objects::{ObjectHandle, ObjectVersion, System};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Era;
use ringfort_s3::names::VersionId;
use ringfort_types::id::{BucketId, ObjectKey, RowKey, UploadId};
use ringfort_types::lost::UNKNOWN_OWNER;
use ringfort_types::manifest::{BodyOwner, KeyState, ObjectHead};
use ringfort_types::tier::{RemoteName, TieredBody, TieredList};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A key of a bucket that may have been removed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyAddress {
    pub(super) bucket: String,
    pub(super) bucket_id: BucketId,
    pub(super) key: ObjectKey,
}

/// The version that a body is for. The order of the variants is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum NamedVersion {
    Stored(Ballot),
    /// A version from a backup, which clients know by `id`. The version exists once `upload` has ended, or else will never exist.
    Adopted {
        id: String,
        upload: BodyOwner,
    },
}

/// At `body/TIER/ID/SIZE`, so that a listing yields the usage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LedgerEntry {
    pub(super) address: KeyAddress,
    pub(super) version: NamedVersion,
    pub(super) name: RemoteName,
    pub(super) segments: usize,
    pub(super) has_list: bool,
    /// The last era in which its version or its upload was seen. `None` until an adopted version is.
    pub(super) seen_in: Option<Era>,
    /// When it was written, in milliseconds since 1970.
    pub(super) entered_ms: u64,
}

#[cfg(test)]
ringfort_pins::pin!("tier-ledger", types: [LedgerEntry]);

pub(crate) enum EntryVerdict {
    /// This version has the body.
    Needed(Box<ObjectHead>),
    /// It is being written, or a replica may still refer to it.
    Busy,
    /// No version has it, and none ever will.
    Garbage,
    /// No version has it, but damage or a recovery may have lost that version, or its adoption has failed. The body may be the last
    /// copy.
    Stranded,
}

impl KeyAddress {
    pub(crate) fn of(object: &ObjectHandle<'_>) -> Self {
        Self {
            bucket: object.bucket.name.as_str().to_owned(),
            bucket_id: object.bucket.reference.id,
            key: object.key.clone(),
        }
    }
}

impl LedgerEntry {
    pub(crate) fn new(
        object: &ObjectHandle<'_>,
        version: NamedVersion,
        (body, segments): (&TieredBody, usize),
        seen_in: Option<Era>,
    ) -> Self {
        Self {
            address: KeyAddress::of(object),
            version,
            name: body.name,
            segments,
            has_list: matches!(body.list, TieredList::Remote { .. }),
            seen_in,
            entered_ms: object.now_ms(),
        }
    }

    pub(crate) fn is_adopting(&self, object: &ObjectHandle<'_>, version: &VersionId) -> bool {
        matches!(&self.version, NamedVersion::Adopted { id, .. } if id == version.as_str())
            && self.address == KeyAddress::of(object)
    }
}

/// Repeats a check that a change of its bucket or its key has interrupted, such as a snapshot. That is no failure of the tier.
pub(crate) async fn retry_conflicts<T, Check>(
    check: impl Fn() -> Check,
) -> Result<T, OperationError>
where
    Check: Future<Output = Result<T, OperationError>>,
{
    for _ in 1..ringfort_objects::ATTEMPTS_MAX {
        match check().await {
            Err(error) if matches!(error.retry_scope(), RetryScope::Key | RetryScope::Bucket) => {}
            outcome => return outcome,
        }
    }
    check().await
}

impl Tiers {
    pub(crate) async fn entry(
        &self,
        tier: &str,
        id: UploadId,
        size: u64,
    ) -> Result<LedgerRegister<LedgerEntry>, CatalogError> {
        let name = format!("{}{id}/{size}", bodies_prefix(tier));
        self.catalog.ledger_register(name).await
    }

    /// Writes an entry, unless its body has one.
    pub(super) async fn enter(
        &self,
        tier: &str,
        size: u64,
        entry: LedgerEntry,
    ) -> Result<(), CatalogError> {
        let mut register = self.entry(tier, entry.name.id, size).await?;
        if register.value().is_some() || register.set(entry).await? {
            return Ok(());
        }
        Err(CatalogError::Busy)
    }

    /// The bucket in its newest generation, unless it has been removed.
    pub(super) async fn bucket_of(
        &self,
        address: &KeyAddress,
    ) -> Result<Option<Arc<Bucket>>, CatalogError> {
        let (name, id) = (&address.bucket, address.bucket_id);
        self.catalog.bucket_with_id(name, id).await
    }

    /// Decides by linearizable reads alone. No clock takes part.
    pub(crate) async fn judge(&self, entry: &LedgerEntry) -> Result<EntryVerdict, OperationError> {
        let verdict = match self.bucket_of(&entry.address).await? {
            Some(bucket) => self.judge_in(&bucket, entry).await?,
            None => EntryVerdict::Garbage,
        };
        Ok(match verdict {
            EntryVerdict::Garbage if entry.seen_in != Some(self.era()?) => EntryVerdict::Stranded,
            verdict => verdict,
        })
    }

    async fn judge_in(
        &self,
        bucket: &Bucket,
        entry: &LedgerEntry,
    ) -> Result<EntryVerdict, OperationError> {
        // An upload that has ended never opens again, so from here on no version can gain the body.
        if self.is_protected(bucket, entry).await? {
            return Ok(EntryVerdict::Busy);
        }
        if let Some(head) = self.head_of(bucket, entry).await? {
            return Ok(EntryVerdict::Needed(head));
        }
        // A swap may have retired it since the first read.
        if self.is_protected(bucket, entry).await? {
            return Ok(EntryVerdict::Busy);
        }
        let placeholder = self
            .coordinator()
            .version_of(bucket.reference, &entry.address.key, UNKNOWN_OWNER)
            .await?;
        Ok(placeholder.map_or(EntryVerdict::Garbage, |_| EntryVerdict::Stranded))
    }

    async fn is_protected(
        &self,
        bucket: &Bucket,
        entry: &LedgerEntry,
    ) -> Result<bool, OperationError> {
        let row = RowKey::object(bucket.reference.id, entry.address.key.clone());
        let read = self
            .coordinator()
            .read::<KeyState>(bucket.reference, &row, false);
        let rewrites = read.await?.state.unwrap_or_default().rewrites();
        let is_adopting = match entry.version {
            NamedVersion::Stored(_) => false,
            NamedVersion::Adopted { upload, .. } => rewrites.protects(upload),
        };
        Ok(is_adopting || rewrites.protects(entry.name.owner()))
    }

    /// The version that has the body.
    async fn head_of(
        &self,
        bucket: &Bucket,
        entry: &LedgerEntry,
    ) -> Result<Option<Box<ObjectHead>>, OperationError> {
        let object = self.objects.object(&System, bucket, &entry.address.key);
        let has_body = |head: &ObjectHead| head.tiered().is_some_and(|it| it.name == entry.name);
        let with_body = |it: ObjectVersion| Some(it.head).filter(|it| has_body(it));
        let positions = match &entry.version {
            NamedVersion::Stored(id) => vec![*id],
            NamedVersion::Adopted { id, .. } => {
                let id = VersionId::parse(id)?;
                let found = object.find_if_present(&id, false).await?;
                if let head @ Some(_) = found.and_then(with_body) {
                    return Ok(head);
                }
                object.state().await?.hidden().ids().collect()
            }
        };
        for position in positions {
            if let head @ Some(_) = object.find_at(position, false).await?.and_then(with_body) {
                return Ok(head);
            }
        }
        Ok(None)
    }
}

pub(super) fn bodies_prefix(tier: &str) -> String {
    format!("body/{tier}/")
}

/// The id and the size in the name of an entry.
pub(super) fn parse_name(name: &str) -> Option<(UploadId, u64)> {
    let (rest, size) = name.rsplit_once('/')?;
    let (_, id) = rest.rsplit_once('/')?;
    UploadId::parse(id).zip(size.parse().ok())
}
