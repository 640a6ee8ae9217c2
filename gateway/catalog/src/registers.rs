//! Reads, compares and sets the bytes of the registers in a hidden bucket: the system bucket, the ledger or a feed's log.
//!
//! A record is the inline body of the register's head. The head's version is the ballot of the proposal that wrote
//! it, unique and kept through identity rounds: comparing it compares the whole value.

mod list;
mod lost;
mod records;
mod typed;

pub(crate) use lost::unless_lost;
pub(crate) use typed::decode;
pub use typed::{Register, Update};

use super::error::CatalogError;
use bytes::Bytes;
use ringfort_coordinator::{
    BucketRef, Change, Coordinator, InlineBody, OperationContext, Proposed, Seen, WriteError,
};
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::{BodyOwner, BodyPlace, KeyState, ObjectHead};
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;

/// How many registers one task reads at once.
pub(super) const READS_AT_ONCE: usize = 16;
/// How often a change is tried while others change the same register.
pub(super) const ATTEMPTS_MAX: usize = 16;

/// Whether a write may replace what its proposal finds.
type Expectation<'a> = dyn Fn(&Seen<'_, KeyState>) -> bool + Sync + 'a;

/// A register as it was before a write that comes much later. Unlike a version, this also tells two absences apart.
pub(super) struct PreparedWrite {
    pub(super) name: String,
    accepted: Ballot,
    /// Once a later tombstone is collected, replicas refuse an operation that was born this early.
    operation: OperationContext,
}

/// The registers of one hidden bucket.
#[derive(Clone)]
pub struct Registers {
    coordinator: Arc<Coordinator>,
    bucket: BucketRef,
    /// Whether full disks refuse its writes, although the bucket may use their reserve.
    needs_room: bool,
    /// See [`crate::Catalog::with_whole_lists`].
    needs_whole_lists: bool,
    /// Whether lists read even the records that are cached at their current version.
    rereads_lists: bool,
    cache: Arc<records::RecordCache>,
}

impl Registers {
    /// Those of the system bucket.
    pub(super) fn new(coordinator: Arc<Coordinator>) -> Self {
        Self {
            cache: Arc::new(records::cache(coordinator.request_memory_bytes() / 4)),
            coordinator,
            bucket: BucketRef::SYSTEM,
            needs_room: false,
            needs_whole_lists: false,
            rereads_lists: false,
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
        let read = || {
            self.coordinator
                .read::<KeyState>(self.bucket, &row, wants_body)
        };
        let read = match read().await.map_err(CatalogError::from) {
            Err(error) if error.is_lost() && lost::is_expendable(name) => {
                self.discard_lost(name).await?;
                read().await?
            }
            read => read?,
        };
        let head = read.state.and_then(|state| state.head);
        Ok(head.map(|head| (head, read.body)))
    }

    /// Removes whatever record it holds. Returns whether there was one.
    #[boxed]
    pub async fn remove(&self, name: &str) -> Result<bool, CatalogError> {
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

    /// Pauses after a lost compare-and-set. Rivals that retried at once would collide again, and one would win per attempt. The
    /// pause is random, and its limit doubles with each attempt, from 8 ms to four seconds.
    pub(super) async fn back_off(&self, attempt: usize) {
        let limit_ms = 8 << attempt.min(9);
        let pause_ms = self.coordinator.environment().random_below(limit_ms);
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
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
    #[boxed]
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
