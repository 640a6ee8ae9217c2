//! A bucket together with one destination.

use crate::line::promptly;
use crate::remotes::Remote;
use crate::{Gate, ReplicationError, Replicator, SITE_REMOTE};
use ringfort_catalog::Bucket;
use ringfort_objects::Objects;
use ringfort_objects::history::{destination_id, incarnation};
use ringfort_remote::{BucketVersioning, ObjectRef, RemoteError, RemoteStore};
use ringfort_s3::replication::{
    INCARNATION_HEADER, Replication, ReplicationDestination, ReplicationRule,
};
use ringfort_s3::xml::lifecycle::read_lifecycle;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// A link whose destination has just answered.
pub(crate) struct Link {
    pub(crate) objects: Objects,
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) rules: Arc<Replication>,
    pub(crate) destination: ReplicationDestination,
    pub(crate) remote: Arc<Remote>,
    pub(crate) gate: Option<Arc<dyn Gate>>,
    pub(crate) versioning: BucketVersioning,
    /// Whether the last full copy may have missed a write that only a minority of replicas had.
    pub(crate) is_settling: bool,
    /// The prefixes below which the destination's lifecycle rules remove older versions.
    expiring: OnceCell<Vec<String>>,
}

impl Replicator {
    pub(crate) async fn open_link(
        &self,
        bucket: &Arc<Bucket>,
        destination: &ReplicationDestination,
    ) -> Result<Link, ReplicationError> {
        self.open_link_within(bucket, destination, Duration::ZERO)
            .await
    }

    /// Takes an answer of a Ringfort that is younger than `age`, which saves a round trip. Any other store is always asked, because
    /// it would not refuse a write after losing its versioning.
    #[boxed]
    pub(crate) async fn open_link_within(
        &self,
        bucket: &Arc<Bucket>,
        destination: &ReplicationDestination,
        age: Duration,
    ) -> Result<Link, ReplicationError> {
        let remote = self.remote(bucket, destination).await?;
        let known = remote.answers.lock().get(&destination.bucket).cloned();
        let versioning = if let Some((_, known)) = known.filter(|it| it.0.elapsed() < age) {
            known
        } else {
            remote.answers.lock().remove(&destination.bucket);
            let asked = async { Ok(remote.store.bucket_versioning(&destination.bucket).await?) };
            let answer = promptly(asked).await?;
            if answer.headers.contains_key(INCARNATION_HEADER) {
                let known = (Instant::now(), answer.clone());
                remote
                    .answers
                    .lock()
                    .insert(destination.bucket.clone(), known);
            }
            answer
        };
        let link = Link {
            objects: self.objects.clone(),
            bucket: Arc::clone(bucket),
            rules: bucket.settings.replication.clone().unwrap_or_default(),
            destination: destination.clone(),
            remote,
            gate: self
                .gate
                .clone()
                .filter(|_| destination.remote == SITE_REMOTE),
            versioning,
            is_settling: false,
            expiring: OnceCell::new(),
        };
        if link.incarnation() == Some(&incarnation(&self.catalog, bucket)) {
            let why = "Destination bucket cannot be the same as the source bucket.";
            return Err(ReplicationError::invalid(why));
        }
        Ok(link)
    }
}

impl Link {
    pub(crate) fn store(&self) -> &RemoteStore {
        &self.remote.store
    }

    /// `None` unless the destination is a Ringfort.
    pub(crate) fn incarnation(&self) -> Option<&str> {
        let headers = &self.versioning.headers;
        headers.get(INCARNATION_HEADER)?.to_str().ok()
    }

    /// Whether the destination keeps ids, dates and order.
    pub(crate) fn is_exact(&self) -> bool {
        self.incarnation().is_some()
    }

    pub(crate) fn id(&self) -> u64 {
        destination_id(&self.destination)
    }

    pub(crate) fn at<'a>(&'a self, key: &'a str, version_id: Option<&'a str>) -> ObjectRef<'a> {
        ObjectRef {
            bucket: &self.destination.bucket,
            key,
            version_id,
        }
    }

    /// The rules that can apply to a key.
    pub(crate) fn rules_of(&self, key: &str) -> impl Iterator<Item = &ReplicationRule> {
        let rules = self.rules.rules_to(&self.destination);
        rules.filter(move |rule| rule.covers(key))
    }

    /// The longest prefix that all its keys have.
    pub(crate) fn prefix(&self) -> &str {
        let prefixes = self.rules.rules_to(&self.destination).map(|it| it.prefix());
        let common = prefixes.reduce(|mut common, prefix| {
            while !prefix.starts_with(common) {
                common = &common[..common.floor_char_boundary(common.len() - 1)];
            }
            common
        });
        common.unwrap_or_default()
    }

    /// Whether the destination removes this key's older versions on purpose. Rules that cannot be read excuse nothing.
    pub(crate) async fn expires_older_versions(&self, key: &str) -> Result<bool, RemoteError> {
        let read = || async {
            let document = match self
                .store()
                .bucket_setting(&self.destination.bucket, "lifecycle")
                .await
            {
                Err(RemoteError::Refused { .. }) => None,
                document => document?,
            };
            let mut ids = 0..;
            let new_id = || ids.next().unwrap_or(0_u32).to_string();
            let lifecycle =
                document.and_then(|it| read_lifecycle(&it, Default::default(), new_id).ok());
            let rules = lifecycle.into_iter().flat_map(|it| it.rules);
            let expiring = rules.filter(|it| it.is_enabled && it.older.is_some());
            Ok::<_, RemoteError>(
                expiring
                    .map(|it| it.filter.prefix.unwrap_or_default())
                    .collect::<Vec<_>>(),
            )
        };
        let prefixes = self.expiring.get_or_try_init(read).await?;
        Ok(prefixes.iter().any(|it| key.starts_with(it)))
    }

    /// Whether changes to the labels of this key's replicas are replicated.
    pub(crate) fn sends_modifications(&self, key: &str) -> bool {
        self.rules_of(key)
            .any(|it| it.replica_modifications == Some(true))
    }

    /// Whether deleting a version of this key for good is replicated. The operator can withdraw that at any time.
    pub(crate) fn replicates_deletes(&self, key: &str) -> bool {
        let rule = self.rules.rule_for(&self.destination, key, &Vec::new());
        self.remote.definition.allows_version_deletes
            && rule.is_some_and(|it| it.version_deletes == Some(true))
    }
}
