//! A node's copy of the built-in encryption keys.
//!
//! The keyring only grows, and two copies merge by union. So no race, old copy or recovery can remove or replace a key. Every
//! node keeps all keys, and a server with several folders keeps them in each. Left out: which entry is in use, which the
//! system bucket records.

mod copy;

use crate::layout_store::LayoutStore;
use crate::mirror::{MirrorFolder, is_majority};
use copy::KeyringFile;
pub use copy::{FILE_NAME, add_entries, read_entries};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use ringfort_jobs::report;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::link::Pulse;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{FetchKeysReply, FetchKeysRequest, KeyringEntry, keyring_digest};
use ringfort_wire::transport::{Transport, ask_node};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, timeout_at};

/// Keeps the whole keyring within one message. Gateways stop at half of it, so that a new store can import a full one's keys.
pub const ENTRIES_MAX: usize = 10_000;
const PULL_EVERY: Duration = Duration::from_secs(5);
const PULL_TIMEOUT: Duration = Duration::from_secs(3);
/// The files are read back, and repaired, once in this many pulls.
const PULLS_PER_CHECK: usize = 12;
const SYNC_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a write waits for the other folders once a majority has it.
const STRAGGLERS_FOR: Duration = Duration::from_millis(500);

type Entries = Arc<Mutex<BTreeSet<KeyringEntry>>>;

/// The keys that a node holds.
pub struct Keyring {
    entries: Entries,
    files: Vec<KeyringFile>,
    /// How many entries the last successful sync covered.
    durable: AtomicUsize,
    loaded: OnceCell<()>,
    shares_device: bool,
}

impl Keyring {
    /// The keyring in a node's folder, and in every folder that mirrors its layout. It is read on first use.
    pub fn new(folder: &Path, layouts: &LayoutStore, shares_device: bool) -> Self {
        let own = MirrorFolder {
            folder: folder.to_owned(),
            marker: folder.to_owned(),
        };
        let mirror_folders = layouts.mirror_folders().unwrap_or_else(|| vec![own]);
        Self::in_folders(mirror_folders, layouts.cluster(), shares_device)
    }

    fn in_folders(
        mirror_folders: Vec<MirrorFolder>,
        cluster: ClusterId,
        shares_device: bool,
    ) -> Self {
        let file = |mirror_folder| KeyringFile::new(mirror_folder, cluster);
        Self {
            entries: Entries::default(),
            shares_device: shares_device || mirror_folders.len() > 1,
            files: mirror_folders.into_iter().map(file).collect(),
            durable: AtomicUsize::new(0),
            loaded: OnceCell::new(),
        }
    }

    pub(crate) async fn fetch(&self, request: &FetchKeysRequest) -> FetchKeysReply {
        let mut entries = self.entries().await;
        let is_durable = self.durable.load(Ordering::Relaxed) >= entries.len();
        if request.unless == Some(keyring_digest(&entries)) {
            entries.clear();
        }
        FetchKeysReply {
            entries,
            is_durable,
            shares_device: self.shares_device,
        }
    }

    /// Returns once the entries are on disk.
    pub(crate) async fn store(&self, new: Vec<KeyringEntry>) -> Result<(), NodeError> {
        let held = self.entries().await;
        let added = new.iter().filter(|it| held.binary_search(it).is_err());
        if added.count() > ENTRIES_MAX.saturating_sub(held.len()) {
            let why = format!("the built-in key store holds at most {ENTRIES_MAX} generations");
            return Err(NodeError::malformed(why));
        }
        self.entries.lock().extend(new);
        let synced = self.sync().await;
        synced.map_err(|why| NodeError::new(NodeErrorCode::Io, why))
    }

