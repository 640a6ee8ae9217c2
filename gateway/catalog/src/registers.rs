//! Reading, comparing and setting the registers of the system bucket, or of a feed's log.
//!
//! A record is the inline body of the register's head. The head's version is the ballot of the proposal that wrote
//! it, unique and kept through identity rounds: comparing it compares the whole value.

use super::access_keys::READS_AT_ONCE;
use super::error::CatalogError;
use super::record::{self, Record};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_coordinator::{
    AfterVersion, BucketRef, Change, Coordinator, InlineBody, ListQuery, Listed, ListedVersion,
    OperationContext, Proposed, Seen, VersionQuery, WriteError,
};
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::{BodyOwner, BodyPlace, KeyState, ObjectHead};
use ringfort_wire::message::{After, ListWhat};
use ringfort_wire::task::boxed;
use std::future::ready;
use std::sync::Arc;

const NAMES_A_PAGE: usize = 1000;
/// How often a change is tried while others change the same register.
pub(super) const ATTEMPTS_MAX: usize = 16;

/// Whether a write may replace what its proposal finds.
type Expectation<'a> = dyn Fn(&Seen<'_, KeyState>) -> bool + Sync + 'a;

/// What a register held when it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RegisterValue<T> {
    /// The ballot that wrote it; `None`: there is no record.
    version: Option<Ballot>,
    written_ms: u64,
    pub(super) record: Option<T>,
}

impl<T> RegisterValue<T> {
    pub(super) const fn empty() -> Self {
        Self {
            version: None,
            written_ms: 0,
            record: None,
        }
    }

    /// When it was written, in milliseconds since 1970. Outside the system bucket, the replicas' clocks vouch for it.
    pub(super) fn written_ms(&self) -> u64 {
        self.written_ms
    }

    /// Identifies the value, for callers that only need to know whether it has changed.
    pub(super) fn version(&self) -> Option<Ballot> {
        self.version
    }
}

/// The outcome of a compare-and-set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CasOutcome {
    /// The new value is chosen.
    Done,
    /// The register does not hold the expected value; nothing was written.
    Changed,
}

/// What [`Registers::update`] does with a register, and what it then returns.
pub(super) enum Update<T, R> {
    Keep(R),
    /// Also if the record is the same, so a holder of the old version loses it.
    Set(T, R),
    Remove(R),
}

/// A register as it was before a write that comes much later. Unlike a version, this also tells two absences apart.
pub(super) struct PreparedWrite {
    pub(super) name: String,
    accepted: Ballot,
    /// Once a later tombstone is collected, replicas refuse an operation that was born this early.
    operation: OperationContext,
}

/// The registers of one hidden bucket.
#[derive(Clone)]
pub(super) struct Registers {
    coordinator: Arc<Coordinator>,
    bucket: BucketRef,
    /// Whether full disks refuse its writes, although the bucket may use their reserve.
    needs_room: bool,
}

impl Registers {
    /// Those of the system bucket.
    pub(super) fn new(coordinator: Arc<Coordinator>) -> Self {
        Self {
            coordinator,
            bucket: BucketRef::SYSTEM,
            needs_room: false,
        }
    }

    pub(super) fn in_bucket(&self, bucket: BucketRef) -> Self {
        Self {
            bucket,
            ..self.clone()
        }
    }

    /// The same registers, for writes that must leave the reserve of full disks alone.
    pub(super) fn outside_reserve(&self) -> Self {
        Self {
            needs_room: true,
            ..self.clone()
        }
    }

    /// A linearizable read.
    pub(super) async fn read<T: Record>(
        &self,
        name: &str,
    ) -> Result<RegisterValue<T>, CatalogError> {
        let Some((head, body)) = self.read_head(name, true).await? else {
            return Ok(RegisterValue::empty());
        };
        let record = record::decode(&body).map_err(|source| CatalogError::Record {
            register: name.to_owned(),
            source,
        })?;
        Ok(RegisterValue {
            version: Some(head.version),
            written_ms: head.modified_ms,
            record: Some(record),
        })
    }

    /// A linearizable read of the bytes, and the ballot that wrote them.
    pub(super) async fn read_raw(
        &self,
        name: &str,
    ) -> Result<Option<(Ballot, Bytes)>, CatalogError> {
        let read = self.read_head(name, true).await?;
        Ok(read.map(|(head, body)| (head.version, body)))
    }

