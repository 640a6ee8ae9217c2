//! Remembers the multipart upload that a key has open at another store, so that any gateway can go on with it, or abort it.
//!
//! Only transfers in the background have a record. Any other upload is aborted when it fails.

use crate::link::key::KeyTask;
use crate::link::mode::Mode;
use crate::state::record::{LinkName, hash_of};
use crate::{ReplicationError, Replicator};
use http::HeaderMap;
use ringfort_catalog::{Catalog, CatalogError};
use ringfort_objects::ObjectVersion;
use ringfort_objects::history::short_digest;
use ringfort_remote::{ObjectRef, RemoteError, RemoteStore};
use ringfort_types::extensions::encode;
use ringfort_types::id::ObjectKey;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UploadRecord {
    key: ObjectKey,
    /// The digest of the version, and of the headers with which the upload began.
    content: u64,
    pub(crate) id: String,
    /// Whether its parts are not the object's own.
    pub(crate) is_cut: bool,
}

#[cfg(test)]
ringfort_pins::pin!("replication-upload", types: [UploadRecord]);

pub(crate) struct OpenUpload {
    pub(crate) record: UploadRecord,
    /// The size and the ETag of each part that the store has, by its number.
    pub(crate) stored: BTreeMap<usize, (u64, String)>,
}

impl KeyTask<'_> {
    /// The upload that an earlier try has left for this version. It aborts any other of the key.
    #[boxed]
    pub(crate) async fn find_upload(
        &self,
        version: &ObjectVersion,
        headers: &HeaderMap,
    ) -> Result<Option<OpenUpload>, ReplicationError> {
        let Some(record) = self.recorded_upload().await? else {
            return Ok(None);
        };
        if record.content == content_of(version, headers) {
            let there = self.link.at(self.key(), None);
            match self.link.store().list_parts(there, &record.id).await {
                Ok(stored) => return Ok(Some(OpenUpload { record, stored })),
                // The upload has ended, or the remote's key may not list parts.
                Err(RemoteError::Refused { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.end_upload(&record).await?;
        Ok(None)
    }

    #[boxed]
    pub(crate) async fn begin_upload(
        &self,
        version: &ObjectVersion,
        headers: &HeaderMap,
        is_cut: bool,
    ) -> Result<OpenUpload, ReplicationError> {
        let there = self.link.at(self.key(), None);
        let record = UploadRecord {
            key: self.work.key.clone(),
            content: content_of(version, headers),
            id: self.link.store().create_upload(there, headers).await?,
            is_cut,
        };
        if let Some(register) = self.upload_register() {
            write(self.link.objects.catalog(), &register, Some(&record)).await?;
        }
        let stored = BTreeMap::new();
        Ok(OpenUpload { record, stored })
    }

    /// Aborts an upload, and forgets it.
    pub(crate) async fn end_upload(&self, record: &UploadRecord) -> Result<(), ReplicationError> {
        abort(self.link.store(), &self.link.destination.bucket, record).await?;
        self.forget_upload().await;
        Ok(())
    }

    /// After a failure: keeps the upload if the next try can go on with it.
    pub(crate) async fn leave_upload(&self, record: &UploadRecord, error: &ReplicationError) {
        let is_refused = matches!(error, ReplicationError::Remote(RemoteError::Refused { .. }));
        if (is_refused || self.upload_register().is_none())
            && let Err(error) = self.end_upload(record).await
        {
            tracing::warn!(%error, "cannot abort an upload at a remote");
        }
    }

    /// Aborts the upload of a version that was deleted, or has arrived otherwise.
    pub(crate) async fn end_needless_upload(&self) -> Result<(), ReplicationError> {
        match self.recorded_upload().await? {
            Some(record) => self.end_upload(&record).await,
            None => Ok(()),
        }
    }

    pub(crate) async fn forget_upload(&self) {
        if let Some(register) = self.upload_register()
            && let Err(error) = write(self.link.objects.catalog(), &register, None).await
        {
            tracing::debug!(%error, "cannot forget an upload at a remote; the key's next transfer will");
        }
    }

    async fn recorded_upload(&self) -> Result<Option<UploadRecord>, CatalogError> {
        match self.upload_register() {
            Some(register) => {
                self.link
                    .objects
                    .catalog()
                    .replication_record(&register)
                    .await
            }
            None => Ok(None),
        }
    }

    fn upload_register(&self) -> Option<String> {
        let is_recorded = matches!(self.mode, Mode::Background(_)) && self.link.is_plain();
        is_recorded.then(|| {
            let name = LinkName::new(&self.link.bucket, &self.link.destination);
            format!("{}{}", uploads_folder(&name), hash_of(&self.work.key))
        })
    }
}

impl Replicator {
    /// Aborts the uploads of a link that has ended. Without its remote, they can only be forgotten.
    #[boxed]
    pub(crate) async fn abort_uploads(&self, name: &LinkName) -> Result<(), ReplicationError> {
        let folder = uploads_folder(name);
        for hash in self.catalog.replication_records(&folder).await? {
            let register = format!("{folder}{hash}");
            let record = self.catalog.replication_record::<UploadRecord>(&register);
            let Some(record) = record.await? else {
                continue;
            };
            match self.remote_for(&name.destination.remote, None).await {
                Ok(remote) => abort(&remote.store, &name.destination.bucket, &record).await?,
                Err(ReplicationError::Invalid(why)) => {
                    tracing::warn!(link = %name, %why, "an upload stays open at the destination");
                }
                Err(error) => return Err(error),
            }
            write(&self.catalog, &register, None).await?;
        }
        Ok(())
    }
}

pub(crate) fn uploads_folder(name: &LinkName) -> String {
    format!("upload/{name}/")
}

fn content_of(version: &ObjectVersion, headers: &HeaderMap) -> u64 {
    let headers = headers.iter();
    let mut headers: Vec<_> = headers.map(|it| (it.0.as_str(), it.1.as_bytes())).collect();
    headers.sort_unstable();
    let head = &version.head;
    short_digest(&encode(&(head.version, &head.etag, headers)))
}

/// A refusal is final: repeating the request would not change it.
async fn abort(
    store: &RemoteStore,
    bucket: &str,
    record: &UploadRecord,
) -> Result<(), RemoteError> {
    let there = ObjectRef::current(bucket, record.key.as_str());
    match store.abort_upload(there, &record.id).await {
        Err(error) if error.is_not_found() => Ok(()),
        Err(error @ RemoteError::Refused { .. }) => {
            tracing::warn!(bucket, %error, "an upload stays open at the destination");
            Ok(())
        }
        outcome => outcome,
    }
}

async fn write(
    catalog: &Catalog,
    register: &str,
    record: Option<&UploadRecord>,
) -> Result<(), CatalogError> {
    let replace = |slot: &mut Option<UploadRecord>| *slot = record.cloned();
    catalog.update_replication_record(register, replace).await
}
