//! Confirms that a destination has what was sent to it: on a schedule, for `--wait`, and in every comparison.
//!
//! A check needs no lease. It records what it finds, and may ask for a copy. It sends only the bodies that the paired site has lost.

use crate::check::compare::{PairedPage, SUSPECTS_MAX};
use crate::check::faults::{Fault, FaultKind};
use crate::error::shorten;
use crate::link::Link;
use crate::link::key::{KeyTask, KeyWork};
use crate::link::reason::SyncReason;
use crate::state::check_record::{CheckRecord, Findings, REPLACED};
use crate::state::record::{LinkIncarnation, LinkName, to_position};
use crate::status::SurveyedLink;
use crate::{ReplicationError, Replicator, SITE_REMOTE};
use ringfort_admin_api::feed::FeedPosition;
use ringfort_admin_api::replication::{CheckedCopies, CopyFaults, LinkInfo, LinkState};
use ringfort_catalog::skip::skip_damaged;
use ringfort_jobs::Step;
use ringfort_objects::history::KeyHistory;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How many versions a check compares. It is one page, unless a test has made pages smaller.
const SAMPLED_VERSIONS: usize = 1_000;
/// How long a check waits for the events that may explain a difference, and how often it asks.
const DRAIN_MAX: Duration = Duration::from_secs(20);
const DRAIN_POLL: Duration = Duration::from_millis(200);

/// The faults of a page that a second look has confirmed.
#[derive(Default)]
pub(crate) struct ConfirmedFaults {
    keys: Vec<(KeyHistory, Vec<Fault>)>,
    extra_keys: u64,
    is_partial: bool,
}

impl ConfirmedFaults {
    pub(crate) fn findings(&self) -> Findings {
        let mut faults = CopyFaults::default();
        for (_, of_key) in &self.keys {
            match of_key.iter().map(|it| it.kind).min() {
                Some(FaultKind::Different) => faults.different_keys += 1,
                Some(FaultKind::Lost | FaultKind::Unsent) => faults.missing_keys += 1,
                Some(FaultKind::Unforwarded) => faults.unforwarded_keys += 1,
                Some(FaultKind::Overwritten) => faults.overwritten_keys += 1,
                None => {}
            }
        }
        Findings {
            faults,
            extra_keys: self.extra_keys,
            is_mendable: self
                .keys
                .iter()
                .flat_map(|it| &it.1)
                .any(|it| it.is_mendable),
            is_partial: self.is_partial,
        }
    }

    /// The keys of which the destination has lost a version.
    pub(crate) fn lost_keys(&self) -> impl Iterator<Item = &str> {
        let is_lost = |fault: &Fault| fault.kind == FaultKind::Lost;
        let keys = self.keys.iter().filter(move |it| it.1.iter().any(is_lost));
        keys.map(|it| it.0.key.as_str())
    }

    /// Marks the objects that only a refill or no copy would send as left behind on purpose, and returns their keys.
    pub(crate) async fn accept(&mut self, link: &Link) -> Result<Vec<String>, ReplicationError> {
        let mut accepted = Vec::new();
        for (history, faults) in &mut self.keys {
            let work = KeyWork::new(history.key.clone(), SyncReason::Check);
            let objects = history.versions.iter().filter(|it| it.object.is_some());
            let objects: Vec<_> = objects.map(|it| it.position).collect();
            let is_final = |it: &mut Fault| {
                (it.kind == FaultKind::Lost || !it.is_mendable)
                    && objects.binary_search(&it.position).is_ok()
            };
            let given_up: Vec<_> = faults.extract_if(.., is_final).collect();
            for fault in &given_up {
                let task = KeyTask::new(link, &work);
                task.record(fault.position, |it| it.is_skipped = true)
                    .await?;
            }
            accepted.extend((!given_up.is_empty()).then(|| history.key.as_str().to_owned()));
        }
        Ok(accepted)
    }
}

impl Replicator {
    /// Checks a bucket's destinations, if its links have sent everything before `position`. Without one, that is everything
    /// acknowledged by now.
    #[boxed]
    pub async fn check_copies(
        &self,
        bucket: &str,
        position: Option<FeedPosition>,
    ) -> Result<CheckedCopies, ReplicationError> {
        let position = match position {
            Some(position) => position,
            None => {
                let bucket = self.bucket(bucket).await?;
                to_position(self.objects.feeds().barrier(&bucket).await?)
            }
        };
        let mut surveyed = self.survey_bucket(bucket).await?;
        for link in surveyed.iter_mut().filter(|it| it.info.has_sent(position)) {
            if !self.complete_copy(link).await? {
                let (info, pass) = (&mut link.info, link.record.progress.pass.as_ref());
                (info.state, info.copied_keys) = (LinkState::Copying, pass.map(|it| it.keys));
                (info.arrived_before_ms, info.lag_ms) = (None, None);
            }
        }
        let is_checked = surveyed.iter().all(|it| it.info.has_sent(position));
        let links = if is_checked {
            for link in &surveyed {
                self.check_link(link).await?;
            }
            // Exchange reports now, so that the second site knows as much as the operator who has waited for this check.
            self.ask_partners(&self.bucket(bucket).await?).await;
            self.links_of(bucket).await?
        } else {
            surveyed.into_iter().map(|it| it.info).collect()
        };
        Ok(CheckedCopies {
            position,
            is_checked,
            links,
        })
    }

