//! Reads and lists a bucket as a snapshot shows it. For each key, that is the newest version from before the snapshot.
//!
//! Reads and listings both walk through all versions. Where possible, they skip:
//!
//! - versions that are newer than the snapshot,
//! - a key's older versions, once the right version has been found,
//! - the rest of a folder, once the folder has been listed.
//!
//! Keys are grouped into folders here, not on the nodes. A node might report a folder whose keys are all newer than the snapshot.

use crate::{
    AfterVersion, BucketRef, Coordinator, FoundVersion, ListPage, ListQuery, Listed, ListedVersion,
    ReadError, VersionPage, VersionQuery,
};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Generation;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::{After, common_prefix};
use ringfort_wire::task::boxed;
use tokio::time::Instant;

/// The fewest versions that are asked for at once.
const VERSIONS_MIN: usize = 16;
/// How many versions the next page asks for, per useful version in the previous page.
///
/// Reading and discarding about 32 versions is cheaper than sending another request to skip them.
const ASKED_PER_NEEDED: usize = 32;

/// Filters a listing of versions down to those that a snapshot shows. No IO.
struct Cut<'a> {
    snapshot: Generation,
    query: &'a VersionQuery,
    entries: Vec<ListedVersion>,
    /// The last key for which the version in the snapshot has been found. That version may be a delete marker.
    found: Option<String>,
    /// A key, and the oldest version id in a run of its versions that the listing can skip.
    ///
    /// A *run* is a sequence of versions with no snapshot between them. So once one version turns out to be newer than our
    /// snapshot, its whole run is too new.
    run_start: Option<(String, Ballot)>,
}

impl Cut<'_> {
    /// Examines the next listed version, and adds it to the entries if the snapshot shows it. Returns `false` if listing the
    /// version was wasted work, because its key or folder had already been handled.
    fn take(&mut self, mut listed: ListedVersion) -> bool {
        let ListedVersion::Version(found) = &mut listed else {
            return false;
        };
        let key = &found.key;
        let stamp = found.stamp;
        if self.rest_of(key).is_some() {
            return false;
        }
        if !stamp.existed_at(self.snapshot) {
            self.run_start = stamp.run_start.map(|id| (key.clone(), id));
            return true;
        }
        self.found = Some(key.clone());
        found.is_latest = true;
        if found.object.is_some() {
            let folder = self.folder(key).map(str::to_owned);
            self.entries
                .push(folder.map_or(listed, ListedVersion::Prefix));
        }
        true
    }

    fn folder<'k>(&self, key: &'k str) -> Option<&'k str> {
        common_prefix(key, &self.query.prefix, self.query.delimiter.as_deref())
    }

    /// Returns the position to skip to, if this key's folder is already listed or the key's version has already been found.
    fn rest_of(&self, key: &str) -> Option<After> {
        match self.entries.last() {
            Some(ListedVersion::Prefix(folder)) if self.folder(key) == Some(folder.as_str()) => {
                Some(After::Prefix(folder.clone()))
            }
            _ => (self.found.as_deref() == Some(key)).then(|| after_versions(key)),
        }
    }

    /// Returns where the next page starts, after a page that ended with this version.
    fn resume(&self, key: &str, id: Option<Ballot>) -> AfterVersion {
        if let Some(after) = self.rest_of(key) {
            return AfterVersion::Key(after);
        }
        let run = self.run_start.as_ref().filter(|(of, _)| of == key);
        match ObjectKey::parse(key).zip(id) {
            Some((key, id)) => AfterVersion::Version(key, run.map_or(id, |run| id.min(run.1))),
            None => AfterVersion::Key(after_versions(key)),
        }
    }
}

fn after_versions(key: &str) -> After {
    After::Prefix(format!("{key}\0"))
}

/// Why a walk through a snapshot's versions has stopped.
enum End {
    Complete,
    Full,
    /// The deadline has passed. Everything before this position was examined.
    Late(After),
}

impl Coordinator {
    /// Returns the id of `key`'s version in a snapshot. That version may be a delete marker. `state` is the key's current value.
    ///
    /// # Errors
    /// If listing the key's older versions fails.
    #[boxed]
    pub async fn version_as_of(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        state: &KeyState,
        snapshot: Generation,
    ) -> Result<Option<Ballot>, ReadError> {
        let bucket = bucket.with_hidden();
        let hidden = state.hidden().held_by(snapshot);
        let Some(newest) = state.versions().newest else {
            return Ok(hidden);
        };
        let mut id = newest.id;
        let mut stamp = state.stamp();
        let mut limit = 1;
        while !stamp.existed_at(snapshot) {
            let below = stamp.run_start.unwrap_or(id);
            let older = self.older_versions(bucket, key, below, limit).await?;
            let shown = older.iter().find(|it| it.stamp.existed_at(snapshot));
            let Some(next) = shown.or(older.last()) else {
                return Ok(hidden);
            };
            id = next.version.id;
            stamp = next.stamp;
            limit = (limit * 4).min(self.scan_page());
        }
        Ok(hidden.max(Some(id)))
    }

