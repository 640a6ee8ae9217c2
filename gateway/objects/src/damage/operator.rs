//! The admin API's operations on the damage log: summarising it, listing and rechecking its entries, and accepting losses as
//! permanent.

use super::record::{ACCEPTED, DamageRecord, LOST, OPEN, folder_of, key_part};
use super::{AT_ONCE, DamageLog};
use futures_util::future::{join_all, try_join_all};
use ringfort_admin_api::damage::{
    CATALOG, DamageGroup, DamagePage, DamageQuery, DamageState, DamagedVersion,
};
use ringfort_catalog::CatalogError;
use ringfort_ring::consent::PreviewId;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

const NAMES_PER_PAGE: usize = 1_000;
const RECORDS_PER_PAGE: usize = 64;
const EXAMPLES: usize = 3;
const GROUPS_MAX: usize = 32;
/// How long a damage summary waits for this process to log its pending suspicions. Waiting lets the summary include damage that a
/// request has only just found.
const INTAKE_WAIT: Duration = Duration::from_millis(1_500);
/// The time limit for reading a summary. The cluster's status must not hang if the log's partition has no quorum.
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(3);

/// A count of the damage records that share one cause, with the names of a few examples.
#[derive(Default)]
struct Folder {
    count: u64,
    has_more: bool,
    examples: Vec<String>,
}

/// Damage records, each paired with the name under which it is stored.
type Selection = Vec<(String, DamageRecord)>;

impl DamageLog {
    /// Summarises the unresolved damage records by cause, and reports how far the scheduled verification has got. If the log
    /// cannot be read, the summary covers only the records in this process's memory.
    #[boxed]
    pub async fn summary(&self) -> DamageState {
        self.await_intake(INTAKE_WAIT).await;
        let error = match timeout(SUMMARY_TIMEOUT, self.read_summary()).await {
            Ok(Ok(state)) => return state,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "its replicas do not answer".to_owned(),
        };
        let mut folders = BTreeMap::new();
        count(&mut folders, self.unsaved_names(OPEN, None, usize::MAX));
        let unsaved = self.local().unsaved.lock();
        let groups = folders.values().filter_map(|folder| {
            let examples = folder.examples.iter().filter_map(|name| unsaved.get(name));
            group(folder, examples)
        });
        DamageState {
            error: Some(error),
            groups: groups.collect(),
            ..DamageState::default()
        }
    }

    async fn read_summary(&self) -> Result<DamageState, CatalogError> {
        // Read the verification's progress before the damage records. A pass logs its findings before it ends, so in this order
        // the summary never shows a finished pass without its findings.
        let verification = self.verification().await?;
        let (groups, (accepted, _)) =
            tokio::try_join!(self.groups(), self.names(ACCEPTED, None, 1))?;
        Ok(DamageState {
            error: None,
            groups,
            has_accepted: !accepted.is_empty(),
            verification,
        })
    }

    /// Groups the unresolved damage records by cause. Once `NAMES_PER_PAGE` records of a cause are counted, its later pages are
    /// skipped.
    async fn groups(&self) -> Result<Vec<DamageGroup>, CatalogError> {
        let mut folders = BTreeMap::new();
        let mut after: Option<String> = None;
        while folders.len() < GROUPS_MAX {
            let (names, has_more) = self.names(OPEN, after.as_deref(), NAMES_PER_PAGE).await?;
            after = names.last().filter(|_| has_more).cloned();
            count(&mut folders, names);
            let Some((last, folder)) = after.as_mut().zip(folders.values_mut().next_back()) else {
                break;
            };
            if folder.count >= NAMES_PER_PAGE as u64 {
                folder.has_more = true;
                *last = format!("{}/~", folder_of(last));
            }
        }

        let reads = folders
            .values()
            .map(|folder| self.read_all(&folder.examples));
        let examples = try_join_all(Vec::from_iter(reads)).await?;
        let groups = folders
            .values()
            .zip(&examples)
            .filter_map(|(folder, examples)| {
                group(folder, examples.iter().map(|(_, record)| record))
            });
        Ok(groups.collect())
    }

