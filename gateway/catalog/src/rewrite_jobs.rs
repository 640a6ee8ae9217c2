//! The rewrites that an operator has started, at most one per bucket. A finished one moves to another register, so that gateways
//! poll only those with work left.

use crate::error::CatalogError;
use crate::job_claim::LeasedRecord;
use crate::record::Record;
use crate::registers::Update;
use crate::{Bucket, Catalog, JobClaim};
use ringfort_jobs::{Checkpoint, Interrupted, Lease, LeaseHolder};
use ringfort_ring::ballot::Ballot;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::{BucketId, ObjectKey};
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const ACTIVE: &str = "rewrite/";
const FINISHED: &str = "rewritten/";

/// What a rewrite does. Only `Relocate` changes versions with SSE-C. The order of the variants is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RewriteAction {
    /// Wraps each data key under the current generation of its key. No chunk moves.
    Rewrap,
    /// Encrypts unencrypted versions with the bucket's default, or else with SSE-S3.
    Encrypt,
    /// Also gives encrypted versions a fresh data key: under the bucket's default, or else under the key that they have.
    Reencrypt,
    /// Moves bodies to where their storage class keeps new ones. It needs no key.
    Relocate,
}

impl RewriteAction {
    /// Whether it seals bodies under the bucket's default encryption.
    #[must_use]
    pub const fn encrypts(self) -> bool {
        matches!(self, Self::Encrypt | Self::Reencrypt)
    }
}

/// A rewrite of one bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewriteJob {
    /// Who works on it.
    pub lease: Lease,
    /// The bucket's name.
    pub bucket: String,
    /// Its id: a new bucket of the same name is not affected.
    pub bucket_id: BucketId,
    /// What it does.
    pub action: RewriteAction,
    /// When it was started, in milliseconds since 1970.
    pub started_ms: u64,
    /// Whether it has reached the end of the bucket.
    pub is_done: bool,
    /// How far it has got.
    pub progress: RewriteProgress,
    extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("rewrite-job", types: [RewriteJob]);

/// The cursor of a rewrite, and its counts of versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewriteProgress {
    /// It continues after this version.
    pub after: Option<(ObjectKey, Ballot)>,
    /// How many the bucket held at the start, if that is known.
    pub total: Option<u64>,
    /// Those before the cursor.
    pub scanned: u64,
    /// The versions that the rewrite has changed.
    pub rewritten: u64,
    /// Their bytes.
    pub rewritten_bytes: u64,
    /// Changed ones whose old body was left to garbage collection.
    pub retained: u64,
    /// The versions that the rewrite had to skip.
    pub failed: u64,
    /// Why it last skipped one, or had to pause.
    pub last_error: Option<String>,
}

impl Record for RewriteJob {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

impl LeasedRecord for RewriteJob {
    fn lease_mut(&mut self) -> &mut Lease {
        &mut self.lease
    }
}

impl Catalog {
    /// Starts a rewrite. One with the same action starts over: a key may have been rotated again. Returns `None` if the bucket is
    /// busy with another action.
    ///
    /// # Errors
    /// `Invalid` below the feature level; or if the register could not be read or changed.
    pub async fn start_rewrite(
        &self,
        bucket: &Bucket,
        action: RewriteAction,
    ) -> Result<Option<RewriteJob>, CatalogError> {
        self.require(ExtensionTag::REWRITES, "a rewrite")?;
        let job = RewriteJob {
            lease: Lease::default(),
            bucket: bucket.name.as_str().to_owned(),
            bucket_id: bucket.reference.id,
            action,
            started_ms: self.coordinator.environment().now_ms(),
            is_done: false,
            progress: RewriteProgress::default(),
            extensions: Extensions::new(),
        };
        let is_free = |known: Option<&RewriteJob>| {
            known
                .is_none_or(|it| it.is_done || it.action == action || it.bucket_id != job.bucket_id)
        };
        let is_started = self
            .replace_rewrite(ACTIVE, &job.bucket, Some(&job), is_free)
            .await?;
        Ok(is_started.then_some(job))
    }

    /// Stops a bucket's rewrite at its next checkpoint, and forgets the last result. Returns whether there was either.
    ///
    /// # Errors
    /// If a register could not be read or changed.
    pub async fn cancel_rewrite(&self, bucket: &str) -> Result<bool, CatalogError> {
        let mut was_known = false;
        for prefix in [ACTIVE, FINISHED] {
            was_known |= self
                .replace_rewrite(prefix, bucket, None, |known| known.is_some())
                .await?;
        }
        Ok(was_known)
    }

    /// The latest rewrite of each bucket, by name.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn rewrites(&self) -> Result<Vec<RewriteJob>, CatalogError> {
        let mut jobs = BTreeMap::new();
        // In the order in which a job moves, so that none is missed.
        for prefix in [ACTIVE, FINISHED] {
            for register in self.registers.all_names(prefix).await? {
                if let Some(job) = self.registers.read::<RewriteJob>(&register).await?.record {
                    jobs.entry(job.bucket.clone()).or_insert(job);
                }
            }
        }
        Ok(jobs.into_values().collect())
    }

    /// The buckets whose rewrite has work left.
    ///
    /// # Errors
    /// If the registers could not be listed.
    pub async fn buckets_to_rewrite(&self) -> Result<Vec<String>, CatalogError> {
        if !self.supports(ExtensionTag::REWRITES) {
            return Ok(Vec::new());
        }
        let registers = self.registers.all_names(ACTIVE).await?;
        Ok(registers
            .iter()
            .filter_map(|it| it.strip_prefix(ACTIVE))
            .map(str::to_owned)
            .collect())
    }

    /// Takes the lease of a bucket's rewrite; `None`: there is none.
    ///
    /// # Errors
    /// If somebody else has the lease, or the register could not be read or changed.
    pub async fn take_rewrite(
        &self,
        bucket: &str,
        holder: &LeaseHolder,
    ) -> Result<Option<JobClaim<RewriteJob>>, Interrupted> {
        let register = format!("{ACTIVE}{bucket}");
        self.claim_job(register, holder, |known| known.cloned())
            .await
    }

    /// Saves the progress.
    ///
    /// # Errors
    /// If a register could not be changed, or the job was cancelled, restarted or taken over.
    #[boxed]
    pub async fn save_rewrite(
        &self,
        claim: &mut JobClaim<RewriteJob>,
        progress: RewriteProgress,
        checkpoint: Checkpoint,
    ) -> Result<(), Interrupted> {
        let job = RewriteJob {
            lease: checkpoint.lease(),
            is_done: checkpoint == Checkpoint::Finish,
            progress,
            ..claim.record().clone()
        };
        self.save_job(claim, job.clone()).await?;
        if job.is_done {
            self.replace_rewrite(FINISHED, &job.bucket, Some(&job), |_| true)
                .await?;
            self.replace_rewrite(ACTIVE, &job.bucket, None, |known| known == Some(&job))
                .await?;
        }
        Ok(())
    }

    /// Returns whether `may_replace` allowed it.
    async fn replace_rewrite(
        &self,
        prefix: &str,
        bucket: &str,
        new: Option<&RewriteJob>,
        may_replace: impl Fn(Option<&RewriteJob>) -> bool,
    ) -> Result<bool, CatalogError> {
        let register = format!("{prefix}{bucket}");
        let replace = move |found: Option<RewriteJob>| match new {
            _ if !may_replace(found.as_ref()) => Ok(Update::Keep(false)),
            Some(job) => Ok(Update::Set(job.clone(), true)),
            None => Ok(Update::Remove(true)),
        };
        self.registers.update(&register, replace).await
    }
}