    /// As [`Coordinator::list_in_pieces`], for the objects that a snapshot shows.
    ///
    /// # Errors
    /// [`ReadError::NotEnoughReplicas`] if a shard has no majority.
    #[boxed]
    pub async fn list_in_pieces_as_of(
        &self,
        bucket: BucketRef,
        query: &ListQuery,
        snapshot: Generation,
    ) -> Result<ListPage, ReadError> {
        let query = VersionQuery {
            prefix: query.prefix.clone(),
            after: AfterVersion::Key(query.after.clone()),
            delimiter: query.delimiter.clone(),
            limit: query.limit,
        };
        let deadline = Instant::now() + self.inner.options.operation_timeout;
        let walk = self.walk_snapshot(bucket, &query, snapshot, Some(deadline));
        let (entries, end) = walk.await?;

        let entries = entries.into_iter().filter_map(|entry| match entry {
            ListedVersion::Version(FoundVersion { key, object, .. }) => {
                object.map(|(summary, _)| Listed::Object { key, summary })
            }
            ListedVersion::Prefix(folder) => Some(Listed::Prefix(folder)),
        });
        Ok(ListPage {
            entries: entries.collect(),
            is_truncated: !matches!(end, End::Complete),
            next: match end {
                End::Late(after) => Some(after),
                End::Complete | End::Full => None,
            },
        })
    }

    /// Like [`Coordinator::list_versions`], for the objects that a snapshot shows: one version of each key, and no delete
    /// markers. There is no deadline, so only the last page can be empty.
    ///
    /// # Errors
    /// [`ReadError::NotEnoughReplicas`] if a shard has no majority.
    #[boxed]
    pub async fn list_versions_as_of(
        &self,
        bucket: BucketRef,
        query: &VersionQuery,
        snapshot: Generation,
    ) -> Result<VersionPage, ReadError> {
        let (entries, end) = self.walk_snapshot(bucket, query, snapshot, None).await?;
        let last = entries.last().filter(|_| !matches!(end, End::Complete));
        Ok(VersionPage {
            next: last.map(ListedVersion::position),
            entries,
        })
    }

    async fn walk_snapshot(
        &self,
        bucket: BucketRef,
        query: &VersionQuery,
        snapshot: Generation,
        deadline: Option<Instant>,
    ) -> Result<(Vec<ListedVersion>, End), ReadError> {
        let start = match &query.after {
            AfterVersion::Key(After::Key(key)) => after_versions(key),
            AfterVersion::Key(after) => after.clone(),
            AfterVersion::Version(key, _) => after_versions(key.as_str()),
        };
        let mut cut = Cut {
            snapshot,
            query,
            entries: Vec::new(),
            found: None,
            run_start: None,
        };
        let from = AfterVersion::Key(start.clone());
        let mut asked =
            VersionQuery::flat(query.prefix.clone(), from, query.limit.saturating_add(1));

        loop {
            asked.limit = asked.limit.max(VERSIONS_MIN).min(self.scan_page());
            let page = self.list_versions(bucket.with_hidden(), &asked).await?;
            let needed: usize = (page.entries.into_iter())
                .map(|it| usize::from(cut.take(it)))
                .sum();
            if cut.entries.len() > query.limit {
                cut.entries.truncate(query.limit);
                return Ok((cut.entries, End::Full));
            }
            let Some((key, id)) = page.next else {
                return Ok((cut.entries, End::Complete));
            };

            asked.after = cut.resume(&key, id);
            // Size the next page by how many versions of this page were useful. For example, only the first key of a large folder
            // is useful, so small pages that skip ahead waste less.
            asked.limit = needed.saturating_mul(ASKED_PER_NEEDED);
            let examined = match &asked.after {
                AfterVersion::Key(after) => after.clone(),
                AfterVersion::Version(..) => After::At(key),
            };
            if examined != start && deadline.is_some_and(|it| Instant::now() >= it) {
                return Ok((cut.entries, End::Late(examined)));
            }
        }
    }
}
