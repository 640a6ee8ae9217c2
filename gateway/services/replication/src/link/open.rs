//! A bucket together with one destination.

use crate::protocol::compatibility::is_too_old;
use crate::state::line::{promptly, unavailable};
use crate::state::remote::Remote;
use crate::{Gate, ReplicationError, Replicator, SITE_REMOTE};
use http::HeaderMap;
use http::header::DATE;
use parking_lot::Mutex;
use ringfort_catalog::Bucket;
use ringfort_objects::Objects;
use ringfort_objects::history::{Clocks, HistoryEntry, destination_id, incarnation, site_id};
use ringfort_remote::{BucketVersioning, ObjectRef, RemoteError, RemoteStore};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::lifecycle::{Lifecycle, LifecycleDay, RuleSubject};
use ringfort_s3::replication::{
    INCARNATION_HEADER, Replication, ReplicationDestination, ReplicationRule,
};
use ringfort_s3::time::parse_http_date;
use ringfort_s3::xml::lifecycle::read_lifecycle;
use ringfort_types::merge::SiteId;
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;

const DATE_AGE_MS_MAX: u64 = 2_000;

/// What a link's destination is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LinkKind {
    /// A store that speaks only S3. It chooses its own ids and dates.
    Plain,
    /// Another Ringfort. It keeps ids, dates and order.
    Ringfort,
    /// The paired site. It also takes owners, ACLs and weaker locks, and describes its copies.
    Pair,
}

impl LinkKind {
    fn of(
        destination: &ReplicationDestination,
        answer: &HeaderMap,
    ) -> Result<Self, ReplicationError> {
        let is_ringfort = answer.contains_key(INCARNATION_HEADER);
        match (is_ringfort, destination.remote == SITE_REMOTE) {
            _ if is_too_old(answer) => Err(ReplicationError::SiteTooOld),
            (true, true) => Ok(Self::Pair),
            (true, false) => Ok(Self::Ringfort),
            (false, true) => Err(ReplicationError::Invalid(format!(
                "the paired site's answer lacks the header {INCARNATION_HEADER}: check its address, and any proxy on the way"
            ))),
            (false, false) => Ok(Self::Plain),
        }
    }
}

