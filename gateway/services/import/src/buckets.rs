//! Creates, fences, configures and releases the buckets of an import.
//!
//! A bucket is always read first, and the lease confirmed after that. A successor fences the bucket before it writes, so whatever a
//! superseded worker still holds is refused.

use crate::consent::ConsentCode;
use crate::error::WorkError;
use crate::job::{Goal, Job};
use crate::origin::Continuity;
use crate::pass::Pass;
use crate::progress::item;
use crate::source::Source;
use crate::survey::LossBudget;
use crate::worker::Worker;
use futures_util::FutureExt as _;
use futures_util::future::{join_all, try_join_all};
use ringfort_admin_api::import::{ImportItem, ImportSeverity};
use ringfort_catalog::{Bucket, BucketOrigin, Catalog, CatalogError, Sharing};
use ringfort_minio::{BucketDocuments, BucketExport, BucketPlan, Dialect, SUBRESOURCES};
use ringfort_remote::{RemoteError, RemoteStore};
use ringfort_s3::names::BucketName;
use std::sync::Arc;

const RELEASES_AT_ONCE: usize = 16;
/// A bucket must not open without these settings.
const PROTECTIONS: [&str; 4] = ["encryption", "object-lock", "policy", "publicAccessBlock"];

/// What the objects of a source bucket may have.
#[derive(Clone, Copy, Default)]
pub(crate) struct BucketFeatures {
    pub(crate) has_lock: bool,
    pub(crate) has_object_acls: bool,
}

/// The buckets that an import has created, and not released.
pub(crate) async fn closed_by(
    catalog: &Catalog,
    import: &str,
) -> Result<Vec<Arc<Bucket>>, CatalogError> {
    let mut buckets = catalog.list_buckets().await?;
    buckets.retain(|it| it.closed_by() == Some(import));
    Ok(buckets)
}

/// Opens or deletes them. One that has object lock by now is always opened.
pub(crate) async fn release(worker: &Worker, job: &Job, delete: bool) -> Result<(), WorkError> {
    let catalog = &worker.catalog;
    let buckets = closed_by(catalog, &worker.name).await?;
    worker.confirm(job).await?;
    for batch in buckets.chunks(RELEASES_AT_ONCE) {
        let releases = batch.iter().map(|bucket| {
            if delete && bucket.lock.is_none() {
                catalog.abandon_bucket(bucket).boxed()
            } else {
                catalog.open_bucket(bucket).boxed()
            }
        });
        try_join_all(releases).await?;
    }
    Ok(())
}

impl Pass {
    /// The bucket of this name, if there is one. Fails if this import has not created it.
    pub(crate) async fn own_bucket(
        &self,
        name: &BucketName,
    ) -> Result<Option<Arc<Bucket>>, WorkError> {
        match self.worker.catalog.bucket_fresh(name).await? {
            Some(bucket) if bucket.closed_by() != Some(self.worker.name.as_str()) => {
                Err(WorkError::Unsupported(if bucket.import.is_some() {
                    "a bucket of this name exists here, and is left as it is: another import has created it"
                } else {
                    "a bucket of this name exists here, and is left as it is: to import it, delete that one first"
                }))
            }
            bucket => Ok(bucket),
        }
    }

    /// Reads and translates the source bucket's settings.
    pub(crate) async fn plan_bucket(
        &self,
        name: &BucketName,
        export: Option<&BucketExport>,
        items: &mut Vec<ImportItem>,
    ) -> Result<(BucketPlan, BucketFeatures), WorkError> {
        let mut documents = match &self.source {
            Source::Remote(remote) => read_settings(remote, name, items).await?,
            Source::Volume(volume) => volume.documents(name.as_str(), items)?,
        };
        if let Some(export) = export {
            export.add_to(name.as_str(), &mut documents);
        }
        let dialect = if self.source.is_silo() {
            Dialect::Silo
        } else if self.is_minio() {
            Dialect::Minio
        } else {
            Dialect::S3
        };
        let mut plan = BucketPlan::new(
            &self.worker.catalog,
            name,
            &self.job.account,
            dialect,
            &documents,
        )
        .await?;
        items.extend(self.limit_public_access(name, &mut plan));
        let features = BucketFeatures {
            has_lock: plan.has_lock,
            has_object_acls: !self.is_minio() && has_object_acls(&documents),
        };
        Ok((plan, features))
    }

