//! What replication says about links and queued keys.

use crate::configure::deletes_versions;
use crate::send::run::PAUSED;
use crate::send::transfer_queue::Tickets;
use crate::state::check_record::CheckRecord;
use crate::state::record::{LinkIncarnation, LinkName, LinkRecord, rules_digest, to_position};
use crate::{ReplicationError, Replicator};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_admin_api::figures::moment;
use ringfort_admin_api::replication::{
    ALL_OBJECTS, CopyEvidence, LinkInfo, LinkState, ParkedKeyInfo, ParkedPage,
};
use ringfort_catalog::{Bucket, DefinitionError, DefinitionKind as _};
use ringfort_feed::SubscriptionStatus;
use ringfort_s3::replication::{ReplicationDestination, ReplicationRule};
use ringfort_wire::cause::FailureCause;
use ringfort_wire::task::boxed;
use std::sync::Arc;

const READS_AT_ONCE: usize = 16;
const QUEUED_KEYS_PER_PAGE: usize = 100;

/// A link that a bucket's rules name.
pub(crate) struct SurveyedLink {
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) name: LinkName,
    pub(crate) incarnation: LinkIncarnation,
    pub(crate) record: LinkRecord,
    pub(crate) check: CheckRecord,
    pub(crate) tickets: Tickets,
    /// Whether the destination should have everything but the latest changes.
    pub(crate) is_copied: bool,
    /// The time by the nodes' clocks.
    pub(crate) clock_ms: u64,
    pub(crate) info: LinkInfo,
}

impl SurveyedLink {
    pub(crate) fn is_check_due(&self) -> bool {
        self.is_copied && self.check.is_due(self.clock_ms)
    }
}

impl Replicator {
    /// All links, by bucket.
    #[boxed]
    pub async fn links(&self) -> Result<Vec<LinkInfo>, ReplicationError> {
        let names = self.link_names().await?.into_iter();
        let surveys = names.map(|name| async move { self.survey(&name).await }.boxed());
        let surveys: Vec<_> = surveys.collect();
        let found = stream::iter(surveys).buffered(READS_AT_ONCE).boxed();
        let found: Vec<Option<SurveyedLink>> = found.try_collect().await?;
        self.with_rivals(found.into_iter().flatten().collect())
            .await
    }

    /// The links of one bucket.
    #[boxed]
    pub async fn links_of(&self, bucket: &str) -> Result<Vec<LinkInfo>, ReplicationError> {
        self.with_rivals(self.survey_bucket(bucket).await?).await
    }

    /// Notes which of the links share their keys at the destination with another bucket.
    #[boxed]
    async fn with_rivals(
        &self,
        links: Vec<SurveyedLink>,
    ) -> Result<Vec<LinkInfo>, ReplicationError> {
        let (mut names, mut judged) = (self.link_names().await?, Vec::new());
        // Sorted, so that no link has to look at all others.
        names.sort_by(|one, other| one.destination.bucket.cmp(&other.destination.bucket));
        for link in links {
            let (mut info, to) = (link.info, &link.name.destination);
            let near = &names[names.partition_point(|it| it.destination.bucket < to.bucket)..];
            let near = &near[..near.partition_point(|it| it.destination.bucket == to.bucket)];
            let rules = link.bucket.settings.replication.clone().unwrap_or_default();
            let prefixes = Vec::from_iter(rules.rules_to(to).map(ReplicationRule::prefix));
            let rival = self.rival(near, &link.bucket, to, &prefixes).await?;
            info.evidence.get_or_insert_default().is_shared = rival.is_some();
            info.summary = info.sentence();
            judged.push(info);
        }
        Ok(judged)
    }

    pub(crate) async fn survey_bucket(
        &self,
        bucket: &str,
    ) -> Result<Vec<SurveyedLink>, ReplicationError> {
        let (bucket, mut links) = (self.bucket(bucket).await?, Vec::new());
        let rules = bucket.settings.replication.clone().unwrap_or_default();
        for destination in rules.destinations() {
            let surveyed = self.survey(&LinkName::new(&bucket, destination)).await?;
            links.extend(surveyed);
        }
        Ok(links)
    }