/// A link whose destination has just answered, and is not too old.
pub(crate) struct Link {
    kind: LinkKind,
    pub(crate) objects: Objects,
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) rules: Arc<Replication>,
    pub(crate) destination: ReplicationDestination,
    pub(crate) remote: Arc<Remote>,
    pub(crate) gate: Option<Arc<dyn Gate>>,
    pub(crate) versioning: BucketVersioning,
    /// Whether the last full copy may have missed a write that only a minority of replicas had.
    pub(crate) is_settling: bool,
    /// Whether the full copy also sends what the destination has had before. Only an operator or a lost destination calls for that.
    pub(crate) refills: bool,
    /// That of this bucket.
    pub(crate) site: SiteId,
    /// When the destination answered, in milliseconds since 1970.
    opened_ms: u64,
    /// The same moment, by a clock that nobody can set.
    opened: Instant,
    /// The destination's lifecycle rules.
    lifecycle: OnceCell<Lifecycle>,
    /// The versions whose loss here the paired site would notice.
    announced: Mutex<BTreeSet<Ballot>>,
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
            // `replication create` is about to enable the versioning of a new destination.
            if answer.is_enabled && answer.headers.contains_key(INCARNATION_HEADER) {
                let known = (Instant::now(), answer.clone());
                remote
                    .answers
                    .lock()
                    .insert(destination.bucket.clone(), known);
            }
            answer
        };
        let kind = LinkKind::of(destination, &versioning.headers);
        if destination.remote == SITE_REMOTE {
            let is_refused = matches!(kind, Err(ReplicationError::SiteTooOld));
            *self.peer_too_old_at.lock() = is_refused.then(Instant::now);
        }
        let link = Link {
            kind: kind?,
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
            refills: false,
            site: site_id(&incarnation(&self.catalog, bucket)),
            opened_ms: self.now_ms(),
            opened: Instant::now(),
            lifecycle: OnceCell::new(),
            announced: Mutex::default(),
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

    /// Whether the destination is at the paired site.
    pub(crate) fn is_pair(&self) -> bool {
        self.kind == LinkKind::Pair
    }

    /// Whether the destination is no Ringfort.
    pub(crate) fn is_plain(&self) -> bool {
        self.kind == LinkKind::Plain
    }

    /// `None` unless the destination is a Ringfort.
    pub(crate) fn site_there(&self) -> Option<SiteId> {
        self.incarnation().map(site_id)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.objects.coordinator().environment().now_ms()
    }

    /// The clocks here and at any store, by the date of its answer. That has whole seconds, and may have been on its way for a while.
    pub(crate) fn clocks(&self) -> Clocks {
        let date = self.versioning.headers.get(DATE);
        let date_ms = date.and_then(|it| parse_http_date(it.to_str().ok()?));
        let asked_ms = self.opened_ms.saturating_sub(DATE_AGE_MS_MAX);
        let skew_ms = date_ms.map_or(0, |it| {
            Clocks::measure(asked_ms, self.opened_ms, it).skew_ms
        });
        Clocks {
            skew_ms,
            receiver_ms: self.now_ms().saturating_add_signed(skew_ms),
        }
    }

    /// The time by which to judge whether a retention has ended: the earlier of the clock here and the store's. A clock that is
    /// ahead would otherwise leave a copy without its lock for good.
    pub(crate) fn retention_now_ms(&self) -> u64 {
        let age_ms = u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX);
        let opened_there_ms = self.opened_ms.saturating_add_signed(self.clocks().skew_ms);
        self.now_ms().min(opened_there_ms.saturating_add(age_ms))
    }

    pub(crate) fn warn_of_lost_tags(&self) {
        tracing::warn!(destination = %self.destination, "the destination has no tags, so objects are replicated without them");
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

    /// Whether the destination removes this key's older versions on purpose.
    pub(crate) async fn expires_older_versions(&self, key: &str) -> Result<bool, RemoteError> {
        let rules = self.lifecycle().await?.rules.iter();
        let mut expiring = rules.filter(|it| it.is_enabled && it.older.is_some());
        Ok(expiring.any(|it| key.starts_with(it.filter.prefix.as_deref().unwrap_or_default())))
    }

    /// Whether the destination's rules had expired an object by a time there, or else by now.
    pub(crate) async fn has_expired(
        &self,
        key: &str,
        version: &HistoryEntry,
        at_ms: Option<u64>,
    ) -> Result<bool, RemoteError> {
        let Some(size) = version.object.as_ref().map(|it| it.size) else {
            return Ok(false);
        };
        let (day, tags) = (LifecycleDay::lasting(Duration::from_hours(24)), None);
        let lifecycle = self.lifecycle().await?;
        let expiry =
            lifecycle.object_expires(day, RuleSubject { key, size, tags }, version.modified_ms);
        Ok(expiry.is_some_and(|it| it.at_ms <= at_ms.unwrap_or_else(|| self.clocks().receiver_ms)))
    }

    /// Rules that cannot be read excuse nothing.
    async fn lifecycle(&self) -> Result<&Lifecycle, RemoteError> {
        let read = || async {
            let setting = self
                .store()
                .bucket_setting(&self.destination.bucket, "lifecycle");
            let document = match setting.await {
                Err(RemoteError::Refused { .. }) => None,
                document => document?,
            };
            let mut ids = 0..;
            let new_id = || ids.next().unwrap_or(0_u32).to_string();
            let lifecycle =
                document.and_then(|it| read_lifecycle(&it, Default::default(), new_id).ok());
            Ok::<_, RemoteError>(lifecycle.unwrap_or_default())
        };
        self.lifecycle.get_or_try_init(read).await
    }

    /// Whether the destination has no version of any key that the link covers.
    #[boxed]
    pub(crate) async fn is_emptied(&self) -> Result<bool, RemoteError> {
        let mut listing =
            self.store()
                .list_histories(&self.destination.bucket, self.prefix(), None);
        Ok(listing.next_page().await?.is_none())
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

    /// Call it after reading versions, and before sending one, or a rollback could make it look erased. It takes two round
    /// trips for any number of them, and none if all were announced before.
    #[boxed]
    pub(crate) async fn announce(
        &self,
        versions: BTreeSet<Ballot>,
    ) -> Result<(), ReplicationError> {
        let is_known = versions.is_subset(&self.announced.lock());
        if !is_known && let Some(gate) = &self.gate {
            promptly(async { gate.announce().await.map_err(|why| unavailable(&why)) }).await?;
            self.announced.lock().extend(versions);
        }
        Ok(())
    }

    /// Call it after listing the paired site. Fails if that was rolled back during this pairing.
    pub(crate) async fn check_intact(&self) -> Result<(), ReplicationError> {
        let why = "only a bucket that follows the paired site has kept copies";
        let gate = self
            .gate
            .as_ref()
            .ok_or_else(|| ReplicationError::invalid(why))?;
        gate.check_peer().await.map_err(ReplicationError::Invalid)
    }

    /// Call it after reading a version, and before the request that makes it visible at the destination.
    pub(crate) async fn pass_gate(&self) -> Result<Option<u64>, ReplicationError> {
        match &self.gate {
            Some(gate) => gate
                .pass(&self.bucket)
                .await
                .map(Some)
                .map_err(ReplicationError::Invalid),
            None => Ok(None),
        }
    }
}
