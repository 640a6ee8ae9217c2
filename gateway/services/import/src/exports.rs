//! MinIO's exports, which hold what S3 cannot tell: identities and quotas. The operator gives them, or MinIO is asked.

use crate::error::WorkError;
use crate::job::Phase;
use crate::origin::SourceIdentity;
use crate::pass::Pass;
use crate::progress::{item, item_of_omission};
use crate::source::Source;
use ringfort_admin_api::import::{EXPORT_BYTES_MAX, ImportItem, ImportSeverity};
use ringfort_minio::{
    BUCKET_EXPORT_PATH, BucketExport, ExportError, IAM_EXPORT_PATH, IamDestination, IamExport,
    apply_identities, correct_boundaries, plan_identities,
};
use ringfort_remote::RemoteError;
use ringfort_s3::names::BucketName;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;

/// What no translation allows, whatever the policies say. The reference lists the same kinds in the same words. Each text must
/// fit into one item of the report.
const DENIED_HERE: [&str; 2] = [
    "anonymous copies and multipart uploads; an upload or a copy with tags, if it is anonymous or tags are denied; an upload that turns \
     a legal hold on, or shortening a governance retention, without all of its actions; a request for a version, if its own action is \
     denied; listing versions, if either way of listing is denied; reading a version's attributes, if s3:GetObject is denied; deleting \
     one version, under a condition on s3:versionid; older versions in a bucket where MinIO kept none; an object's ACL, if the bucket's \
     name has a wildcard; a copy, if a condition on the source's tags forbids reading it",
    "a forced removal of a bucket, without the right to delete its objects; anonymous requests to create a bucket; anonymous requests \
     for a bucket's policy, or to change its encryption or replication; a call of mc admin, if a Deny has a condition or covers a \
     similar call; a call of mc admin that only NotAction or * allows; changes with mc admin by a key with a policy or an expiry; some \
     calls of mc admin about keys, statuses and attachments, without admin:*",
];

type ExportReader<T> = fn(&[u8]) -> Result<T, ExportError>;

/// Reads an export as a request carries it.
pub(crate) fn decode<T>(text: &str, read: ExportReader<T>) -> Result<T, String> {
    if text.len() > 2 * EXPORT_BYTES_MAX {
        return Err(format!("it is larger than {} MiB", EXPORT_BYTES_MAX >> 20));
    }
    read(&hex::decode(text).map_err(|_| "it is not hexadecimal")?).map_err(|why| why.to_string())
}

impl Pass {
    pub(crate) fn is_minio(&self) -> bool {
        !matches!(&self.source, Source::Remote(remote) if !remote.is_minio())
            || self.request.iam_export.is_some()
            || self.request.bucket_export.is_some()
    }

    pub(crate) async fn bucket_export(&self, items: &mut Vec<ImportItem>) -> Option<BucketExport> {
        let (given, advice) = (
            self.request.bucket_export.as_deref(),
            "quotas need an administrator's key or --bucket-export",
        );
        self.export(given, BUCKET_EXPORT_PATH, BucketExport::read, advice, items)
            .await
    }

    /// Creates the identities just before the buckets open. Earlier passes only report on them.
    pub(crate) async fn identities(
        &self,
        source: &SourceIdentity,
        names: &BTreeSet<String>,
        items: &mut Vec<ImportItem>,
    ) -> Result<(), WorkError> {
        let mut job = self.progress.lock().job.clone();
        job.pass.failed += u64::from(items.iter().any(|it| it.severity == ImportSeverity::Failed));
        let is_opening = job.phase == Phase::Configuring && job.obstacle().is_none();
        if !self.is_minio() {
            return Ok(());
        }
        let (given, advice) = (
            self.request.iam_export.as_deref(),
            "identities need an administrator's key, --iam-export or --no-identities",
        );
        let export = if let Source::Volume(volume) = &self.source {
            items.extend_from_slice(&volume.items);
            Some(volume.identities.clone())
        } else if self.request.no_identities {
            None
        } else if self.worker.people.hooks.is_following().await? {
            let why = "identities are left out, because this site follows another: import them at the leader, which `ringfort site show` names";
            items.push(item(ImportSeverity::Skipped, why));
            None
        } else {
            self.export(given, IAM_EXPORT_PATH, IamExport::read, advice, items)
                .await
        };
        let (earlier, namesakes) = self.earlier_names(source).await?;
        let source_buckets: Vec<_> = source.buckets.keys().chain(names).cloned().collect();
        let destination = IamDestination {
            account: &self.job.account,
            // Unique, so that a later import never resets identities that are in use.
            origin: &format!("{} {}", self.job.source, self.job.started_ms),
            source_key: &self.request.access_key,
            release: source.server.release(),
            is_silo: self.source.is_silo(),
            buckets: &self.own_names(names).await?,
            earlier_buckets: &earlier,
            source_buckets: &source_buckets,
            people: self.worker.people.config(),
        };
        let catalog = &self.worker.catalog;
        if is_opening {
            self.worker.confirm(&self.job).await?;
        }
        let corrected = correct_boundaries(catalog, export.as_ref(), &destination, is_opening);
        items.extend(corrected.await?.iter().map(item_of_omission));
        let Some(export) = export else {
            return Ok(());
        };
        let report = if is_opening {
            let report = apply_identities(catalog, &export, &destination).await?;
            self.confirm_people(items).await;
            report
        } else {
            plan_identities(catalog, &export, &destination).await?
        };
        for name in namesakes.iter().filter(|_| report.users > 0) {
            let message = format!(
                "the users are denied the bucket {name}: another import has created it, but nothing shows that it came from \
                 this source. If it did, remove it from their policy `minio-other-buckets`"
            );
            items.push(item(ImportSeverity::Skipped, message));
        }
        items.extend(report.omissions.iter().map(item_of_omission));
        for kinds in DENIED_HERE {
            let message = format!(
                "these requests worked in MinIO, and are denied here: {kinds}. See \"What happens to rights\" in the reference \
                 \"Differences from MinIO\""
            );
            items.push(item(ImportSeverity::Note, message));
        }
        if report.users + report.groups + report.service_accounts > 0 {
            let when = if is_opening {
                "imported"
            } else {
                "to be imported when the buckets open"
            };
            let message = format!(
                "identities {when}: {} users, {} groups, {} service accounts, {} policies",
                report.users, report.groups, report.service_accounts, report.policies
            );
            items.push(item(ImportSeverity::Note, message));
        }
        Ok(())
    }

