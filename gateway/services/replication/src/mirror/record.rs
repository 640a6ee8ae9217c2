//! What a link to the paired site records.

use crate::check::compare::SUSPECTS_MAX;
use crate::link::Link;
use crate::send::transfer_queue::TransferQueue;
use crate::state::record::{LinkName, hash_of};
use crate::tasks::run_all;
use crate::{ReplicationError, Replicator, SITE_REMOTE};
use futures_util::FutureExt as _;
use ringfort_types::event::{Cause, EventKind, KeyEvent};
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MirrorRecord {
    /// Whether the last copy has sent ACLs. Otherwise the next check starts another.
    pub(crate) has_acls: bool,
    /// How many erasures may have made a key read differently there, and the keys of the last ones, newest first.
    pub(super) erasures: usize,
    pub(super) suspects: Vec<ObjectKey>,
}

#[cfg(test)]
ringfort_pins::pin!("replication-mirror", types: [MirrorRecord]);

impl Replicator {
    pub(crate) async fn mirror_record(
        &self,
        name: &LinkName,
    ) -> Result<MirrorRecord, ReplicationError> {
        let register = format!("mirror/{name}");
        let record = self.catalog.replication_record(&register).await?;
        Ok(record.unwrap_or_default())
    }

    /// Does nothing for any other link.
    pub(crate) async fn update_mirror(
        &self,
        name: &LinkName,
        change: impl Fn(&mut MirrorRecord) + Send + Sync,
    ) -> Result<(), ReplicationError> {
        if name.destination.remote == SITE_REMOTE {
            let change = |slot: &mut Option<MirrorRecord>| {
                change(slot.get_or_insert_default());
                slot.take_if(|it| *it == MirrorRecord::default());
            };
            let register = format!("mirror/{name}");
            self.catalog
                .update_replication_record(&register, change)
                .await?;
        }
        Ok(())
    }

    /// Records the keys that these events may have made differ. A switch may have compared them already.
    #[boxed]
    pub(crate) async fn note_erasures(
        &self,
        link: &Link,
        events: &[KeyEvent],
        transfers: &TransferQueue<'_>,
    ) -> Result<(), ReplicationError> {
        let mut looks = Vec::new();
        for KeyEvent { key, event } in events {
            if link.is_pair()
                && event.kind == EventKind::Delete
                && event.source.cause != Cause::Lifecycle
            {
                let look = async move {
                    let is_harmless = match link.newest(key).await {
                        Ok(Some(newest)) if newest.position > event.version => true,
                        Ok(newest) if link.replicates_deletes(key.as_str()) => {
                            !transfers.has(&hash_of(key))
                                && matches!(link.judge(key, newest).await, Ok(None))
                        }
                        _ => false,
                    };
                    (!is_harmless).then(|| key.clone())
                };
                looks.push(look.boxed());
            }
        }
        let keys: Vec<_> = run_all(looks).await.into_iter().flatten().collect();
        if keys.is_empty() {
            return Ok(());
        }
        let note = |record: &mut MirrorRecord| {
            record.erasures += keys.len();
            record.suspects.splice(..0, keys.iter().cloned());
            record.suspects.truncate(SUSPECTS_MAX);
        };
        self.update_mirror(&LinkName::new(&link.bucket, &link.destination), note)
            .await
    }
}
