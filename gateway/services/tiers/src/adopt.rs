//! Brings back a version from a metadata backup. Only one whose body is in a tier still has its bytes
//! (docs/internals/design/tiers.md).

use crate::TierHandle;
use crate::ledger::{EntryVerdict, LedgerEntry, NamedVersion};
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::ReadError;
use ringfort_objects::history::{ForeignVersion, ReplicationState};
use ringfort_objects::{Actor, ObjectHandle};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::{Versioning, id_text};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_types::tier::TieredBody;
use ringfort_wire::task::boxed;

/// Marks a version that has come from a backup, with its stored id there and its date. A copy of it has another date.
const ADOPTED: Extension<(Ballot, u64)> = Extension::new(ExtensionTag::optional(220));

#[cfg(test)]
ringfort_pins::pin!("tier-adopted", extensions: [ADOPTED]);

/// What became of a version in a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Adoption {
    /// It was appended.
    Added,
    /// The key has this version or a newer one, or needs no delete marker.
    Skipped,
    /// Its body was in no tier, or is not there any more.
    Missing,
}

/// Consumers have had the events of these versions from the cluster that wrote them, which may still be running. To them, the
/// delete marker for a missing body would be the deletion of a live object.
struct FromBackup;

impl Actor for FromBackup {
    fn has_events(&self) -> bool {
        false
    }
}

impl TierHandle<'_> {
    /// Appends the newest version of `saved`, with its id and date. One whose body is missing becomes a delete marker, so that an
    /// older version from the backup does not pass for the current one. It has no event, and is safe to repeat.
    #[boxed]
    pub async fn adopt_tiered(&self, saved: &KeyState) -> Result<Adoption, OperationError> {
        let Some((version, id)) = saved.versions().newest.zip(VersionId::of_state(saved)) else {
            return Ok(Adoption::Skipped);
        };
        let state = self.object.state().await?;
        let is_late = match state.head.as_deref().and_then(saved_id) {
            // Within one history, ids only grow. Dates may not.
            Some(newest) => newest > version.id,
            None => state
                .versions()
                .newest
                .is_some_and(|it| it.made_ms > version.made_ms),
        };
        if is_late || self.object.has_version(&state, &id).await? {
            return Ok(Adoption::Skipped);
        }
        let Some(head) = &saved.head else {
            return self.append_marker(&state, id, version.made_ms).await;
        };
        if let Some(body) = head.tiered() {
            if !self.admit_id(&id).await? {
                return Ok(Adoption::Skipped);
            }
            match self.claim_body(&id, head, &body).await? {
                Ok(adopted) => {
                    let appended = self.append_saved(&state, id, version.made_ms, Some(adopted));
                    return appended.await;
                }
                Err(Adoption::Missing) => {}
                Err(outcome) => return Ok(outcome),
            }
        }
        let lost = VersionId::Id(format!("lost-{}", id_text(version.id)));
        if !self.object.has_version(&state, &lost).await? {
            self.append_marker(&state, lost, version.made_ms).await?;
        }
        Ok(Adoption::Missing)
    }

    /// A marker from a backup never hides an object that the cluster has kept.
    async fn append_marker(
        &self,
        state: &KeyState,
        id: VersionId,
        modified_ms: u64,
    ) -> Result<Adoption, OperationError> {
        let is_adopted = |head: &ObjectHead| saved_id(head).is_some();
        let may_hide = state.head.as_deref().map_or(state.is_marked(), is_adopted);
        if !may_hide || !self.admit_id(&id).await? {
            return Ok(Adoption::Skipped);
        }
        self.append_saved(state, id, modified_ms, None).await
    }

    /// Returns whether the bucket can hold a version with this id.
    async fn admit_id(&self, id: &VersionId) -> Result<bool, OperationError> {
        if *id == VersionId::Null || self.object.bucket.has_original_ids() {
            return Ok(true);
        }
        if self.object.bucket.versioning == Versioning::Unversioned {
            return Ok(false);
        }
        let admitted = self.tiers.catalog.admit_replicas(self.object.bucket);
        admitted.await?;
        Err(OperationError::BucketChanged)
    }

    async fn append_saved(
        &self,
        state: &KeyState,
        id: VersionId,
        modified_ms: u64,
        head: Option<ObjectHead>,
    ) -> Result<Adoption, OperationError> {
        let version = ForeignVersion {
            id,
            modified_ms,
            after: state.versions().newest.map(|it| it.id),
            merge: None,
        };
        let ObjectHandle { bucket, key, .. } = self.object;
        let silent = self.tiers.objects.object(&FromBackup, bucket, key);
        Ok(if silent.append_stored(&version, head).await? {
            Adoption::Added
        } else {
            Adoption::Skipped
        })
    }

    /// Enters the body in the ledger for a new version. The inner error says why not.
    async fn claim_body(
        &self,
        id: &VersionId,
        saved: &ObjectHead,
        body: &TieredBody,
    ) -> Result<Result<ObjectHead, Adoption>, OperationError> {
        let tiers = self.tiers;
        let (cluster, _) = tiers.incarnation()?;
        let mut register = tiers.entry(&body.tier, body.name.id, saved.size).await?;
        let is_deleted = match register.value() {
            None => tiers.was_deleted(&body.tier, body.name.id).await?,
            Some(entry) => match tiers.judge(entry).await? {
                // An earlier attempt has left its upload open. Opening the next one ends it.
                EntryVerdict::Busy if entry.is_adopting(&self.object, id) => false,
                EntryVerdict::Needed(_) | EntryVerdict::Busy => return Ok(Err(Adoption::Skipped)),
                EntryVerdict::Garbage => body.name.cluster == cluster,
                EntryVerdict::Stranded => false,
            },
        };
        let Some(key) = saved.body.key().filter(|_| !is_deleted) else {
            return Ok(Err(Adoption::Missing));
        };
        let probed = async {
            let remote = tiers.stores().open_body(body, saved.size).await?;
            remote.probe().await.map(|()| remote.segments())
        };
        let segments = match probed.await {
            Err(ReadError::Corrupt(_)) => return Ok(Err(Adoption::Missing)),
            segments => segments?,
        };
        let upload = self.object.open_hidden_upload(id).await?;
        let named = NamedVersion::Adopted {
            id: id.as_str().to_owned(),
            upload,
        };
        // Until the version is seen, a failure must leave the body stranded, and not garbage.
        let entry = LedgerEntry::new(&self.object, named, (body, segments), None);
        if !register.set(entry).await? {
            return Err(CatalogError::Busy.into());
        }
        // As for a transition: from here on, the tier cannot be removed.
        if !tiers.stores().is_open(&body.tier).await? {
            self.object.abort(upload).await;
            let why = format!(
                "the tier {} is being brought home: call that off first",
                body.tier
            );
            return Err(CatalogError::Invalid(why).into());
        }
        let mut head = self.without_chunks(saved, key.clone());
        head.owner = upload;
        head.extensions
            .set(ADOPTED, Some(&(saved.version, saved.modified_ms)));
        head.set_tier_restore(None);
        ReplicationState::default().store(&mut head.extensions);
        Ok(Ok(head))
    }
}

fn saved_id(head: &ObjectHead) -> Option<Ballot> {
    let (id, modified_ms) = head.extensions.get(ADOPTED).ok()??;
    (modified_ms == head.modified_ms).then_some(id)
}
