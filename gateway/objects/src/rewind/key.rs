//! Returns one key to an earlier state, by adding either a copy of an earlier version or a delete marker.

use super::past::{Past, changed_meanwhile};
use crate::hidden_upload::end_hidden_upload;
use crate::history::{KeyHistory, ReplicationState};
use crate::quota::UsageDelta;
use crate::{CommitRound, Mutation, NewObject, ObjectHandle, ObjectVersion, PendingChunks};
use ringfort_admin_api::bucket_restore::{BucketRestoreRequest, KeyChange};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, Proposed};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_ring::register::lock::Lock;
use ringfort_s3::error::S3Error;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::labels::storage_class;
use ringfort_types::locks::set_lock;
use ringfort_types::lost::PLACEHOLDER_ETAG;
use ringfort_types::manifest::{KeyState, ObjectHead};

/// The id of the old version that this version was copied from by a rewind.
///
/// A rewind restores an old version by copying it. A repeated rewind sees from this id that the version is already restored.
/// Comparing ETags would not be enough, because they ignore metadata and encryption.
const REWOUND_FROM: Extension<Ballot> = Extension::new(ExtensionTag::optional(130));

#[cfg(test)]
ringfort_pins::pin!("restored-from", extensions: [REWOUND_FROM]);

/// The result of rewinding one key.
pub(super) enum KeyOutcome {
    Unchanged,
    Changed {
        change: KeyChange,
        /// The date of the new version; `None` in a preview.
        modified_ms: Option<u64>,
    },
    /// The key was left alone, because its version from the target time no longer exists.
    Gone(&'static str),
}

impl ObjectHandle<'_> {
    /// Returns this key to the state that it had in `snapshot`. Without a snapshot, uses the time in `request`.
    pub(super) async fn rewind(
        &self,
        history: &KeyHistory,
        request: &BucketRestoreRequest,
        snapshot: Option<Generation>,
    ) -> Result<KeyOutcome, OperationError> {
        let versions = &history.versions;
        let newest = versions.last().map(|it| it.position);
        let current = versions.last().and_then(|it| it.object.as_ref());
        let past = match snapshot {
            Some(snapshot) => Past::Known(history.shown_in(snapshot)),
            None => self.past(versions, request.to_ms).await?,
        };
        let then = match past {
            Past::Known(then) => then,
            Past::Gone(reason) => return Ok(KeyOutcome::Gone(reason)),
        };

        let object = then.and_then(|it| it.object.as_ref());
        if object.is_some_and(|it| it.etag == PLACEHOLDER_ETAG) {
            return Ok(KeyOutcome::Gone(
                "the metadata of one of its versions is lost",
            ));
        }

        let source = match then.filter(|it| it.object.is_some()) {
            Some(then) if Some(then.position) == newest => return Ok(KeyOutcome::Unchanged),
            Some(then) => {
                let found = self.find_at(then.position, !request.is_preview).await?;
                Some(found.ok_or_else(changed_meanwhile)?)
            }
            None if current.is_none() => return Ok(KeyOutcome::Unchanged),
            None => None,
        };

        // An earlier rewind may already have made a copy of this version current.
        if let Some((source, current)) = source.as_ref().zip(current)
            && source.head.etag == current.etag
            && self
                .state()
                .await?
                .head
                .is_some_and(|it| origin(&it) == origin(&source.head))
        {
            return Ok(KeyOutcome::Unchanged);
        }

        // Linking a lost body would put an unreadable version over one that may be readable.
        if let Some(source) = &source {
            let bucket = self.bucket.reference.id;
            let damage = self.objects.logged_damage(bucket, self.key, &source.head);
            if damage.await?.is_some() {
                return Ok(KeyOutcome::Gone("its body is damaged"));
            }
        }

        let change = KeyChange {
            key: self.key.to_string(),
            version_id: source.as_ref().map(|it| it.version.as_str().to_owned()),
            bytes: source.as_ref().map_or(0, |it| it.head.size),
        };
        let mut modified_ms = None;
        if !request.is_preview {
            modified_ms = self.add_version(source, newest).await?;
        }
        Ok(KeyOutcome::Changed {
            change,
            modified_ms,
        })
    }

    /// Adds a copy of `source`, or a delete marker if it is `None`. Returns the date of the new version.
    async fn add_version(
        &self,
        source: Option<ObjectVersion>,
        after: Option<Ballot>,
    ) -> Result<Option<u64>, OperationError> {
        let (object, chunks) = match source {
            Some(source) => Some(self.copy_version(self.unarchived(source).await?).await?),
            None => None,
        }
        .unzip();
        let owner = object.as_ref().map(|it| it.head.owner);
        let outcome = self
            .commit_owned(
                owner,
                &mut Rewind { object, after },
                chunks.unwrap_or_default(),
            )
            .await?;
        Ok(match outcome {
            Proposed::Written { state, .. } | Proposed::AlreadyDone { state, .. } => {
                state.versions().newest.map(|it| it.made_ms)
            }
            Proposed::Refused(_) => None,
        })
    }

    /// Prepares `source` for being copied. If its storage class belongs to a remote store, the storage class is removed.
    ///
    /// Otherwise the copy would be moved straight back to the remote store. Without the class it stays in the cluster, where
    /// clients can read it at once.
    pub(super) async fn unarchived(
        &self,
        mut source: ObjectVersion,
    ) -> Result<ObjectVersion, OperationError> {
        let class = storage_class(&source.head.extensions).unwrap_or_default();
        if self.objects.tier_stores().client(class).await?.is_some() {
            (source.head.extensions).set_bytes(ExtensionTag::STORAGE_CLASS, None);
        }
        Ok(source)
    }

    /// Prepares a copy of a version, without its lock. The ciphertext is copied, so no encryption key is needed, not even with
    /// SSE-C.
    pub(crate) async fn copy_version(
        &self,
        source: ObjectVersion,
    ) -> Result<(NewObject, PendingChunks), OperationError> {
        let origin = origin(&source.head);
        let (mut object, chunks) = self.duplicate_version(*self, source).await?;
        object.head.extensions.set(REWOUND_FROM, Some(&origin));
        set_lock(&mut object.head.extensions, &Lock::default());
        ReplicationState::default().store(&mut object.head.extensions);
        Ok((object, chunks))
    }
}

fn origin(head: &ObjectHead) -> Ballot {
    head.extensions
        .get(REWOUND_FROM)
        .ok()
        .flatten()
        .unwrap_or(head.version)
}

/// The mutation that rewinds a key by adding an object or a delete marker. It fails if a client has written to the key in the
/// meantime.
pub(super) struct Rewind {
    pub(super) object: Option<NewObject>,
    /// The version that must still be the key's newest. If `None`, the key must have no versions.
    pub(super) after: Option<Ballot>,
}

impl Mutation for Rewind {
    type State = KeyState;

    fn needs_quota(&self) -> bool {
        self.object.is_some()
    }

    fn apply<R>(
        &self,
        round: &CommitRound<'_, KeyState>,
    ) -> Result<Option<Change<KeyState, R>>, S3Error> {
        let mut state = round.seen.state.cloned().unwrap_or_default();
        if state.versions().newest.map(|it| it.id) != self.after {
            return Err(changed_meanwhile());
        }
        let Some(object) = &self.object else {
            return round.delete(state);
        };
        end_hidden_upload(&mut state, object.head.owner)?;
        round
            .put(state, object, UsageDelta::of_object(object.head.size))
            .map(Some)
    }
}