    /// Checks every link to the paired site, even one with failing keys. That sends the bodies that the site has lost.
    #[boxed]
    pub async fn check_pair_links(&self) -> Result<(), ReplicationError> {
        let is_to_site = |link: &LinkInfo| link.remote == SITE_REMOTE;
        for info in self.links().await?.into_iter().filter(is_to_site) {
            for link in self.survey_bucket(&info.bucket).await? {
                if link.is_copied && is_to_site(&link.info) {
                    self.check_link(&link).await?;
                }
            }
        }
        Ok(())
    }

    /// Makes the scheduled check, unless another gateway does. `More` means that the next one may be due already.
    #[boxed]
    pub(crate) async fn check_if_due(&self, name: &LinkName) -> Result<Step, ReplicationError> {
        let Some(link) = self.survey(name).await?.filter(SurveyedLink::is_check_due) else {
            return Ok(Step::Done);
        };
        let period_ms = u64::try_from(self.check_every.as_millis()).unwrap_or(u64::from(u32::MAX));
        let claim = |record: &mut CheckRecord| record.claim(period_ms, link.clock_ms);
        if !self.update_check(name, link.incarnation, claim).await? {
            return Ok(Step::Done);
        }
        self.check_link(&link).await?;
        Ok(Step::More)
    }

    /// Fails only if the result cannot be recorded.
    #[boxed]
    pub(crate) async fn check_link(&self, surveyed: &SurveyedLink) -> Result<(), ReplicationError> {
        let mut outcome = self.check_destination(surveyed).await;
        if self.is_interrupted(&surveyed.bucket, &outcome).await
            && let Some(again) = self.survey(&surveyed.name).await?
        {
            outcome = self.check_destination(&again).await;
        }
        let Err(error) = outcome else {
            return Ok(());
        };
        let (name, why) = (&surveyed.name, shorten(&error));
        let note = |record: &mut CheckRecord| record.note_failure(&why, surveyed.clock_ms);
        self.update_check(name, surveyed.incarnation, note).await?;
        if error.needs_repair() || matches!(error, ReplicationError::SiteTooOld) {
            // A run fails for the same reason, and then the link's own state and the metrics show it.
            self.update(name, |record| record.wants_retry = true)
                .await?;
        }
        Ok(())
    }

    #[boxed]
    async fn check_destination(&self, surveyed: &SurveyedLink) -> Result<(), ReplicationError> {
        let SurveyedLink {
            name,
            incarnation,
            check,
            clock_ms,
            ..
        } = surveyed;
        let link = self.open_link(&surveyed.bucket, &name.destination).await?;
        link.check_versioning(check.was_versioned)?;
        if link.incarnation() != surveyed.record.progress.incarnation.as_deref() {
            let note = |record: &mut CheckRecord| record.note_faults(REPLACED, *clock_ms);
            self.update_check(name, *incarnation, note).await?;
            return self.copy_link_again(name).await;
        }
        if link.is_pair() && !self.mirror_record(name).await?.has_acls {
            return self.copy_link_again(name).await;
        }
        if !link.is_plain() {
            link.mend_copies().await?;
        }
        let mut after = check.cursor().map(str::to_owned);
        let mut has_seen_first = false;
        for _ in 0..SAMPLED_VERSIONS.div_ceil(self.catalog.coordinator().scan_page()) {
            has_seen_first |= after.is_none();
            after = self
                .check_page(surveyed, &link, after.as_deref())
                .await?
                .next;
            if after.is_none() && has_seen_first {
                break;
            }
        }
        Ok(())
    }

    #[boxed]
    pub(crate) async fn check_page(
        &self,
        surveyed: &SurveyedLink,
        link: &Link,
        after: Option<&str>,
    ) -> Result<PairedPage, ReplicationError> {
        let SurveyedLink {
            name,
            incarnation,
            check,
            clock_ms,
            ..
        } = surveyed;
        let page = link.pair(after).await?;
        let mut found = self.confirm_faults(link, &page, true).await?.findings();
        if link.is_pair() {
            let sample: Vec<_> = page.suspects().take(SUSPECTS_MAX).collect();
            let differing = skip_damaged(self.differing(link, &sample).await)?;
            let differing = differing.flatten().unwrap_or_default();
            found.extra_keys = found.extra_keys.max(differing.len() as u64);
        }
        // A page of which nothing was ever sent would not show that the destination is empty.
        let anchor = check
            .anchor
            .as_deref()
            .filter(|it| !page.has_copies() && Some(*it) != page.after.as_deref().or(Some("")));
        let mut at_anchor = Findings::default();
        if let Some(after) = anchor {
            let page = link.pair(Some(after).filter(|it| !it.is_empty())).await?;
            at_anchor = self.confirm_faults(link, &page, false).await?.findings();
        }
        // Find out whether the destination is empty. If it still holds anything, a client may have deleted the missing objects on
        // purpose.
        let is_emptied = (found.is_mendable || at_anchor.is_mendable) && link.is_emptied().await?;
        let note = |record: &mut CheckRecord| {
            record.was_versioned |= link.versioning.is_enabled;
            if page.has_copies() {
                record.anchor = Some(page.after.clone().unwrap_or_default());
            }
            let round = record.recent_round(page.range(), found);
            record.note_page(page.range(), found, *clock_ms);
            record.note_faults(at_anchor.faults, *clock_ms);
            // A copy would also send the replicas here back to where they may have been deleted.
            if link.bucket.has_replicas || !is_emptied {
                return false;
            }
            if let Some(round) = round {
                return record.claim_copy(round);
            }
            record.prepare_copy(found, *clock_ms);
            record.prepare_copy(at_anchor, *clock_ms);
            false
        };
        if self.update_check(name, *incarnation, note).await? {
            self.copy_link_again(name).await?;
        }
        Ok(page)
    }

