//! Reading, comparing and setting the registers of the system bucket.
//!
//! A record is the inline body of the register's head. The head's version is the ballot of the proposal that wrote
//! it, unique and kept through identity rounds: comparing it compares the whole value.

use super::error::CatalogError;
use super::record::{self, Record};
use bytes::Bytes;
use ringfort_coordinator::{
    BucketRef, Change, Coordinator, InlineBody, ListQuery, Listed, Proposed, WriteError,
};
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::{BodyOwner, BodyPlace, KeyState, ObjectHead};
use ringfort_wire::message::{After, ListWhat};
use std::sync::Arc;

const NAMES_A_PAGE: usize = 1000;

/// What a register held when it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RegisterValue<T> {
    /// The ballot that wrote it; `None`: there is no record.
    version: Option<Ballot>,
    pub(super) record: Option<T>,
}

impl<T> RegisterValue<T> {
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

/// The registers of the system bucket.
#[derive(Clone)]
pub(super) struct Registers {
    coordinator: Arc<Coordinator>,
}

impl Registers {
    pub(super) fn new(coordinator: Arc<Coordinator>) -> Self {
        Self { coordinator }
    }

    /// A linearizable read.
    pub(super) async fn read<T: Record>(
        &self,
        name: &str,
    ) -> Result<RegisterValue<T>, CatalogError> {
        let Some((version, body)) = self.read_raw(name).await? else {
            return Ok(RegisterValue {
                version: None,
                record: None,
            });
        };
        let record = record::decode(&body).map_err(|source| CatalogError::Record {
            register: name.to_owned(),
            source,
        })?;
        Ok(RegisterValue {
            version: Some(version),
            record: Some(record),
        })
    }

    /// A linearizable read of the bytes, and the ballot that wrote them.
    pub(super) async fn read_raw(
        &self,
        name: &str,
    ) -> Result<Option<(Ballot, Bytes)>, CatalogError> {
        let row = row(name)?;
        let read = self
            .coordinator
            .read::<KeyState>(BucketRef::SYSTEM, &row, true)
            .await?;
        let head = read.state.and_then(|state| state.head);
        Ok(head.map(|head| (head.version, read.body)))
    }

    /// Replaces `found` with `new` (`None`: a tombstone), if nothing has changed since it was read.
    pub(super) async fn swap<T: Record>(
        &self,
        name: &str,
        found: &RegisterValue<T>,
        new: Option<&T>,
    ) -> Result<CasOutcome, CatalogError> {
        let row = row(name)?;
        let expected = found.version;
        let body = new.map(|record| Bytes::from(record::encode(record)));
        let operation = self.coordinator.operation(None);
        let owner = BodyOwner::Operation(operation.id);
        let now_ms = self.coordinator.environment().now_ms();
        let proposed = self
            .coordinator
            .propose::<KeyState, (), _>(BucketRef::SYSTEM, &row, &operation, |seen| {
                let current = seen.state.and_then(|state| state.head.as_ref());
                if current.map(|head| head.version) != expected {
                    return Change::Refuse(());
                }
                let mut state = seen.state.cloned().unwrap_or_default();
                state.head = body
                    .as_ref()
                    .map(|body| Box::new(head(body, seen.ballot, owner, now_ms)));
                let body = body.clone().map_or(InlineBody::None, InlineBody::New);
                Change::Write {
                    state,
                    body,
                    answer: Vec::new(),
                }
            })
            .await;
        match proposed {
            Ok(Proposed::Written { .. } | Proposed::AlreadyDone { .. }) => Ok(CasOutcome::Done),
            Ok(Proposed::Refused(())) => Ok(CasOutcome::Changed),
            // Concurrent writes won and nothing was written: the caller reads again.
            Err(WriteError::Conflict) => Ok(CasOutcome::Changed),
            Err(error) => Err(error.into()),
        }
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
        let page = self.coordinator.list(BucketRef::SYSTEM, &query).await?;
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
            let page = self.coordinator.list(BucketRef::SYSTEM, &query).await?;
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
}

fn row(name: &str) -> Result<RowKey, CatalogError> {
    let key = ObjectKey::parse(name)
        .ok_or_else(|| CatalogError::Invalid("the name is too long".to_owned()))?;
    Ok(RowKey::object(BucketRef::SYSTEM.id, key))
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