    /// Whether it holds a record, by a linearizable read.
    pub(super) async fn exists(&self, name: &str) -> Result<bool, CatalogError> {
        Ok(self.read_head(name, false).await?.is_some())
    }

    #[boxed]
    async fn read_head(
        &self,
        name: &str,
        wants_body: bool,
    ) -> Result<Option<(Box<ObjectHead>, Bytes)>, CatalogError> {
        let row = self.row(name)?;
        let read = self
            .coordinator
            .read::<KeyState>(self.bucket, &row, wants_body)
            .await?;
        let head = read.state.and_then(|state| state.head);
        Ok(head.map(|head| (head, read.body)))
    }

    /// Replaces `found` with `new` (`None`: a tombstone), if nothing has changed since it was read.
    pub(super) async fn swap<T: Record>(
        &self,
        name: &str,
        found: &RegisterValue<T>,
        new: Option<&T>,
    ) -> Result<CasOutcome, CatalogError> {
        let body = new.map(|record| Bytes::from(record::encode(record)));
        let written = self.write(name, found.version, body).await?;
        Ok(written.map_or(CasOutcome::Changed, |_| CasOutcome::Done))
    }

    /// Like `swap`, but returns the new value for the next change. `None` if nothing was written.
    pub(super) async fn replace<T: Record>(
        &self,
        name: &str,
        found: &RegisterValue<T>,
        new: T,
    ) -> Result<Option<RegisterValue<T>>, CatalogError> {
        let body = Bytes::from(record::encode(&new));
        let written = self.write(name, found.version, Some(body)).await?;
        Ok(written.map(|(version, written_ms)| RegisterValue {
            version: Some(version),
            written_ms,
            record: Some(new),
        }))
    }

    /// Changes a register atomically. `decide` gets its record, and is called again whenever another writer was faster.
    pub(super) async fn update<T: Record, R, E: From<CatalogError>>(
        &self,
        name: &str,
        decide: impl Fn(Option<T>) -> Result<Update<T, R>, E>,
    ) -> Result<R, E> {
        self.update_async(name, move |found| ready(decide(found)))
            .await
    }

    /// Like `update`, for a decision that has to wait for something.
    pub(super) async fn update_async<T, R, E, F>(
        &self,
        name: &str,
        decide: impl Fn(Option<T>) -> F,
    ) -> Result<R, E>
    where
        T: Record,
        E: From<CatalogError>,
        F: Future<Output = Result<Update<T, R>, E>>,
    {
        for _ in 0..ATTEMPTS_MAX {
            let mut found = self.read::<T>(name).await?;
            let (next, result) = match decide(found.record.take()).await? {
                Update::Keep(result) => return Ok(result),
                Update::Set(record, result) => (Some(record), result),
                Update::Remove(result) => (None, result),
            };
            if self.swap(name, &found, next.as_ref()).await? == CasOutcome::Done {
                return Ok(result);
            }
        }
        Err(CatalogError::Busy.into())
    }

    /// Removes whatever record it holds. Returns whether there was one.
    pub(super) async fn remove(&self, name: &str) -> Result<bool, CatalogError> {
        for _ in 0..ATTEMPTS_MAX {
            let Some((head, _)) = self.read_head(name, false).await? else {
                return Ok(false);
            };
            if self.write(name, Some(head.version), None).await?.is_some() {
                return Ok(true);
            }
        }
        Err(CatalogError::Busy)
    }

    /// Reads a register for [`Registers::commit`], and returns its bytes.
    pub(super) async fn prepare(
        &self,
        name: &str,
    ) -> Result<(PreparedWrite, Option<Bytes>), CatalogError> {
        let (row, operation) = (self.row(name)?, self.coordinator.operation(None));
        let read = self.coordinator.read::<KeyState>(self.bucket, &row, true);
        let read = read.await?;
        let write = PreparedWrite {
            name: name.to_owned(),
            accepted: read.ballot,
            operation,
        };
        let has_record = read.state.is_some_and(|state| state.head.is_some());
        Ok((write, has_record.then_some(read.body)))
    }

