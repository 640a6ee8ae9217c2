//! The rewrites that an operator has started, at most one per bucket. A finished one moves to another register, so that gateways
//! poll only those with work left.

use ringfort_catalog::{Bucket, Catalog, CatalogError, Record, Register, Update};
use ringfort_jobs::Lease;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::level;
use ringfort_types::id::{BucketId, ObjectKey};
use ringfort_types::manifest::Extensions;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const ACTIVE: &str = "rewrite/";
const FINISHED: &str = "rewritten/";

/// What a rewrite does. Only `Relocate` and `Recompress` move versions with SSE-C. The order of the variants is on disk.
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
    /// Also compresses or decompresses bodies, as the bucket's setting says. It needs feature level 7.
    Recompress,
}

impl RewriteAction {
    /// Whether it seals bodies under the bucket's default encryption.
    pub const fn encrypts(self) -> bool {
        matches!(self, Self::Encrypt | Self::Reencrypt)
    }

    /// Whether it moves bodies to where their storage class keeps new ones.
    pub const fn relocates(self) -> bool {
        matches!(self, Self::Relocate | Self::Recompress)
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

/// The rewrites of a cluster.
#[derive(Clone, Copy)]
pub struct Rewrites<'a>(pub &'a Catalog);

impl Rewrites<'_> {
    /// Starts a rewrite. One with the same action starts over: a key may have been rotated again. Returns `None` if the bucket is
    /// busy with another action.
    ///
    /// # Errors
    /// If the action needs a higher feature level, or the register could not be read or changed.
    pub async fn start(
        self,
        bucket: &Bucket,
        action: RewriteAction,
    ) -> Result<Option<RewriteJob>, CatalogError> {
        if action == RewriteAction::Recompress {
            let current = self.0.coordinator().layout().map(|it| it.level);
            level::require("compression", level::COMPRESSION, current)?;
        }
        let job = RewriteJob {
            lease: Lease::default(),
            bucket: bucket.name.as_str().to_owned(),
            bucket_id: bucket.reference.id,
            action,
            started_ms: self.0.coordinator().environment().now_ms(),
            is_done: false,
            progress: RewriteProgress::default(),
            extensions: Extensions::new(),
        };
        let start = |known: Option<RewriteJob>| match known {
            Some(it) if !it.is_done && it.action != action && it.bucket_id == job.bucket_id => {
                Ok::<_, CatalogError>(Update::Keep(false))
            }
            _ => Ok(Update::Set(job.clone(), true)),
        };
        let register = format!("{ACTIVE}{}", job.bucket);
        let is_started = self.0.registers().update(&register, start).await?;
        Ok(is_started.then_some(job))
    }

    /// Stops a bucket's rewrite at its next checkpoint, and forgets the last result. Returns whether there was either.
    ///
    /// # Errors
    /// If a register could not be read or changed.
    pub async fn cancel(self, bucket: &str) -> Result<bool, CatalogError> {
        let mut was_known = false;
        for prefix in [ACTIVE, FINISHED] {
            let register = format!("{prefix}{bucket}");
            was_known |= self.0.registers().remove(&register).await?;
        }
        Ok(was_known)
    }

    /// The latest rewrite of each bucket, by name.
    ///
    /// # Errors
    /// If a register could not be read.
    pub async fn list(self) -> Result<Vec<RewriteJob>, CatalogError> {
        let mut jobs = BTreeMap::new();
        // In the order in which a job moves, so that none is missed.
        for prefix in [ACTIVE, FINISHED] {
            for job in self.0.registers().all_records::<RewriteJob>(prefix).await? {
                jobs.entry(job.bucket.clone()).or_insert(job);
            }
        }
        Ok(jobs.into_values().collect())
    }

    /// The buckets whose rewrite has work left.
    ///
    /// # Errors
    /// If the registers could not be listed.
    pub(crate) async fn unfinished(self) -> Result<Vec<String>, CatalogError> {
        self.0.registers().names_below(ACTIVE).await
    }

    /// The register of a bucket's unfinished rewrite.
    pub(crate) async fn register(self, bucket: &str) -> Result<Register<RewriteJob>, CatalogError> {
        self.0.registers().read(&format!("{ACTIVE}{bucket}")).await
    }

    /// Moves a finished rewrite out of the registers that gateways poll, unless it has been started again.
    pub(crate) async fn archive(self, bucket: &str) -> Result<(), CatalogError> {
        let active = self.register(bucket).await?;
        if let Some(job) = active.record.clone().filter(|it| it.is_done) {
            let set = |_: Option<RewriteJob>| Ok::<_, CatalogError>(Update::Set(job.clone(), ()));
            let finished = format!("{FINISHED}{bucket}");
            self.0.registers().update(&finished, set).await?;
            active.remove().await?;
        }
        Ok(())
    }
}