    /// A page of the keys that keep failing on their way to `REMOTE/BUCKET`.
    pub async fn parked_keys(
        &self,
        bucket: &str,
        destination: &str,
        after: Option<&str>,
    ) -> Result<ParkedPage, ReplicationError> {
        let bucket = self.bucket(bucket).await?;
        let destinations = Self::select(&bucket, Some(destination))?;
        let retry_queue = self.retry_queue(&LinkName::new(&bucket, &destinations[0]));
        retry_queue.load().await?;
        let (mut hashes, mut page) = (retry_queue.after(after), ParkedPage::default());
        if hashes.len() > QUEUED_KEYS_PER_PAGE {
            hashes.truncate(QUEUED_KEYS_PER_PAGE);
            page.next = hashes.last().map(|it| it.0.clone());
        }
        for (hash, since_ms) in hashes {
            let key = retry_queue.get(&hash).await?;
            let key = key.filter(|it| it.link_incarnation.bucket == bucket.reference.id);
            page.keys.extend(key.map(|it| ParkedKeyInfo {
                key: it.work.key.as_str().to_owned(),
                since_ms,
                error: it.error,
            }));
        }
        Ok(page)
    }

    /// `None` if no rule names the link.
    #[boxed]
    pub(crate) async fn survey(
        &self,
        name: &LinkName,
    ) -> Result<Option<SurveyedLink>, ReplicationError> {
        let bucket = self.catalog.bucket_fresh(&name.bucket).await?;
        let link_incarnation = bucket
            .as_ref()
            .and_then(|it| LinkIncarnation::of(it, &name.destination));
        let Some((bucket, link_incarnation)) = bucket.zip(link_incarnation) else {
            return Ok(None);
        };
        // In this order: a run records its queued keys before the feed's time passes them.
        let (feed, clock_ms) = self.feed_status(&bucket, &name.destination).await?;
        let (record, tickets) = self.read_progress(name, link_incarnation).await?;
        let transfers = self.transfer_record(name, &tickets).await?;
        let delivered_ms = feed.delivered_before_ms.min(tickets.since_ms());
        let other_error = feed.last_error.clone().or(transfers.error.clone());
        let check = self.check_record(name, link_incarnation).await?;
        let progress = &record.progress;
        let is_paused = record.is_paused(self.era());
        let is_copied =
            record.is_copied(rules_digest(&bucket, &name.destination)) && !tickets.is_copying();
        let others_ms = (is_copied && !is_paused).then_some(delivered_ms);
        let (state, error) = match progress.error.clone().or(other_error) {
            _ if is_paused => (LinkState::Paused, Some(PAUSED.to_owned())),
            Some(error) if FailureCause::of(&error) == Some(FailureCause::SiteTooOld) => {
                (LinkState::Paused, Some(error))
            }
            Some(error) => (LinkState::Failing, Some(error)),
            None if is_copied => (LinkState::Following, None),
            None => (LinkState::Copying, None),
        };
        let copy = progress.pass.as_ref().filter(|it| it.is_copy);
        let evidence = CopyEvidence {
            withholds_deletes: self.withholds_deletes(&bucket, &name.destination).await?,
            idle_ms: if state == LinkState::Copying && !transfers.is_running(clock_ms) {
                record.idle_ms(clock_ms)
            } else {
                0
            },
            ..check.evidence(clock_ms)
        };
        // The feed knows no time after a clock has gone back.
        let others_ms = others_ms.filter(|it| *it > 0);
        let arrived_ms = others_ms.map(|it| it.min(progress.failing_since_ms.unwrap_or(it)));
        let mut backlog = self
            .backlog(&bucket, name, (&feed, clock_ms), (&tickets, &transfers))
            .await?;
        backlog.is_partial |= !is_copied || progress.failing_keys > 0;
        if backlog.is_partial || state != LinkState::Following {
            backlog.estimate_ms = None;
        }
        let next_event = (feed.backlog_batches > 0).then_some(to_position(feed.next));
        let rules = bucket.settings.replication.iter();
        let rules = rules.flat_map(|it| it.rules_to(&name.destination));
        let mut info = LinkInfo {
            bucket: bucket.name.as_str().to_owned(),
            remote: name.destination.remote.clone(),
            target_bucket: name.destination.bucket.clone(),
            state,
            is_ringfort: progress.rules.map(|_| progress.incarnation.is_some()),
            arrived_before_ms: arrived_ms.filter(|it| *it > 0),
            lag_ms: others_ms.map(|it| self.now_ms().min(clock_ms).saturating_sub(it)),
            copied_keys: copy.map(|it| it.keys),
            parked_keys: progress.failing_keys,
            error,
            next_unsent: next_event.into_iter().chain(tickets.position()).min(),
            backlog: Some(backlog),
            evidence: Some(evidence),
            rules: rules.map(selection).collect(),
            summary: String::new(),
            needs_action: false,
        };
        info.summary = info.sentence();
        info.needs_action = !info.problems().is_empty() || info.last_error().is_some();
        Ok(Some(SurveyedLink {
            bucket,
            name: name.clone(),
            incarnation: link_incarnation,
            record,
            check,
            tickets,
            is_copied: is_copied && !is_paused,
            clock_ms,
            info,
        }))
    }

