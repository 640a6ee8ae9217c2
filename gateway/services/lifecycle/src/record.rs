//! Who applies a bucket's lifecycle rules, and the progress: one register for each bucket with rules.
//!
//! A claim only saves work: two gateways that apply the same rules remove the same things.

use derive_more::AddAssign;
use ringfort_catalog::{Bucket, Catalog, CatalogError, Record, Register};
use ringfort_jobs::Lease;
use ringfort_ring::id::Generation;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::Extensions;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const PREFIX: &str = "lifecycle/";
/// The extension with the digest of a job's rules. A job without it starts over whenever the generation changes.
const RULES_DIGEST: u16 = 1;

/// Identifies what a scan looks for.
#[derive(Clone, Copy)]
struct Rules {
    generation: Generation,
    /// Unlike the generation, it stays when other settings of the bucket change.
    digest: [u8; 32],
}

impl Rules {
    fn of(bucket: &Bucket) -> Self {
        let scanned = (bucket.lifecycle.as_deref(), bucket.versioning as u8);
        let mut bytes =
            postcard::to_vec(&scanned).expect("serialising plain data to a vector does not fail");
        bytes.extend(
            scanned
                .0
                .and_then(|it| it.encode_transitions())
                .unwrap_or_default(),
        );
        Self {
            generation: bucket.reference.generation,
            digest: blake3::hash(&bytes).into(),
        }
    }
}

/// A job, at `lifecycle/<bucket id>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LifecycleJob {
    pub(crate) lease: Lease,
    /// The number of the day that this work is for.
    day: u64,
    /// The generation of the rules.
    generation: Generation,
    /// Whether the work is done.
    pub(crate) is_done: bool,
    /// Where to resume; empty: at the beginning.
    pub(crate) cursor: Vec<u8>,
    pub(crate) removed: Removed,
    extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("lifecycle-job", types: [LifecycleJob]);

impl Record for LifecycleJob {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

/// What rules have removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, AddAssign)]
pub(crate) struct Removed {
    /// Expired objects: removed, or hidden by a delete marker.
    pub(crate) objects: u64,
    /// Older versions.
    pub(crate) older_versions: u64,
    /// Delete markers that were the only version left of their key.
    pub(crate) delete_markers: u64,
    /// Uploads that were aborted.
    pub(crate) uploads: u64,
    /// Bytes of the objects and versions.
    pub(crate) bytes: u64,
}

impl Removed {
    /// How many of each kind, by its name in metrics.
    pub(crate) const fn counts(&self) -> [(&'static str, u64); 4] {
        [
            ("object", self.objects),
            ("older-version", self.older_versions),
            ("delete-marker", self.delete_markers),
            ("upload", self.uploads),
        ]
    }
}

impl LifecycleJob {
    /// The record that starts or resumes a day's work; `None`: it is done.
    fn prepare(
        known: Option<&Self>,
        Rules { generation, digest }: Rules,
        day: u64,
    ) -> Option<Self> {
        let digest = (RULES_DIGEST, digest.to_vec());
        let fresh = Self {
            lease: known.map(|it| it.lease).unwrap_or_default(),
            day,
            generation,
            is_done: false,
            cursor: Vec::new(),
            removed: Removed::default(),
            extensions: vec![digest.clone()].into(),
        };
        let Some(known) = known else {
            return Some(fresh);
        };
        let has_same_rules = known.generation == generation || known.extensions.contains(&digest);
        // Trust the recorded progress only if its clock was at most a day ahead.
        let counts = has_same_rules && known.day <= day + 1;
        match (counts, known.is_done) {
            // The rules have changed since this gateway read them.
            _ if known.generation > generation => None,
            // Leave tomorrow's work to gateways whose clocks have reached it: this one would use today's time.
            (true, _) if known.day > day => None,
            (true, true) if known.day == day => None,
            // Finish an earlier day's work first.
            (true, false) => Some(Self {
                generation,
                ..known.clone()
            }),
            _ => Some(fresh),
        }
    }