    /// Writes a record or a tombstone. Fails with `Busy` if anything was written since the register was prepared.
    pub(super) async fn commit(
        &self,
        write: PreparedWrite,
        body: Option<Bytes>,
    ) -> Result<(), CatalogError> {
        let operation = OperationContext {
            deadline: self.coordinator.operation(None).deadline,
            ..write.operation
        };
        let is_untouched = |seen: &Seen<'_, KeyState>| seen.accepted == write.accepted;
        let written = self.write_if(&write.name, &operation, &is_untouched, body);
        written.await?.map(drop).ok_or(CatalogError::Busy)
    }

    /// Returns the new version and its date, or `None` if the register does not hold the expected one.
    async fn write(
        &self,
        name: &str,
        expected: Option<Ballot>,
        body: Option<Bytes>,
    ) -> Result<Option<(Ballot, u64)>, CatalogError> {
        let is_expected = |seen: &Seen<'_, KeyState>| {
            let current = seen.state.and_then(|state| state.head.as_ref());
            current.map(|head| head.version) == expected
        };
        let operation = self.coordinator.operation(None);
        self.write_if(name, &operation, &is_expected, body).await
    }

    #[boxed]
    async fn write_if(
        &self,
        name: &str,
        operation: &OperationContext,
        is_expected: &Expectation<'_>,
        body: Option<Bytes>,
    ) -> Result<Option<(Ballot, u64)>, CatalogError> {
        let row = self.row(name)?;
        let owner = BodyOwner::Operation(operation.id);
        let now_ms = self.coordinator.environment().now_ms();
        let proposed = self
            .coordinator
            .propose::<KeyState, (), _>(self.bucket, &row, operation, |seen| {
                if !is_expected(&seen) {
                    return Change::Refuse(());
                }
                let mut state = seen.state.cloned().unwrap_or_default();
                let written_ms = seen.written_ms(now_ms, 0);
                state.head = body
                    .as_ref()
                    .map(|body| Box::new(head(body, seen.ballot, owner, written_ms)));
                let body = body.clone().map_or(InlineBody::None, InlineBody::New);
                Change::WriteBehind {
                    rows: Vec::new(),
                    is_in_place: false,
                    needs_room: self.needs_room,
                    then: Box::new(Change::Write {
                        state,
                        body,
                        answer: Vec::new(),
                    }),
                }
            })
            .await;
        let dated = |state: KeyState| state.head.map_or(0, |head| head.modified_ms);
        match proposed {
            Ok(Proposed::Written { ballot, state, .. }) => Ok(Some((ballot, dated(state)))),
            Ok(Proposed::AlreadyDone { record, state }) => Ok(Some((record.ballot, dated(state)))),
            // Nothing was written in any of these cases. The caller reads again, and starts a new operation.
            Ok(Proposed::Refused(())) | Err(WriteError::Conflict | WriteError::TooOld) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The first names with a prefix from `from` on, and when their records were written.
    pub(super) async fn dated_names(
        &self,
        prefix: &str,
        from: String,
        limit: usize,
    ) -> Result<Vec<(String, u64)>, CatalogError> {
        let query = ListQuery {
            prefix: prefix.to_owned(),
            after: After::At(from),
            delimiter: None,
            limit,
            what: ListWhat::Objects,
        };
        let page = self.coordinator.list(self.bucket, &query).await?;
        let dated = page.entries.into_iter().filter_map(|entry| match entry {
            Listed::Object { key, summary } => Some((key, summary.modified_ms)),
            Listed::Uploads { .. } | Listed::Versions(_) | Listed::Prefix(_) => None,
        });
        Ok(dated.collect())
    }

    /// The names of the registers that begin with `prefix` and hold a record, in byte order, starting after `after`.
    pub(super) async fn names(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<String>, bool), CatalogError> {
        let query = ListQuery {
            prefix: prefix.to_owned(),
            after: after.map_or(After::Start, |name| After::Key(name.to_owned())),
            delimiter: None,
            limit,
            what: ListWhat::Objects,
        };
        let page = self.coordinator.list(self.bucket, &query).await?;
        let names = page
            .entries
            .into_iter()
            .filter_map(|entry| match entry {
                Listed::Object { key, .. } => Some(key),
                Listed::Uploads { .. } | Listed::Versions(_) | Listed::Prefix(_) => None,
            })
            .collect();
        Ok((names, page.is_truncated))
    }

    /// Like [`Registers::names`], but goes on past tombstones: the page is empty only if no name follows.
    pub(super) async fn complete_page(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<String>, bool), CatalogError> {
        let mut query = ListQuery {
            prefix: prefix.to_owned(),
            after: after.map_or(After::Start, |name| After::Key(name.to_owned())),
            delimiter: None,
            limit,
            what: ListWhat::Objects,
        };
        loop {
            let page = self.coordinator.list(self.bucket, &query).await?;
            if !page.entries.is_empty() || !page.is_truncated {
                let names = page.entries.iter().map(|it| it.name().to_owned());
                return Ok((names.collect(), page.is_truncated));
            }
            query.after = page.next.ok_or(CatalogError::Busy)?;
        }
    }

    /// All pages of [`Registers::names`].
    pub(super) async fn all_names(&self, prefix: &str) -> Result<Vec<String>, CatalogError> {
        let mut all: Vec<String> = Vec::new();
        loop {
            let after = all.last().map(String::as_str);
            let (names, is_truncated) = self.names(prefix, after, NAMES_A_PAGE).await?;
            let is_last = !is_truncated || names.is_empty();
            all.extend(names);
            if is_last {
                return Ok(all);
            }
        }
    }

    /// The names of all registers with this prefix, each with the ballot that wrote its record.
    pub(super) async fn all_versions(
        &self,
        prefix: &str,
    ) -> Result<Vec<(String, Ballot)>, CatalogError> {
        let mut query = VersionQuery {
            prefix: prefix.to_owned(),
            after: AfterVersion::Key(After::Start),
            delimiter: None,
            limit: NAMES_A_PAGE,
        };
        let mut all = Vec::new();
        loop {
            let page = self.coordinator.list_versions(self.bucket, &query).await?;
            all.extend(page.entries.into_iter().filter_map(|entry| match entry {
                ListedVersion::Version { key, version, .. } => Some((key, version.id)),
                ListedVersion::Prefix(_) => None,
            }));
            match page.next {
                Some((name, _)) => {
                    query.after = AfterVersion::Key(After::Prefix(format!("{name}\0")))
                }
                None => return Ok(all),
            }
        }
    }

    /// The records of all registers with this prefix, in the byte order of their names.
    pub(super) async fn all_records<T: Record>(
        &self,
        prefix: &str,
    ) -> Result<Vec<T>, CatalogError> {
        let found: Vec<RegisterValue<T>> = stream::iter(self.all_names(prefix).await?)
            .map(|name| async move { self.read(&name).await }.boxed())
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        Ok(found.into_iter().filter_map(|found| found.record).collect())
    }

    /// The distinct prefixes of register names, up to the first slash after `prefix`, in byte order.
    pub(super) async fn folders(&self, prefix: &str) -> Result<Vec<String>, CatalogError> {
        let (mut folders, mut after) = (Vec::new(), After::Start);
        loop {
            let query = ListQuery {
                prefix: prefix.to_owned(),
                after,
                delimiter: Some("/".to_owned()),
                limit: NAMES_A_PAGE,
                what: ListWhat::Objects,
            };
            let page = self.coordinator.list(self.bucket, &query).await?;
            after = match page.entries.last() {
                Some(Listed::Prefix(folder)) => After::Prefix(folder.clone()),
                Some(Listed::Object { key, .. }) => After::Key(key.clone()),
                _ => return Ok(folders),
            };
            let found = page.entries.into_iter().filter_map(|entry| match entry {
                Listed::Prefix(folder) => Some(folder),
                Listed::Object { .. } | Listed::Uploads { .. } | Listed::Versions(_) => None,
            });
            folders.extend(found);
            if !page.is_truncated {
                return Ok(folders);
            }
        }
    }

    fn row(&self, name: &str) -> Result<RowKey, CatalogError> {
        let key = ObjectKey::parse(name)
            .ok_or_else(|| CatalogError::Invalid("the name is too long".to_owned()))?;
        Ok(RowKey::object(self.bucket.id, key))
    }
}

fn head(body: &Bytes, version: Ballot, owner: BodyOwner, now_ms: u64) -> ObjectHead {
    ObjectHead {
        version,
        owner,
        modified_ms: now_ms,
        size: body.len() as u64,
        etag: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksums: Vec::new(),
        part_count: 0,
        body: BodyPlace::INLINE,
        extensions: Default::default(),
    }
}