    /// Returns one page of the damage records that match `query`.
    ///
    /// # Errors
    /// If the query is invalid, its bucket does not exist, or the log cannot be read.
    #[boxed]
    pub async fn list(&self, query: &DamageQuery) -> Result<DamagePage, CatalogError> {
        let prefix = if query.is_accepted { ACCEPTED } else { OPEN };
        let (selected, mut page) = self.select(prefix, query, RECORDS_PER_PAGE).await?;
        page.versions = selected.iter().map(|(_, it)| it.describe()).collect();
        Ok(page)
    }

    /// Rechecks one page of damage records now, and returns those that are still in the log afterwards. If a large version needs
    /// more time, the returned cursor points at the same page again.
    ///
    /// # Errors
    /// As [`Self::list`], and if the log cannot be written.
    #[boxed]
    pub async fn check(&self, query: &DamageQuery) -> Result<DamagePage, CatalogError> {
        let prefix = if query.is_accepted { ACCEPTED } else { OPEN };
        let (selected, mut page) = self.select(prefix, query, AT_ONCE).await?;
        let keys = &self.keys();
        let checks = selected
            .iter()
            .map(|(name, _)| self.recheck(name, keys, true));
        let mut is_unfinished = false;
        for outcome in join_all(Vec::from_iter(checks)).await {
            let outcome = outcome?;
            is_unfinished |= outcome.is_unfinished;
            page.ended += u64::from(outcome.record.is_none());
            page.versions.extend(outcome.record.map(|it| it.describe()));
        }
        if is_unfinished {
            page.versions.clear();
            page.next = Some(query.cursor.clone().unwrap_or_else(|| prefix.to_owned()));
        }
        Ok(page)
    }

    /// Records that an operator accepts the loss of one page of versions, and calls `accepted` for each version. Versions that
    /// are only suspected cannot be accepted.
    ///
    /// # Errors
    /// As [`Self::check`].
    #[boxed]
    pub async fn accept(
        &self,
        query: &DamageQuery,
        accepted: &(dyn Fn(&DamagedVersion) + Sync),
    ) -> Result<DamagePage, CatalogError> {
        if query.is_accepted {
            let why = "only open losses can be accepted";
            return Err(CatalogError::Invalid(why.to_owned()));
        }
        if query.bucket.as_deref() == Some(CATALOG) && query.key.is_none() {
            let why =
                "accepting the loss of a catalog record deletes it: name the record with --key";
            return Err(CatalogError::Invalid(why.to_owned()));
        }
        let (mut selected, mut page) = self.select(LOST, query, AT_ONCE).await?;
        selected.retain(|(_, record)| query.key.is_some() || !record.is_of_catalog());

        // A record's name includes its cause, and so says what accepting it does.
        let id = PreviewId::new(&Vec::from_iter(selected.iter().map(|(name, _)| name)), 0);
        if query.is_dry_run {
            page.versions = selected.iter().map(|(_, it)| it.describe()).collect();
            page.preview = Some(id.to_string());
            return Ok(page);
        }
        id.check(query.preview.as_deref())
            .map_err(CatalogError::Invalid)?;

        let moves = selected.iter().map(|(name, record)| async move {
            let kept = self.give_up(record.clone()).await?;
            // Store the entry that marks the loss as accepted before removing the unresolved entry. Otherwise a concurrent check
            // could find neither, and report the loss as new.
            if let Some(record) = &kept
                && let Some(accepted_name) = record.accepted_name()
            {
                let stored = self.put(&accepted_name, record).await;
                // A failed `put` keeps the record in memory for a retry. Remove it from there, or the loss would be accepted
                // later without an audit entry.
                stored.inspect_err(|_| drop(self.local().unsaved.lock().remove(&accepted_name)))?;
            }
            let version = record.describe_accepted(kept.as_ref());
            accepted(&version);
            self.remove(name).await.map(|()| version)
        });
        let outcomes = join_all(Vec::from_iter(moves)).await;
        page.versions = outcomes.into_iter().collect::<Result<_, CatalogError>>()?;
        Ok(page)
    }