    /// Keeps the bucket private, unless the operator has allowed exactly this policy and ACL.
    fn limit_public_access(&self, name: &BucketName, plan: &mut BucketPlan) -> Option<ImportItem> {
        let public = plan.public_access.as_ref()?;
        let (what, code) = (
            public.what,
            ConsentCode::default().with(&(name.as_str(), &public.grants)),
        );
        let is_last_pass = matches!(self.job.goal, Goal::Finish { .. });
        if is_last_pass && self.consent.public.contains(&code) {
            let message =
                format!("{what} admits anonymous requests here, as `--allow-public` says");
            return Some(item(ImportSeverity::Note, message));
        }
        plan.keep_private();
        let severity = if is_last_pass {
            ImportSeverity::Failed
        } else {
            ImportSeverity::Note
        };
        let message = format!(
            "{what} would make it public here. It may be private at the source, because the import cannot see what an account \
             or an organisation blocks. To make it public, finish with `--allow-public {code}`. To keep it private, remove the \
             grant at the source, or use `finish --force`"
        );
        Some(item(severity, message))
    }

    /// Returns the closed bucket, in a generation that only this worker writes to. Changes nothing unless its survey passes.
    pub(crate) async fn prepare_bucket(
        self: &Arc<Self>,
        name: &BucketName,
        existing: Option<Arc<Bucket>>,
        plan: &BucketPlan,
        mut origin: BucketOrigin,
    ) -> Result<(Arc<Bucket>, LossBudget), WorkError> {
        let (catalog, account) = (&self.worker.catalog, &self.job.account);
        let mut budget = LossBudget::default();
        if let Some(bucket) = &existing {
            let recorded = catalog.bucket_origin(bucket).await?;
            let continuity = Continuity::new(recorded, origin);
            budget = self.survey(bucket, continuity, plan.has_lock).await?;
            // Keep the recorded values if the source no longer reports them, for example because the import's access key has lost
            // a right.
            origin.deployment = origin.deployment.or(recorded.and_then(|it| it.deployment));
            origin.created_ms = origin.created_ms.or(recorded.and_then(|it| it.created_ms));
        }
        self.worker.confirm(&self.job).await?;
        if let Some(bucket) = existing {
            catalog.fence_import(&bucket).await?;
        } else {
            let sharing = Sharing::new(Default::default(), account);
            catalog
                .create_closed_bucket(name, account, &self.worker.name, plan.versioning, &sharing)
                .await?;
        }
        let bucket = self.reload(name).await?;
        catalog.set_bucket_origin(&bucket, origin).await?;
        plan.prepare(catalog, &bucket).await?;
        Ok((self.reload(name).await?, budget))
    }

    pub(crate) async fn reload(&self, name: &BucketName) -> Result<Arc<Bucket>, WorkError> {
        let bucket = self.own_bucket(name).await?;
        self.worker.confirm(&self.job).await?;
        bucket.ok_or(WorkError::Superseded)
    }
}

async fn read_settings(
    remote: &RemoteStore,
    name: &BucketName,
    items: &mut Vec<ImportItem>,
) -> Result<BucketDocuments, WorkError> {
    let reads: Vec<_> = SUBRESOURCES
        .iter()
        .map(|it| remote.bucket_setting(name.as_str(), it).boxed())
        .collect();
    let mut documents = BucketDocuments::new();
    for (answer, setting) in join_all(reads).await.into_iter().zip(SUBRESOURCES) {
        match answer {
            Ok(document) => {
                documents.extend(document.map(|it| ((*setting).to_owned(), it.to_vec())))
            }
            // Without its versioning, a bucket's history would be misread.
            Err(error @ RemoteError::Refused { .. })
                if !error.is_not_found() && *setting != "versioning" =>
            {
                let severity = if PROTECTIONS.contains(setting) {
                    ImportSeverity::Failed
                } else {
                    ImportSeverity::Skipped
                };
                items.push(item(
                    severity,
                    format!("cannot read its setting `{setting}`: {error}"),
                ));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(documents)
}

fn has_object_acls(documents: &BucketDocuments) -> bool {
    let ownership = documents
        .get("ownershipControls")
        .map(|it| String::from_utf8_lossy(it));
    documents.contains_key("acl") && !ownership.is_some_and(|it| it.contains("BucketOwnerEnforced"))
}
