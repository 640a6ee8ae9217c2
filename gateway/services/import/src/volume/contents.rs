//! What a volume holds beside its objects: buckets, settings and identities. Each pass reads them once, before it changes anything.

use crate::consent::Reported;
use crate::error::WorkError;
use crate::progress::{item, item_of_omission};
use ringfort_admin_api::import::{ImportItem, ImportSeverity};
use ringfort_minio::stored::{self, Document};
use ringfort_minio::{BucketDocuments, IamExport};
use ringfort_minio_volume::{BucketSettings, SYSTEM_BUCKET, Volume};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;

const IAM_FOLDER: &str = "config/iam/";

/// A volume, as one pass sees it.
pub(crate) struct VolumeSource {
    pub(super) volume: Volume,
    pub(crate) root_user: String,
    pub(crate) is_silo: bool,
    buckets: BTreeMap<String, io::Result<Option<BucketSettings>>>,
    pub(crate) identities: IamExport,
    /// The report's items that belong to no bucket.
    pub(crate) items: Vec<ImportItem>,
    pub(crate) reported: Arc<Reported>,
}

impl VolumeSource {
    /// Blocks. Fails only if the buckets are unknown, or the KMS key is missing or wrong.
    pub(super) fn read(volume: Volume, root_user: String) -> io::Result<Self> {
        let settings = read_document(&volume, "config/config.json")?;
        let mut omissions: Vec<_> = settings.iter().flat_map(stored::lost_settings).collect();
        let mut documents = BTreeMap::new();
        for history in volume.walk(SYSTEM_BUCKET, IAM_FOLDER, None) {
            let document = match history.versions {
                Ok(_) => read_document(&volume, &history.key)?,
                Err(error) => Some(Err(error.to_string())),
            };
            let path = history.key.strip_prefix(IAM_FOLDER).unwrap_or_default();
            documents.extend(document.map(|it| (path.to_owned(), it)));
        }
        let identities = stored::identities(&documents, &mut omissions);

        let mut items: Vec<_> = omissions.iter().map(item_of_omission).collect();
        // The volume has only hashes of their keys.
        let mut uploads = volume.walk(SYSTEM_BUCKET, "multipart/", None);
        if uploads.next().is_some() {
            let message = "open multipart uploads are not copied: their clients must begin again";
            items.push(item(ImportSeverity::Note, message));
        }

        let names = volume.buckets()?.into_iter();
        let buckets = names.map(|name| (name.clone(), volume.bucket_settings(&name)));
        Ok(Self {
            buckets: buckets.collect(),
            volume,
            root_user,
            is_silo: false,
            identities,
            items,
            reported: Arc::default(),
        })
    }

    /// The buckets, each with its creation date if that is known.
    pub(crate) fn bucket_dates(&self) -> BTreeMap<String, Option<u64>> {
        let date = |name| Some(to_ms(self.settings(name).ok()??.created_ns));
        let names = self.buckets.keys();
        names.map(|name| (name.clone(), date(name))).collect()
    }

    /// `None`: the bucket was made with `mkdir`, and has never had settings.
    pub(crate) fn settings(&self, bucket: &str) -> Result<Option<&BucketSettings>, WorkError> {
        match self.buckets.get(bucket) {
            Some(Ok(settings)) => Ok(settings.as_ref()),
            Some(Err(error)) => Err(WorkError::Rejected(format!(
                "the bucket is not copied, because its policy and locks are unknown: {error}"
            ))),
            None => Err(WorkError::Unsupported("the volume has no such bucket")),
        }
    }

    /// A bucket's settings by the names that S3 has for them.
    pub(crate) fn documents(
        &self,
        bucket: &str,
        items: &mut Vec<ImportItem>,
    ) -> Result<BucketDocuments, WorkError> {
        // The empty quota lifts one that an earlier pass has set.
        let mut documents = BucketDocuments::from([("quota".to_owned(), b"{}".to_vec())]);
        for (field, document) in self.settings(bucket)?.iter().flat_map(|it| &it.documents) {
            let name = match field.as_str() {
                "EncryptionConfigXML" => "encryption",
                "LifecycleConfigXML" => "lifecycle",
                "NotificationConfigXML" => "notification",
                "ObjectLockConfigXML" => "object-lock",
                "PolicyConfigJSON" => "policy",
                "QuotaConfigJSON" => "quota",
                "ReplicationConfigXML" => "replication",
                "TaggingConfigXML" => "tagging",
                "VersioningConfigXML" => "versioning",
                // Targets do nothing without replication rules, which are reported.
                "BucketTargetsConfigJSON" | "BucketTargetsConfigMetaJSON" => continue,
                _ => {
                    let message = format!("Ringfort does not know its setting {field}");
                    items.push(item(ImportSeverity::Skipped, message));
                    continue;
                }
            };
            documents.insert(name.to_owned(), document.clone());
        }
        Ok(documents)
    }
}

/// No consent can make up for the KMS key, so only that error ends the pass.
fn read_document(volume: &Volume, path: &str) -> io::Result<Option<Document>> {
    match volume.document(path) {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Err(error),
        read => Ok(read.map_err(|error| error.to_string()).transpose()),
    }
}

/// A date before 1970 becomes the first moment of that year.
pub(super) fn to_ms(time_ns: i64) -> u64 {
    u64::try_from(time_ns / 1_000_000).unwrap_or(0)
}