    /// Keeps the faults that a second look finds too. Except for a lost version, that look must follow the delivery of every
    /// event so far, which the holder of the link's lease cannot wait for.
    #[boxed]
    pub(crate) async fn confirm_faults(
        &self,
        link: &Link,
        page: &PairedPage,
        may_wait: bool,
    ) -> Result<ConfirmedFaults, ReplicationError> {
        let first = link.faults(page).await?;
        let kinds: Vec<_> = first
            .keys
            .iter()
            .flat_map(|it| &it.1)
            .map(|it| it.kind)
            .collect();
        let may_be_pending = kinds.iter().any(|it| *it != FaultKind::Lost);
        let is_drained = may_be_pending && may_wait && self.drain(link).await?;
        let mut confirmed = ConfirmedFaults {
            keys: Vec::new(),
            extra_keys: first.extra_keys,
            is_partial: may_be_pending && !is_drained,
        };
        if !is_drained && !kinds.contains(&FaultKind::Lost) {
            return Ok(confirmed);
        }
        let second = link.pair(page.after.as_deref()).await?;
        for (history, mut faults) in link.faults(&second).await?.keys {
            let Ok(index) = first
                .keys
                .binary_search_by(|it| it.0.key.as_str().cmp(history.key.as_str()))
            else {
                continue;
            };
            let (history_before, faults_before) = &first.keys[index];
            let is_settled = is_drained && *history_before == history;
            faults.retain(|it| {
                faults_before.contains(it) && (is_settled || it.kind == FaultKind::Lost)
            });
            confirmed
                .keys
                .extend((!faults.is_empty()).then(|| (history.clone(), faults)));
        }
        // New keys may have pushed a suspect off the page.
        let last_suspect = first.keys.last().map(|it| it.0.key.as_str());
        confirmed.is_partial |= second
            .next
            .as_deref()
            .is_some_and(|it| Some(it) < last_suspect);
        Ok(confirmed)
    }

    /// Waits for a while until the link has sent every change so far, and returns whether it has.
    pub(crate) async fn drain(&self, link: &Link) -> Result<bool, ReplicationError> {
        let position = to_position(self.objects.feeds().barrier(&link.bucket).await?);
        let (name, end) = (
            LinkName::new(&link.bucket, &link.destination),
            Instant::now() + DRAIN_MAX,
        );
        while let Some(SurveyedLink { info, .. }) = self.survey(&name).await? {
            if info.has_sent(position) {
                return Ok(true);
            }
            if info.state != LinkState::Following || info.parked_keys > 0 || Instant::now() > end {
                break;
            }
            sleep(DRAIN_POLL).await;
        }
        Ok(false)
    }

    pub(crate) async fn check_record(
        &self,
        name: &LinkName,
        incarnation: LinkIncarnation,
    ) -> Result<CheckRecord, ReplicationError> {
        let register = name.check_register();
        let stored = self.catalog.replication_record(&register).await?;
        let mut record: CheckRecord = stored.unwrap_or_default();
        record.enter(incarnation);
        Ok(record)
    }

    /// Changes what is known about a link's destination. `change` may be called several times.
    pub(crate) async fn update_check<R: Send>(
        &self,
        name: &LinkName,
        incarnation: LinkIncarnation,
        change: impl Fn(&mut CheckRecord) -> R + Send + Sync,
    ) -> Result<R, ReplicationError> {
        let register = name.check_register();
        let change = |slot: &mut Option<CheckRecord>| {
            let record = slot.get_or_insert_default();
            record.enter(incarnation);
            change(record)
        };
        Ok(self
            .catalog
            .update_replication_record(&register, change)
            .await?)
    }
}

impl Link {
    /// Fails if the destination should keep versions and does not. Each write would then destroy an earlier copy.
    pub(crate) fn check_versioning(&self, was_versioned: bool) -> Result<(), ReplicationError> {
        let is_needed = was_versioned || !self.is_plain() || self.versioning.is_suspended;
        if is_needed && !self.versioning.is_enabled {
            return Err(ReplicationError::Unversioned);
        }
        Ok(())
    }
}
