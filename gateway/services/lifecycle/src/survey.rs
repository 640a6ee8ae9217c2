//! Scans a bucket page by page and reports what the rules will remove or move, and when.

use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_catalog::Bucket;
use ringfort_catalog::skip::skip_damaged;
use ringfort_coordinator::{AfterVersion, Coordinator, ListQuery, Listed, ReadError};
use ringfort_objects::walk::VersionWalk;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::lifecycle::{
    Lifecycle, LifecycleDay, NoncurrentPosition, Rule, RuleSubject, ScheduledExpiry, VersionAge,
};
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::Versioning;
use ringfort_tiers::PlannedTransition;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::labels::{self, Tags};
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::{After, ListWhat};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

const PAGE: usize = 1_000;
const READS_AT_ONCE: usize = 8;

/// What a rule removes, or that it changes a storage class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExpiryKind {
    Object,
    OlderVersion,
    DeleteMarker,
    Upload,
    Transition,
    /// Needs no rule.
    Hidden,
}

impl ExpiryKind {
    /// The name in the admin API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Object => "object",
            Self::OlderVersion | Self::Hidden => "older-version",
            Self::DeleteMarker => "delete-marker",
            Self::Upload => "upload",
            Self::Transition => "transition",
        }
    }
}

/// Something that a rule will remove or move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiryCandidate {
    pub key: ObjectKey,
    pub what: ExpiryKind,
    pub bytes: u64,
    pub at_ms: u64,
    pub rule: String,
    pub transition: Option<PlannedTransition>,
}

/// A survey's position. Objects come first, then uploads; each kind is scanned by the prefixes that the rules name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanCursor {
    is_at_uploads: bool,
    prefix: usize,
    after: After,
    /// If within the versions of a key: resume after this one.
    within: Option<(String, Ballot, NoncurrentPosition)>,
}

#[cfg(test)]
ringfort_pins::pin!("lifecycle-cursor", types: [ScanCursor]);

impl ScanCursor {
    pub const START: Self = Self::at(false, 0);

    const fn at(is_at_uploads: bool, prefix: usize) -> Self {
        Self {
            is_at_uploads,
            prefix,
            after: After::Start,
            within: None,
        }
    }

    /// Skips the rest of the current key if all its versions have been evaluated by now.
    pub fn past(mut self, found: &[ExpiryCandidate]) -> Self {
        let within = self.within.as_ref().map(|(key, ..)| key.as_str());
        let is_judged = |it: &ExpiryCandidate| {
            Some(it.key.as_str()) == within
                && matches!(it.what, ExpiryKind::OlderVersion | ExpiryKind::DeleteMarker)
        };
        if let Some(found) = found.iter().find(|it| is_judged(it)) {
            // The prefix of the key's version rows.
            self.after = After::Prefix(format!("{}\0", found.key));
            self.within = None;
        }
        self
    }

    /// Continues after a run of removed versions that ends at this version of this key.
    fn after_removed(&self, key: String, id: Ballot) -> Self {
        let mut next = self.clone();
        match &mut next.within {
            Some((within, after, _)) if *within == key => *after = id,
            // The page passed this key without listing it, so it has no versions.
            _ => (next.after, next.within) = (After::Prefix(format!("{key}\0")), None),
        }
        next
    }

    /// Encodes the position for the caller that resumes.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("serialising plain data to a vector does not fail")
    }

    /// Decodes what [`ScanCursor::encode`] wrote. Falls back to the start, which only costs time.
    pub fn decode(bytes: &[u8]) -> Self {
        postcard::from_bytes(bytes).unwrap_or(Self::START)
    }
}

/// A page of a survey.
pub struct Page {
    pub found: Vec<ExpiryCandidate>,
    /// `None`: this was the last.
    pub next: Option<ScanCursor>,
}

/// A survey of one bucket.
pub struct ExpiryScan<'a> {
    pub coordinator: &'a Coordinator,
    pub bucket: &'a Bucket,
    pub lifecycle: &'a Lifecycle,
    pub day: LifecycleDay,
    /// Report only what is removed by this time.
    pub until_ms: u64,
}

/// A candidate for removal, as a listing shows it.
struct Candidate {
    key: ObjectKey,
    /// Set for an older version.
    id: Option<Ballot>,
    version: VersionId,
    class: Option<String>,
    made_ms: u64,
    size: Option<u64>,
    behind: Option<NoncurrentPosition>,
    /// Whether a snapshot keeps the version from being removed.
    is_held: bool,
}