    /// Asks the directory at once, so that the keys of its people work when the buckets open.
    async fn confirm_people(&self, items: &mut Vec<ImportItem>) {
        let people = &self.worker.people;
        if people.ldap().is_some()
            && let Err(why) | Ok(Some(why)) = people.check().await.map_err(|it| it.to_string())
        {
            tracing::warn!(why, "cannot confirm the imported people");
            let message = "the directory has not confirmed all people, so some keys wait for its next check: see `ringfort doctor`";
            items.push(item(ImportSeverity::Note, message));
        }
    }

    /// Leaves out the buckets that existed here.
    async fn own_names(&self, names: &BTreeSet<String>) -> Result<Vec<String>, WorkError> {
        let mut own = Vec::new();
        for text in names {
            let Ok(name) = BucketName::parse(text) else {
                continue;
            };
            match self.own_bucket(&name).await {
                Ok(_) => own.push(text.clone()),
                Err(WorkError::Unsupported(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(own)
    }

    /// The account's buckets that other imports have copied from the same store, and those of which only the name says so.
    async fn earlier_names(
        &self,
        source: &SourceIdentity,
    ) -> Result<(Vec<String>, Vec<String>), WorkError> {
        let (mut earlier, mut namesakes) = (Vec::new(), Vec::new());
        for bucket in self.worker.catalog.list_buckets().await? {
            let is_own = bucket.closed_by() == Some(self.worker.name.as_str());
            if is_own || bucket.import.is_none() || bucket.owner != self.job.account {
                continue;
            }
            let name = bucket.name.as_str().to_owned();
            if self.is_from_source(source, &bucket).await? {
                earlier.push(name);
            } else if source.buckets.contains_key(&name) {
                namesakes.push(name);
            }
        }
        Ok((earlier, namesakes))
    }

    /// A document of MinIO's admin API; empty if MinIO does not serve it. Whoever asks must not take that for evidence.
    pub(crate) async fn admin_document<T: DeserializeOwned + Default>(&self, path: &str) -> T {
        let Source::Remote(remote) = &self.source else {
            return T::default();
        };
        let document = remote.get_document(path).await;
        document
            .map_err(|why| why.to_string())
            .and_then(|json| serde_json::from_slice(&json).map_err(|why| why.to_string()))
            .inspect_err(|why| tracing::warn!(%why, path, "cannot ask MinIO's admin API"))
            .unwrap_or_default()
    }

    /// Reports an export that cannot be had. That is never taken for an outage: some policies make MinIO fail it every time.
    async fn export<T>(
        &self,
        given: Option<&str>,
        path: &str,
        read: ExportReader<T>,
        advice: &str,
        items: &mut Vec<ImportItem>,
    ) -> Option<T> {
        let mut severity = ImportSeverity::Failed;
        let export = match given {
            Some(text) => decode(text, read),
            // In another store the path names an object, in a bucket that anybody may own.
            None if !self.is_minio() => return None,
            None => {
                let zip = self.source.remote().ok()?.get_document(path).await;
                if matches!(zip, Err(RemoteError::Refused { .. })) {
                    severity = ImportSeverity::Skipped;
                }
                zip.map_err(|why| why.to_string())
                    .and_then(|zip| read(&zip).map_err(|why| why.to_string()))
            }
        };
        export
            .map_err(|why| items.push(item(severity, format!("{advice}: {why}"))))
            .ok()
    }
}