    /// Reads a bucket's register. Also returns the record that starts or resumes the day's work, unless that is done.
    pub(crate) async fn read(
        catalog: &Catalog,
        bucket: &Bucket,
        day: u64,
    ) -> Result<(Register<Self>, Option<Self>), CatalogError> {
        let name = register_of(bucket.reference.id);
        let register = catalog.registers().read::<Self>(&name).await?;
        let next = Self::prepare(register.record.as_ref(), Rules::of(bucket), day);
        Ok((register, next))
    }

    /// Deletes the jobs of buckets that no longer have rules.
    pub(crate) async fn forget_others(
        catalog: &Catalog,
        with_rules: &BTreeSet<BucketId>,
    ) -> Result<(), CatalogError> {
        let kept: BTreeSet<String> = with_rules.iter().map(BucketId::to_string).collect();
        for id in catalog.registers().names_below(PREFIX).await? {
            if !kept.contains(&id) {
                catalog.registers().remove(&format!("{PREFIX}{id}")).await?;
            }
        }
        Ok(())
    }
}

fn register_of(bucket: BucketId) -> String {
    format!("{PREFIX}{bucket}")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    const RULES: Rules = rules(3, 0);

    const fn rules(generation: u64, digest: u8) -> Rules {
        Rules {
            generation: Generation(generation),
            digest: [digest; 32],
        }
    }

    fn prepared(known: &LifecycleJob, day: u64) -> Option<LifecycleJob> {
        LifecycleJob::prepare(Some(known), RULES, day)
    }

    #[test]
    fn unfinished_work_continues_at_its_cursor() {
        let mut job = LifecycleJob::prepare(None, RULES, 7).unwrap();
        job.cursor = vec![5];
        job.removed.objects = 2;
        let next = prepared(&job, 7).unwrap();
        assert_eq!((next.cursor, next.removed), (vec![5], job.removed));
    }

    #[test]
    fn work_is_done_once_a_day_and_anew_after_a_change_of_the_rules() {
        let mut job = LifecycleJob::prepare(None, RULES, 7).unwrap();
        job.is_done = true;
        job.cursor = vec![5];
        assert_eq!(prepared(&job, 7), None);
        // A clock that is slightly behind.
        assert_eq!(prepared(&job, 6), None);
        assert_eq!(prepared(&job, 8).unwrap().cursor, [0; 0]);
        let other = LifecycleJob::prepare(Some(&job), rules(4, 1), 7);
        assert!(!other.unwrap().is_done);
        let older = LifecycleJob::prepare(Some(&job), rules(2, 1), 7);
        assert_eq!(older, None);
    }

    #[test]
    fn tomorrows_work_is_left_to_clocks_that_are_there_and_yesterdays_goes_on() {
        let mut job = LifecycleJob::prepare(None, RULES, 7).unwrap();
        job.cursor = vec![5];
        assert_eq!(prepared(&job, 6), None);
        let mut next = prepared(&job, 8).unwrap();
        assert_eq!((next.day, &next.cursor), (7, &job.cursor));
        next.is_done = true;
        let next = prepared(&next, 8).unwrap();
        assert_eq!((next.day, next.cursor), (8, Vec::new()));
    }

    #[test]
    fn the_day_of_a_clock_that_was_far_ahead_does_not_hold() {
        let job = LifecycleJob::prepare(None, RULES, 90).unwrap();
        let next = prepared(&job, 7).unwrap();
        assert_eq!(next.day, 7);
    }

    #[test]
    fn a_job_keeps_its_stored_form() {
        let mut job = LifecycleJob::prepare(None, RULES, 7).unwrap();
        job.lease = Lease {
            holder: [1; 16],
            until_ms: 1_100,
        };
        // The holder, 1,100 ms, the day, the generation, and "not done".
        let start = [&[1; 16][..], &[0xcc, 8, 7, 3, 0]].concat();
        let bytes = postcard::to_vec(&job).unwrap();
        assert!(bytes.starts_with(&start));
        assert_eq!(postcard::from_bytes(&bytes), Ok(job));
    }

    #[test]
    fn a_scan_goes_on_when_other_settings_change() {
        let mut job = LifecycleJob::prepare(None, RULES, 7).unwrap();
        job.cursor = vec![5];
        let cursor = |rules| LifecycleJob::prepare(Some(&job), rules, 7).unwrap().cursor;
        assert_eq!(cursor(rules(4, 0)), [5]);
        assert!(cursor(rules(4, 1)).is_empty());
    }
}