    /// Returns the next damage records that match `query`, and a `DamagePage` for the caller to fill. The page already holds the
    /// cursor for the next call.
    async fn select(
        &self,
        prefix: &str,
        query: &DamageQuery,
        limit: usize,
    ) -> Result<(Selection, DamagePage), CatalogError> {
        let invalid = |why: &str| Err(CatalogError::Invalid(why.to_owned()));
        let part = match (&query.bucket, &query.key, &query.version_id) {
            (None, None, None) => String::new(),
            (None, ..) | (_, None, Some(_)) => {
                return invalid("a version needs its key, and a key its bucket");
            }
            (Some(bucket), ..) if bucket == CATALOG => "/catalog/".to_owned(),
            (Some(bucket), key, _) => {
                let bucket = self.objects.catalog.require_bucket(bucket).await?;
                key_part(bucket.reference.id, key.as_deref())
            }
        };

        let after = query.cursor.as_deref();
        match after {
            None => self.await_intake(INTAKE_WAIT).await,
            Some(name) if name.starts_with(prefix) => {}
            Some(_) => {
                return invalid(
                    "the cursor is not valid: send the `next` of the previous page, or none",
                );
            }
        }

        let listed = if part.is_empty() {
            limit
        } else {
            NAMES_PER_PAGE
        };
        let (mut names, has_more) = self.names(prefix, after, listed).await?;
        let mut next = names.last().filter(|_| has_more).cloned();
        names.retain(|name| name.contains(&part));
        if names.len() > limit {
            names.truncate(limit);
            next = names.last().cloned();
        }

        let mut selected = self.read_all(&names).await?;
        selected.retain(|(_, it)| {
            query
                .version_id
                .as_ref()
                .is_none_or(|id| *id == it.version_id)
        });
        selected.retain(|(_, it)| {
            query
                .key
                .as_ref()
                .is_none_or(|key| key == it.suspicion.key.as_str())
        });
        let page = DamagePage {
            is_durable: true,
            next,
            ..DamagePage::default()
        };
        Ok((selected, page))
    }

    /// Reads the named records, and skips those that no longer exist.
    async fn read_all(&self, names: &[String]) -> Result<Selection, CatalogError> {
        let reads = names.iter().map(|name| self.get(name));
        let records = try_join_all(Vec::from_iter(reads)).await?;
        let named = names.iter().cloned().zip(records);
        Ok(named.filter_map(|(name, it)| Some((name, it?))).collect())
    }
}

fn count(folders: &mut BTreeMap<String, Folder>, names: Vec<String>) {
    for name in names {
        let folder = folders.entry(format!("{}/", folder_of(&name))).or_default();
        folder.count += 1;
        if folder.examples.len() < EXAMPLES {
            folder.examples.push(name);
        }
    }
}

/// Summarises the damage records in `folder`, which all have the same cause.
///
/// The cause is read from `examples`. There may be no examples, if they have just been removed from the log. The cause is then
/// unknown, and the remaining records are reported as suspicions.
fn group<'a>(
    folder: &Folder,
    examples: impl Iterator<Item = &'a DamageRecord>,
) -> Option<DamageGroup> {
    let examples: Vec<_> = examples.map(DamageRecord::describe).collect();
    let Some(first) = examples.first() else {
        let rest = folder.count.saturating_sub(EXAMPLES as u64);
        return (rest > 0).then(|| DamageGroup {
            versions: rest,
            ..DamageGroup::default()
        });
    };

    let union = |lists: Vec<&Vec<String>>| {
        let all: BTreeSet<_> = lists.into_iter().flatten().cloned().collect();
        Vec::from_iter(all)
    };
    Some(DamageGroup {
        cause: first.cause,
        subject: first.subject.clone(),
        reason: first.reason.clone(),
        versions: folder.count,
        has_more: folder.has_more,
        since_ms: examples.iter().map(|it| it.since_ms).min().unwrap_or(0),
        disks: union(examples.iter().map(|it| &it.disks).collect()),
        remotes: union(examples.iter().map(|it| &it.remotes).collect()),
        examples,
    })
}