    /// Copies missing keys from other nodes, until `shutdown` turns true.
    pub async fn replicate(
        self: Arc<Self>,
        own: NodeId,
        layouts: Arc<LayoutStore>,
        transport: Arc<dyn Transport>,
        pulse: Pulse,
        mut shutdown: watch::Receiver<bool>,
    ) {
        let pulling = async {
            let mut shown = layouts.subscribe_served();
            for round in 1_usize.. {
                let layout = shown.borrow_and_update().clone();
                if let Some(layout) = layout {
                    self.pull(peers(&layout, own, round), transport.as_ref())
                        .await;
                    if round.is_multiple_of(PULLS_PER_CHECK) || self.is_behind() {
                        self.sync_or_warn().await;
                    }
                }
                report::pass_finished();
                // A new layout may be about to move data here.
                tokio::select! {
                    _ = shown.changed() => {}
                    () = pulse.wait(PULL_EVERY) => {}
                }
            }
        };
        tokio::select! {
            () = pulling => {}
            _ = shutdown.wait_for(|ends| *ends) => {}
        }
    }

    async fn pull(&self, peers: BTreeSet<NodeId>, transport: &dyn Transport) {
        let unless = Some(keyring_digest(&self.entries().await));
        let mut replies = FuturesUnordered::new();
        for node in peers {
            let request = FetchKeysRequest { unless };
            replies.push(ask_node(transport, node, request, PULL_TIMEOUT));
        }
        while let Some(reply) = replies.next().await {
            // The conductor reports nodes that do not answer.
            if let Ok(reply) = reply
                && !reply.entries.is_empty()
            {
                self.entries.lock().extend(reply.entries);
                if self.is_behind() {
                    self.sync_or_warn().await;
                }
            }
        }
    }

    async fn entries(&self) -> Vec<KeyringEntry> {
        self.loaded.get_or_init(|| self.sync_or_warn()).await;
        self.entries.lock().iter().cloned().collect()
    }

    /// Whether some entries may be only in memory.
    fn is_behind(&self) -> bool {
        self.durable.load(Ordering::Relaxed) < self.entries.lock().len()
    }

    async fn sync_or_warn(&self) {
        let mut synced = self.sync().await;
        // What one folder has just contributed still has to reach the others.
        if synced.is_ok() && self.is_behind() {
            synced = self.sync().await;
        }
        if let Err(why) = synced {
            report::error(&why);
            tracing::warn!(why, "cannot keep the encryption keys on disk; trying again");
        }
    }

    /// Merges memory with each file. Succeeds if a majority of the folders have all that was in memory before.
    async fn sync(&self) -> Result<(), String> {
        let count = self.entries.lock().len();
        let mut merges = FuturesUnordered::new();
        for (at, file) in self.files.iter().enumerate() {
            merges.push(async move { (at, file.merge(Arc::clone(&self.entries)).await) });
        }
        let (mut done, mut has_first) = (0, false);
        let mut outcome = Err("a disk does not answer".to_owned());
        let mut deadline = Instant::now() + SYNC_TIMEOUT;
        while let Ok(Some((at, merged))) = timeout_at(deadline, merges.next()).await {
            if merged.is_err() {
                outcome = outcome.or(merged);
                continue;
            }
            done += 1;
            has_first |= at == 0;
            if outcome.is_err() && is_majority(done, self.files.len(), has_first) {
                outcome = Ok(());
                deadline = Instant::now() + STRAGGLERS_FOR;
            }
        }
        let durable = if outcome.is_ok() { count } else { 0 };
        self.durable.store(durable, Ordering::Relaxed);
        outcome
    }
}

/// The control set, where a majority has every key, and each other node in turn: after a recovery, any may have the last copy.
fn peers(layout: &Layout, own: NodeId, round: usize) -> BTreeSet<NodeId> {
    let (control, before) = layout.control_ids();
    let in_turn = layout.nodes.get(round % layout.nodes.len().max(1));
    let all = control.into_iter().chain(before);
    all.chain(in_turn.map(|node| node.id))
        .filter(|node| *node != own)
        .collect()
}

/// Whether a folder is on the same file system as one of the disks. Blocks.
pub fn shares_device<'a>(folder: &Path, mut disks: impl Iterator<Item = &'a PathBuf>) -> bool {
    let device = |path: &Path| std::fs::metadata(path).ok().map(|found| found.dev());
    let own = device(folder);
    disks.any(|disk| device(disk) == own)
}

#[cfg(test)]
mod tests;