    /// A link's record, and its keys in the background. A pass queues a key before the record shows its end, and a failed transfer
    /// leaves its queue only once the record counts it. So the record is read both before and after the queue.
    #[boxed]
    async fn read_progress(
        &self,
        name: &LinkName,
        link_incarnation: LinkIncarnation,
    ) -> Result<(LinkRecord, Tickets), ReplicationError> {
        let mut record = self.link_record(name, link_incarnation).await?;
        let tickets = self.transfer_queue(name).list().await?;
        let later = self.link_record(name, link_incarnation).await?.progress;
        let progress = &mut record.progress;
        progress.failing_keys = progress.failing_keys.max(later.failing_keys);
        let times = [progress.failing_since_ms, later.failing_since_ms];
        progress.failing_since_ms = times.into_iter().flatten().min();
        Ok((record, tickets))
    }

    pub(crate) async fn link_record(
        &self,
        name: &LinkName,
        link_incarnation: LinkIncarnation,
    ) -> Result<LinkRecord, ReplicationError> {
        let register = name.register();
        let record = self.catalog.replication_record::<LinkRecord>(&register);
        let mut record = record.await?.unwrap_or_default();
        record.enter(link_incarnation, self.era());
        Ok(record)
    }

    /// Whether a rule asks for deletions that its remote does not allow.
    async fn withholds_deletes(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
    ) -> Result<bool, ReplicationError> {
        let rules = bucket.settings.replication.as_deref();
        if !rules.is_some_and(|it| deletes_versions(it, destination)) {
            return Ok(false);
        }
        match self.definitions().open(&destination.remote).await {
            Err(DefinitionError::Catalog(error)) => Err(error.into()),
            // The link's next run or check reports a remote that cannot be opened.
            opened => Ok(opened.is_ok_and(|(_, remote)| !remote.0.allows_version_deletes)),
        }
    }

    /// The link's subscription, whose changes count as delivered once they are sent or queued for a retry, and the nodes' time.
    pub(crate) async fn feed_status(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
    ) -> Result<(SubscriptionStatus, u64), ReplicationError> {
        let status = self.objects.feeds().status(bucket).await?;
        let name = destination.subscription();
        let found = status.subscriptions.into_iter().find(|it| it.name == name);
        let found = found.ok_or_else(|| ReplicationError::NotFound(format!("{name} has ended")))?;
        Ok((found, status.clock_ms))
    }
}

/// Which objects a rule sends, in words.
pub(crate) fn selection(rule: &ReplicationRule) -> String {
    let prefix = (!rule.prefix().is_empty()).then(|| format!("under {:?}", rule.prefix()));
    let tags = (rule.filter.tags.iter()).map(|(key, value)| format!("tagged {key:?}={value:?}"));
    let since = (rule.floor_ms() > 0).then(|| format!("written since {}", moment(rule.floor_ms())));
    let kms = (rule.kms_objects == Some(false)).then(|| "without SSE-KMS".to_owned());
    match &Vec::from_iter(prefix.into_iter().chain(tags).chain(since).chain(kms))[..] {
        [] => ALL_OBJECTS.to_owned(),
        limits => format!("objects {}", limits.join(" ")),
    }
}
