//! Brings back a version from a metadata backup. Only one whose body is in a tier still has its bytes (DESIGN 4.27).

use super::append::Append;
use super::{ForeignVersion, ReplicationState};
use crate::tier::ledger::{LedgerEntry, NamedVersion, Verdict};
use crate::{NewObject, ObjectHandle, PendingChunks};
use bytes::Bytes;
use futures_util::FutureExt as _;
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Proposed, ReadError};
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::{Versioning, id_text};
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_types::tier::TieredBody;

impl ObjectHandle<'_> {
    /// Appends the newest version of `saved`, with its id and date. An object that was in no tier is lost, and becomes a delete
    /// marker. Returns `false` if the key has this version or a newer one, or its body was deleted. Safe to repeat.
    pub async fn adopt_tiered(&self, saved: &KeyState) -> Result<bool, OperationError> {
        let Some((version, mut id)) = saved.versions().newest.zip(VersionId::of_state(saved))
        else {
            return Ok(false);
        };
        let tiered = saved
            .head
            .as_deref()
            .and_then(|it| Some((it, it.tiered()?)));
        if saved.head.is_some() && tiered.is_none() {
            id = VersionId::Id(format!("lost-{}", id_text(version.id)));
        }
        if id != VersionId::Null {
            if self.bucket.versioning == Versioning::Unversioned {
                return Ok(false);
            }
            if !self.bucket.has_original_ids() {
                self.objects
                    .catalog
                    .admit_replicas(self.bucket)
                    .boxed()
                    .await?;
                return Err(OperationError::BucketChanged);
            }
        }
        let state = self.state().await?;
        let newest = state.versions().newest;
        let is_late = newest.map_or(tiered.is_none(), |it| it.made_ms > version.made_ms);
        if is_late || self.has_version(&state, &id).await? {
            return Ok(false);
        }
        let mut object = None;
        if let Some((head, body)) = tiered {
            object = self.claim_body(&id, head, &body).boxed().await?;
            if object.is_none() {
                return Ok(false);
            }
        }
        let owner = object.as_ref().map(|it| it.head.owner);
        let mut append = Append {
            version: &ForeignVersion {
                id,
                modified_ms: version.made_ms,
                after: newest.map(|it| it.id),
            },
            object,
            keeps_id: true,
        };
        let outcome = self.commit_owned(owner, &mut append, PendingChunks::default());
        Ok(!matches!(outcome.boxed().await?, Proposed::Refused(_)))
    }

    /// A recovered cluster may have the version under its own id, and not as an original one.
    async fn has_version(&self, state: &KeyState, id: &VersionId) -> Result<bool, OperationError> {
        if id.names(state) {
            return Ok(true);
        }
        let imported = self.resolve_alias_in(state, id).await?;
        let Some(position) = imported.or_else(|| id.find(&state.versions())) else {
            return Ok(false);
        };
        let read = self
            .coordinator()
            .read_version(self.bucket.reference, self.key, position);
        Ok(read.await?.is_some())
    }

    /// Enters the body in the ledger for a new version. `None` if it is gone, is being deleted, or belongs to another version.
    async fn claim_body(
        &self,
        id: &VersionId,
        saved: &ObjectHead,
        body: &TieredBody,
    ) -> Result<Option<NewObject>, OperationError> {
        let tiers = self.objects.tiers();
        let (cluster, era) = tiers.incarnation()?;
        let mut register = tiers.entry(&body.tier, body.name.id, saved.size).await?;
        let is_free = match register.value() {
            None => (body.name.cluster, body.name.era) != (cluster, era),
            Some(entry) => match tiers.judge(entry).await? {
                Verdict::Needed(_) => false,
                // An earlier attempt has left its upload open. Opening the next one ends it.
                Verdict::Busy => entry.is_adopting(self, id),
                Verdict::Garbage => body.name.cluster != cluster,
                Verdict::Stranded => true,
            },
        };
        let Some(key) = saved.body.key().filter(|_| is_free) else {
            return Ok(None);
        };
        let probed = async {
            let remote = tiers.open_body(body, saved.size).await?;
            remote.probe().await.map(|()| remote.segments())
        };
        let segments = match probed.await {
            Err(ReadError::Corrupt(_)) => return Ok(None),
            segments => segments?,
        };
        let upload = self.open_hidden_upload(id).await?;
        let named = NamedVersion::Adopted {
            id: id.as_str().to_owned(),
            upload,
        };
        if !register
            .set(LedgerEntry::new(self, named, (body, segments), era))
            .await?
        {
            return Err(CatalogError::Busy.into());
        }
        // As for a transition: from here on, the tier cannot be removed.
        if !tiers.is_open(&body.tier).await? {
            self.abort(upload).await;
            let why = format!(
                "the tier {} is being brought home: call that off first",
                body.tier
            );
            return Err(CatalogError::Invalid(why).into());
        }
        let mut head = self.without_chunks(saved, key.clone());
        head.owner = upload;
        head.set_tier_restore(None);
        ReplicationState::default().store(&mut head.extensions);
        let inline = Bytes::new();
        Ok(Some(NewObject { head, inline }))
    }
}