impl ExpiryScan<'_> {
    /// The next page.
    #[boxed]
    pub async fn page(&self, cursor: ScanCursor) -> Result<Page, ReadError> {
        let has_effect = |rule: &Rule| match cursor.is_at_uploads {
            true => rule.abort_days.is_some(),
            false => {
                rule.expiration.is_some() || rule.older.is_some() || !rule.transitions.is_empty()
            }
        };
        let prefixes = self.lifecycle.prefixes(has_effect);
        let Some(prefix) = prefixes.get(cursor.prefix) else {
            return Ok(Page {
                found: Vec::new(),
                next: (!cursor.is_at_uploads).then_some(ScanCursor::at(true, 0)),
            });
        };
        let behind_prefix = ScanCursor::at(cursor.is_at_uploads, cursor.prefix + 1);
        let (found, next) = match (cursor.is_at_uploads, self.bucket.versioning) {
            (true, _) => self.uploads(prefix, &cursor).await?,
            (false, Versioning::Unversioned) => self.objects(prefix, &cursor).await?,
            (false, _) => self.versions(prefix, &cursor).await?,
        };
        Ok(Page {
            found,
            next: Some(next.unwrap_or(behind_prefix)),
        })
    }

    /// The next hidden versions that nothing holds. It goes on from the cursor of the last [`Self::page`].
    #[boxed]
    pub(crate) async fn hidden_page(&self, mut cursor: ScanCursor) -> Result<Page, ReadError> {
        let walk = VersionWalk::new(self.coordinator, self.bucket.reference.with_hidden(), PAGE);
        let (mut listed, next) = walk
            .versions(AfterVersion::Key(cursor.after.clone()))
            .await?;
        listed.retain(|it| it.stamp.is_hidden && !self.bucket.snapshots.prevent_expiry(it.stamp));
        // A key names all its hidden versions, so the rest of the last one need not be listed.
        let last = next.map(|(key, _)| key);
        let keys = listed.into_iter().map(|it| it.key).chain(last.clone());
        let found = keys.map(|key| ExpiryCandidate {
            key,
            what: ExpiryKind::Hidden,
            bytes: 0,
            at_ms: 0,
            rule: String::new(),
            transition: None,
        });
        let next = last.map(|key| {
            cursor.after = After::Prefix(format!("{key}\0"));
            cursor
        });
        let found = found.collect();
        Ok(Page { found, next })
    }

    async fn list(
        &self,
        prefix: &str,
        cursor: &ScanCursor,
        what: ListWhat,
    ) -> Result<(Vec<Listed>, Option<ScanCursor>), ReadError> {
        let query = ListQuery::flat(what, prefix, cursor.after.clone(), PAGE);
        let page = self
            .coordinator
            .list_in_pieces(self.bucket.reference, &query)
            .await?;
        let last = page.entries.last();
        let last = last.map(|last| After::Key(last.name().to_owned()));
        let next = page.next.or(last.filter(|_| page.is_truncated));
        let next = next.map(|after| ScanCursor {
            after,
            ..cursor.clone()
        });
        Ok((page.entries, next))
    }

    async fn uploads(
        &self,
        prefix: &str,
        cursor: &ScanCursor,
    ) -> Result<(Vec<ExpiryCandidate>, Option<ScanCursor>), ReadError> {
        let (entries, next) = self.list(prefix, cursor, ListWhat::Uploads).await?;
        let mut found = Vec::new();
        for entry in entries {
            let Listed::Uploads { key, uploads } = entry else {
                continue;
            };
            let Some(parsed) = ObjectKey::parse(key.as_str()) else {
                continue;
            };
            for upload in uploads {
                let expiry = self
                    .lifecycle
                    .upload_expires(self.day, &key, upload.initiated_ms);
                found.extend(self.candidate_if_due(&parsed, ExpiryKind::Upload, 0, expiry));
            }
        }
        Ok((found, next))
    }

    async fn objects(
        &self,
        prefix: &str,
        cursor: &ScanCursor,
    ) -> Result<(Vec<ExpiryCandidate>, Option<ScanCursor>), ReadError> {
        let (entries, next) = self.list(prefix, cursor, ListWhat::Objects).await?;
        let candidates = entries.into_iter().filter_map(|entry| match entry {
            Listed::Object { key, summary } => Some(Candidate {
                key: ObjectKey::parse(key.as_str())?,
                id: None,
                version: VersionId::Null,
                class: summary.storage_class,
                made_ms: summary.modified_ms,
                size: Some(summary.size),
                behind: None,
                is_held: false,
            }),
            _ => None,
        });
        Ok((self.evaluate_all(candidates.collect()).await?, next))
    }

    async fn versions(
        &self,
        prefix: &str,
        cursor: &ScanCursor,
    ) -> Result<(Vec<ExpiryCandidate>, Option<ScanCursor>), ReadError> {
        let within = cursor.within.as_ref();
        let within = within
            .and_then(|(key, id, behind)| Some((ObjectKey::parse(key.as_str())?, *id, *behind)));
        let after = match &within {
            Some((key, id, _)) => AfterVersion::Version(key.clone(), *id),
            None => AfterVersion::Key(cursor.after.clone()),
        };
        let reference = self.bucket.reference;
        let mut walk = VersionWalk::new(self.coordinator, reference, PAGE);
        walk.prefix = prefix;
        let (listed, next) = walk.versions(after).await?;
        let mut candidates: Vec<Candidate> = Vec::new();
        let mut behind = within.map(|(_, _, behind)| behind);
        let mut last = None;
        let mut entries = listed.into_iter().peekable();
        while let Some(entry) = entries.next() {
            let (id, key, version, is_latest) =
                (entry.id(), entry.key, entry.version, entry.is_latest);
            let at = behind.filter(|_| !is_latest);
            let since_ms = match entries.peek() {
                // No older version follows, so the exact time is not worth a read.
                Some(following) if following.is_latest => version.made_ms,
                _ => {
                    let since = self
                        .coordinator
                        .noncurrent_since_ms(reference, &key, version);
                    // The version's own date is never earlier, so nothing expires too soon.
                    skip_damaged(since.await)?.unwrap_or(version.made_ms)
                }
            };
            let next = match at {
                Some(at) => at.next(since_ms, true),
                None => NoncurrentPosition::newest(since_ms),
            };
            behind = Some(next);
            last = Some(version.id);
            candidates.push(Candidate {
                key,
                id: (!is_latest).then_some(version.id),
                made_ms: version.made_ms,
                version: id,
                size: entry.object.as_ref().map(|summary| summary.size),
                class: entry.object.and_then(|summary| summary.storage_class),
                behind: at,
                is_held: self.bucket.snapshots.prevent_expiry(entry.stamp),
            });
        }
        let next = next.map(|(key, id)| (key.as_str().to_owned(), id));
        let Some((last_id, behind)) = last.zip(behind) else {
            return Ok((
                Vec::new(),
                next.map(|(key, id)| cursor.after_removed(key, id)),
            ));
        };
        self.drop_covered_markers(&mut candidates, last_id).await?;
        let next = next.map(|(key, id)| ScanCursor {
            within: Some((key, id, behind)),
            ..cursor.clone()
        });
        Ok((self.evaluate_all(candidates).await?, next))
    }

    /// A delete marker with older versions below it stays. `last_id` is the version of the last candidate.
    async fn drop_covered_markers(
        &self,
        candidates: &mut Vec<Candidate>,
        last_id: Ballot,
    ) -> Result<(), ReadError> {
        let is_newest_marker = |it: &Candidate| it.id.is_none() && it.size.is_none();
        let mut covered: Vec<bool> = candidates
            .windows(2)
            .map(|two| is_newest_marker(&two[0]) && two[1].id.is_some())
            .collect();
        // The page does not show what follows the last candidate.
        if let Some(last) = candidates.last().filter(|last| is_newest_marker(last)) {
            let below =
                self.coordinator
                    .older_versions(self.bucket.reference, &last.key, last_id, 1);
            covered.push(!below.await?.is_empty());
        }
        let mut covered = covered.into_iter();
        candidates.retain(|_| !covered.next().unwrap_or(false));
        Ok(())
    }

    async fn evaluate_all(
        &self,
        candidates: Vec<Candidate>,
    ) -> Result<Vec<ExpiryCandidate>, ReadError> {
        let found: Vec<Vec<ExpiryCandidate>> = stream::iter(candidates)
            .map(|candidate| async move { self.evaluate(&candidate).await }.boxed())
            .buffered(READS_AT_ONCE)
            .map(|found| skip_damaged(found).map(Option::unwrap_or_default))
            .try_collect()
            .await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Reads the tags only if they affect the result.
    async fn evaluate(&self, candidate: &Candidate) -> Result<Vec<ExpiryCandidate>, ReadError> {
        let perhaps = self.found(candidate, None);
        let is_marker = candidate.size.is_none();
        if perhaps.is_empty() || is_marker || !self.lifecycle.asks_for_tags(candidate.key.as_str())
        {
            return Ok(perhaps);
        }
        let reference = self.bucket.reference;
        let key = &candidate.key;
        let state = match candidate.id {
            Some(id) => self.coordinator.read_version(reference, key, id).await?,
            None => {
                let row = RowKey::object(reference.id, key.clone());
                self.coordinator
                    .read::<KeyState>(reference, &row, false)
                    .await?
                    .state
            }
        };
        let head = state.and_then(|state| state.head);
        Ok(head.map_or_else(Vec::new, |head| {
            self.found(candidate, Some(&labels::tags(&head.extensions)))
        }))
    }

    fn found(&self, candidate: &Candidate, tags: Option<&Tags>) -> Vec<ExpiryCandidate> {
        let key = candidate.key.as_str();
        let made_ms = candidate.made_ms;
        let subject = match candidate.size {
            Some(size) => RuleSubject { key, size, tags },
            None => RuleSubject::marker(key),
        };
        let (what, expiry) = match (candidate.behind, candidate.size) {
            (Some(behind), _) => (
                ExpiryKind::OlderVersion,
                self.lifecycle.older_expires(self.day, subject, behind),
            ),
            (None, Some(_)) => (
                ExpiryKind::Object,
                self.lifecycle.object_expires(self.day, subject, made_ms),
            ),
            (None, None) => (
                ExpiryKind::DeleteMarker,
                self.lifecycle.lone_marker_expires(self.day, key, made_ms),
            ),
        };
        // An object expires by getting a delete marker, which takes nothing from a snapshot. Nor does a lone marker.
        let expiry = expiry.filter(|_| !candidate.is_held || what != ExpiryKind::OlderVersion);
        let mut found = self.transitions(candidate, subject, expiry);
        found.extend(self.candidate_if_due(&candidate.key, what, subject.size, expiry));
        found
    }

    /// The transitions of a version until it expires.
    fn transitions(
        &self,
        candidate: &Candidate,
        subject: RuleSubject<'_>,
        expiry: Option<ScheduledExpiry<'_>>,
    ) -> Vec<ExpiryCandidate> {
        if candidate.size.is_none() {
            return Vec::new();
        }
        let made_ms = candidate.made_ms;
        let behind = candidate.behind;
        let now_ms = self.coordinator.environment().now_ms();
        let age = behind.map_or(VersionAge::Current(made_ms), VersionAge::Noncurrent);
        let end_ms = expiry.map_or(u64::MAX, |it| it.at_ms.max(now_ms));
        let steps =
            self.lifecycle
                .transitions(self.day, subject, candidate.class.as_deref(), age, now_ms);
        let found = steps
            .into_iter()
            .filter(|(_, due)| due.at_ms <= end_ms)
            .filter_map(|(class, due)| {
                let planned = PlannedTransition {
                    class: class.to_owned(),
                    version: candidate.version.clone(),
                    made_ms,
                    behind,
                };
                let found = self.candidate_if_due(
                    &candidate.key,
                    ExpiryKind::Transition,
                    subject.size,
                    Some(due),
                )?;
                Some(ExpiryCandidate {
                    transition: Some(planned),
                    ..found
                })
            });
        found.collect()
    }

    fn candidate_if_due(
        &self,
        key: &ObjectKey,
        what: ExpiryKind,
        bytes: u64,
        expiry: Option<ScheduledExpiry<'_>>,
    ) -> Option<ExpiryCandidate> {
        let expiry = expiry.filter(|expiry| expiry.at_ms <= self.until_ms)?;
        Some(ExpiryCandidate {
            key: key.clone(),
            what,
            bytes,
            at_ms: expiry.at_ms,
            rule: expiry.rule.id.clone(),
            transition: None,
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_survey_goes_on_behind_a_key_whose_versions_were_judged() {
        let found = |key: &str, what| ExpiryCandidate {
            key: ObjectKey::parse(key).unwrap(),
            what,
            bytes: 0,
            at_ms: 0,
            rule: String::new(),
            transition: None,
        };
        let within = ScanCursor {
            within: Some(("k".to_owned(), Ballot::ZERO, NoncurrentPosition::newest(0))),
            ..ScanCursor::START
        };
        let behind = ScanCursor {
            after: After::Prefix("k\0".to_owned()),
            ..ScanCursor::START
        };
        let judged = [
            found("j", ExpiryKind::Object),
            found("k", ExpiryKind::OlderVersion),
        ];
        assert_eq!(within.clone().past(&judged), behind);
        // The versions of this key have not been evaluated yet.
        let others = [
            found("j", ExpiryKind::OlderVersion),
            found("k", ExpiryKind::Object),
        ];
        assert_eq!(within.clone().past(&others), within);
        assert_eq!(ScanCursor::START.past(&judged), ScanCursor::START);
    }
}
