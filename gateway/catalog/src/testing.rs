//! A cluster of one node in memory, for tests of what registers keep. Several gateways can use it, and a test can do something
//! while a request is on its way.

mod fixtures;

pub use fixtures::{bucket, key, with_policies};

use super::Catalog;
use bytes::Bytes;
use futures_util::FutureExt as _;
use parking_lot::Mutex;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_kms::{KmsConfig, SecretText};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId, Epoch, Generation, NodeId, PartitionId};
use ringfort_ring::layout::{DiskEntry, Layout, Member, Members, NodeEntry, Row};
use ringfort_ring::level::Level;
use ringfort_ring::register::acceptor::{self, Accepting, Guard, Slot};
use ringfort_types::id::{BucketId, Payload, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::{CallError, NodeError, NodeErrorCode};
use ringfort_wire::message::{
    AcceptReply, After, DiskUsage, FetchKeysReply, KeyringEntry, ListEntry, ListReply, ListRequest,
    ListWhat, ObjectSummary, PingReply, PrepareReply, RaiseReply, ReadReply, Request, Response,
    StoreKeysReply, Usage, UsageReply, UsageRequest,
};
use ringfort_wire::transport::{BoxFuture, Lane, Transport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A layout of one node with one partition.
pub fn layout(level: Level) -> Layout {
    let member = Member {
        disk: 0,
        joined: Epoch(1),
    };
    Layout {
        level,
        nodes: vec![NodeEntry::new(
            NodeId::from_u128(1),
            String::new(),
            String::new(),
            String::new(),
        )],
        disks: vec![DiskEntry::new(DiskId([1; 16]), 0, 1)],
        rows: vec![Row {
            epoch: Epoch(1),
            members: Members::Stable(vec![member]),
        }],
        ..Layout::new(ClusterId::from_u128(7), 1)
    }
}

/// Something that happens before a register gets its next value, or once it was read.
struct Interruption {
    register: String,
    is_after_read: bool,
    what: BoxFuture<()>,
}

#[derive(Default)]
struct Inner {
    rows: Mutex<BTreeMap<RowKey, Stored>>,
    keyring: Mutex<Vec<KeyringEntry>>,
    interruption: Mutex<Option<Interruption>>,
    /// The register that takes no new value for now.
    is_stuck: Mutex<Option<String>>,
    /// How many more values fit on the disk. `None`: any number.
    room: Mutex<Option<usize>>,
    /// How many requests of each name have arrived.
    counts: Mutex<BTreeMap<&'static str, usize>>,
}

#[derive(Default)]
struct Stored {
    slot: Slot,
    state: Bytes,
    body: Bytes,
}

/// The node.
#[derive(Clone, Default)]
pub struct OneNode(Arc<Inner>);

impl OneNode {
    /// A new gateway's coordinator over the node.
    pub fn coordinator(&self) -> Arc<Coordinator> {
        self.coordinator_at(Level::NEWEST)
    }

    /// A new gateway's coordinator, at this feature level.
    pub fn coordinator_at(&self, level: Level) -> Arc<Coordinator> {
        // The layout stays in force when its sender is gone.
        let (_, known) = watch::channel(Some(Arc::new(layout(level))));
        let options = CoordinatorOptions::default();
        let node = Arc::new(self.clone());
        Arc::new(Coordinator::new(node, known, Environment::os(), options))
    }

    /// A new gateway's catalog.
    pub fn catalog(&self) -> Catalog {
        Catalog::new(self.coordinator(), "us-east-1")
    }

    /// The catalog of a new gateway with a key file. That has a master key for each of these bytes, oldest first.
    pub fn catalog_with_keys(&self, bytes: &[u8]) -> Catalog {
        let line = |byte: &u8| format!("master:{}\n", format!("{byte:02x}").repeat(32));
        let text: String = bytes.iter().map(line).collect();
        let config = KmsConfig {
            key_file: Some(SecretText::new(move || Ok(text.clone()))),
            ..KmsConfig::default()
        };
        Catalog::with_kms(self.coordinator(), "us-east-1", config)
    }

    /// Does this once, just before the register gets its next value.
    pub fn interrupt(&self, register: &str, what: impl Future<Output = ()> + Send + 'static) {
        *self.0.interruption.lock() = Some(Interruption {
            register: register.to_owned(),
            is_after_read: false,
            what: what.boxed(),
        });
    }

    /// Does this once, as soon as the register was read.
    pub fn after_read(&self, register: &str, what: impl Future<Output = ()> + Send + 'static) {
        *self.0.interruption.lock() = Some(Interruption {
            register: register.to_owned(),
            is_after_read: true,
            what: what.boxed(),
        });
    }

    /// Whether what [`OneNode::interrupt`] was given has begun.
    pub fn was_interrupted(&self) -> bool {
        self.0.interruption.lock().is_none()
    }

    /// Has this register take no new value until another one is named, or none.
    pub fn hold(&self, register: Option<&str>) {
        *self.0.is_stuck.lock() = register.map(str::to_owned);
    }

    /// Damages a register's record, so that it is lost.
    pub fn lose(&self, register: &str) {
        for (row, stored) in self.0.rows.lock().iter_mut() {
            if row.key.as_str() == register {
                stored.body.clear();
            }
        }
    }

    /// Has the disk take only so many more values, or any number.
    pub fn set_room(&self, values: Option<usize>) {
        *self.0.room.lock() = values;
    }

    /// How many requests of this name the node has received.
    pub fn count(&self, name: &str) -> usize {
        self.0.counts.lock().get(name).copied().unwrap_or(0)
    }

    fn interruption_of(&self, request: &Request) -> Option<Interruption> {
        let (key, is_read) = match request {
            Request::Accept(accept) => (&accept.key, false),
            Request::Read(read) => (&read.key, true),
            _ => return None,
        };
        let mut waiting = self.0.interruption.lock();
        waiting.take_if(|it| it.register == key.key.as_str() && it.is_after_read == is_read)
    }

    fn answer(&self, request: Request, payload: Payload, now_ms: u64) -> Answer {
        let guard = Guard {
            epoch: Epoch(1),
            generation: Generation(0),
            floor: Ballot::ZERO,
            bound: Timestamp::default(),
            horizon: Timestamp::default(),
            now_ms,
            max_skew_ms: 500,
        };
        let mut rows = self.0.rows.lock();
        let plain = |response| Ok((response, Bytes::new()));
        match request {
            Request::Prepare(request) => {
                let row = rows.entry(request.key).or_default();
                plain(Response::Prepare(
                    match acceptor::prepare(&row.slot, &guard, &request.claim) {
                        Err(refusal) => PrepareReply::Refused(refusal),
                        Ok(_) => {
                            row.slot.promised = request.claim.ballot;
                            PrepareReply::Promised {
                                accepted: row.slot.durable,
                                state: row.state(),
                                floor: Ballot::ZERO,
                                is_full: false,
                            }
                        }
                    },
                ))
            }
            Request::Accept(request) => {
                if let Some(room) = self.0.room.lock().as_mut() {
                    let full = || NodeError::new(NodeErrorCode::Full, "full");
                    *room = room.checked_sub(1).ok_or_else(full)?;
                }
                let row = rows.entry(request.key).or_default();
                let taken = acceptor::accept(&row.slot, &guard, &request.claim);
                if matches!(taken, Ok(Accepting::Append)) {
                    let ballot = request.claim.ballot;
                    row.slot = Slot {
                        promised: ballot,
                        accepted: ballot,
                        durable: ballot,
                    };
                    (row.state, row.body) = (request.state, payload);
                }
                plain(Response::Accept(match taken {
                    Ok(_) => AcceptReply::Accepted,
                    Err(refusal) => AcceptReply::Refused(refusal),
                }))
            }
            Request::Read(request) => {
                let row = rows.entry(request.key).or_default();
                let reply = ReadReply::Row {
                    accepted: row.slot.durable,
                    state: row.state(),
                };
                Ok((Response::Read(reply), row.body.clone()))
            }
            Request::StoreKeys(request) => {
                self.0.keyring.lock().extend(request.entries);
                plain(Response::StoreKeys(StoreKeysReply {}))
            }
            Request::FetchKeys(_) => plain(Response::FetchKeys(FetchKeysReply {
                entries: self.0.keyring.lock().clone(),
                is_durable: true,
                shares_device: false,
            })),
            Request::Raise(request) => plain(Response::Raise(RaiseReply {
                refusals: request.shards.iter().map(|_| None).collect(),
            })),
            Request::Usage(request) => plain(Response::Usage(usage(&request))),
            Request::Ping(_) => plain(Response::Ping(PingReply {
                clock_ms: now_ms,
                layout_version: 1,
                horizon_wait_ms: 0,
                serving: Vec::new(),
            })),
            Request::List(request) => plain(Response::List(list(&rows, &request))),
            other => Err(NodeError::new(NodeErrorCode::UnknownRequest, other.name()).into()),
        }
    }
}

type Answer = Result<(Response, Payload), CallError>;

/// Every bucket is said to hold one object of one byte.
fn usage(request: &UsageRequest) -> UsageReply {
    let one = Usage {
        objects: 1,
        bytes: 1,
    };
    let held = request
        .buckets
        .iter()
        .map(|id| (*id, PartitionId(0), one))
        .collect();
    UsageReply {
        disks: vec![DiskUsage {
            disk: DiskId([1; 16]),
            held,
        }],
    }
}

fn list(rows: &BTreeMap<RowKey, Stored>, request: &ListRequest) -> ListReply {
    let is_behind = |key: &str| match &request.after {
        After::Start => true,
        After::Key(after) => key > after.as_str(),
        After::At(at) => key >= at.as_str(),
        After::Prefix(prefix) => key > prefix.as_str() && !key.starts_with(prefix.as_str()),
    };
    let entries = rows.iter().filter_map(|(row, stored)| {
        let key = row.key.as_str();
        let is_asked_for =
            row.bucket == request.bucket && key.starts_with(&request.prefix) && is_behind(key);
        let state = KeyState::decode(&stored.state).ok()?;
        let (key, accepted) = (row.key.clone(), stored.slot.durable);
        let object = state.head.as_deref().map(ObjectSummary::from);
        is_asked_for.then(|| match request.what {
            ListWhat::Versions if row.bucket == BucketId::SYSTEM => ListEntry::Version {
                key,
                accepted,
                versions: Box::new((&state).into()),
                object,
                owner: state.head.as_ref().map(|head| head.owner),
            },
            _ => ListEntry::Row {
                key,
                accepted,
                object,
                uploads: Vec::new(),
            },
        })
    });
    ListReply::Page {
        entries: entries.collect(),
        examined_to: None,
    }
}

impl Transport for OneNode {
    fn send(
        &self,
        _: NodeId,
        _: Lane,
        request: Request,
        payload: Payload,
        _: Duration,
    ) -> BoxFuture<Answer> {
        *self.0.counts.lock().entry(request.name()).or_default() += 1;
        let node = self.clone();
        Box::pin(async move {
            // As over a network: nobody answers within the call.
            tokio::task::yield_now().await;
            let now_ms = Environment::os().now_ms();
            if let Some(interruption) = node.interruption_of(&request) {
                if interruption.is_after_read {
                    let answer = node.answer(request, payload, now_ms);
                    interruption.what.await;
                    return answer;
                }
                interruption.what.await;
            }
            if let Request::Accept(accept) = &request
                && node.0.is_stuck.lock().as_deref() == Some(accept.key.key.as_str())
            {
                return Err(CallError::Unreachable("held".to_owned()));
            }
            node.answer(request, payload, Environment::os().now_ms())
        })
    }
}

impl Stored {
    fn state(&self) -> Option<Bytes> {
        (!self.slot.durable.is_zero()).then(|| self.state.clone())
    }
}
