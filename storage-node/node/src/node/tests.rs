//! Tests that a slow or hung disk does not delay the node's other disks.

mod hung_disks;

use super::*;
use crate::repair::{GarbagePace, JoinPace, ScrubPace, SweepPace};
use crate::replica::tests::layout;
use ringfort_coordinator::CoordinatorOptions;
use ringfort_engine::disk::DiskFile;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::layout::{DiskEntry, Member, Members, Row};
use ringfort_ring::level::Level;
use ringfort_types::id::Payload;
use ringfort_wire::local::LocalTransport;
use ringfort_wire::locks::Condvar;
use ringfort_wire::message::{Request, Response, SurveyRecoveryRequest};
use ringfort_wire::transport::{Peer, Service as _};
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::time::Duration;

/// Blocks the threads that make disk calls, for as long as it is closed.
#[derive(Debug, Default)]
struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct GateState {
    /// A bit mask of the kinds of disk calls that hang.
    hangs: u64,
    /// How many calls of the kinds in `hangs` are let through before the first one hangs.
    spared: u64,
    /// How many threads are blocked now. `held_max` is the highest number so far.
    held: usize,
    held_max: usize,
}

const READS: u64 = 1;
const WRITES: u64 = 2;
const FOLDER: u64 = 4;

impl Gate {
    fn set_closed(&self, is_closed: bool) {
        self.hang(
            if is_closed {
                READS | WRITES | FOLDER
            } else {
                0
            },
            0,
        );
    }

    fn hang(&self, kinds: u64, spared: u64) {
        let mut state = self.state.lock();
        (state.hangs, state.spared) = (kinds, spared);
        self.changed.notify_all();
    }

    fn pass(&self, kind: u64) {
        let mut state = self.state.lock();
        if state.hangs & kind == 0 {
            return;
        }
        if state.spared > 0 {
            state.spared -= 1;
            return;
        }
        state.held += 1;
        state.held_max = state.held_max.max(state.held);
        self.changed
            .wait_while(&mut state, |it| it.hangs & kind != 0);
        state.held -= 1;
    }
}

/// A disk whose calls hang while the gate is closed.
#[derive(Debug)]
struct Hanging(Arc<dyn Disk>, Arc<Gate>);

impl Hanging {
    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(HangingFile(file, Arc::clone(&self.1)))
    }
}

impl Disk for Hanging {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.1.pass(FOLDER);
        Ok(self.file(self.0.create(name, len_bytes)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.1.pass(FOLDER);
        Ok(self.file(self.0.open(name)?))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.1.pass(FOLDER);
        self.0.list()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.1.pass(FOLDER);
        self.0.remove(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.1.pass(FOLDER);
        self.0.rename(from, to)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.1.pass(FOLDER);
        self.0.sync_directory()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.1.pass(FOLDER);
        self.0.free_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.0.total_bytes()
    }
}

#[derive(Debug)]
struct HangingFile(Arc<dyn DiskFile>, Arc<Gate>);

impl DiskFile for HangingFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.1.pass(READS);
        self.0.read_exact_at(offset, into)
    }

    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.1.pass(WRITES);
        self.0.write_all_at(offset, parts)
    }

    fn sync(&self) -> io::Result<()> {
        self.1.pass(WRITES);
        self.0.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.1.pass(WRITES);
        self.0.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.1.pass(WRITES);
        self.0.set_len(len_bytes)
    }
}

const READS_AT_ONCE: usize = 2;

/// A node with two simulated disks, of which the first can be made to hang.
struct Rig {
    folder: tempfile::TempDir,
    gate: Arc<Gate>,
    platters: [SimulatedDisk; 2],
    layouts: watch::Sender<Option<Arc<Layout>>>,
}

impl Rig {
    fn new() -> Self {
        ringfort_ring::invariant::enable();
        let folder = tempfile::tempdir().unwrap();
        for name in ["0", "1"] {
            ringfort_control::file::create_folder(&folder.path().join(name)).unwrap();
        }
        Self {
            folder,
            gate: Arc::default(),
            platters: [1, 2].map(SimulatedDisk::new),
            layouts: watch::Sender::new(None),
        }
    }

    async fn open(&self) -> Arc<Node> {
        let config = NodeConfig {
            id: NodeId::from_u128(1),
            name: "n1".to_owned(),
            cluster: ClusterId::from_u128(7),
            disks: ["0", "1"]
                .map(|name| self.folder.path().join(name))
                .to_vec(),
            awaited: Vec::new(),
            index_dir: None,
            max_clock_skew_ms: 500,
            engine: EngineOptions {
                segment_bytes: 1 << 20,
                reserve_bytes: 0,
                awaited_for: Duration::ZERO,
                index_cache_bytes: 0,
                reads_at_once: READS_AT_ONCE,
                ..EngineOptions::default()
            },
            sweep: SweepPace::default(),
            join: JoinPace::default(),
            scrub: ScrubPace::default(),
            garbage: GarbagePace::default(),
        };
        let (platters, gate) = (self.platters.clone(), Arc::clone(&self.gate));
        let open: OpenDisk = Arc::new(move |folder| {
            Ok(match folder.ends_with("0") {
                true => Arc::new(Hanging(Arc::new(platters[0].clone()), Arc::clone(&gate))),
                false => Arc::new(platters[1].clone()) as Arc<dyn Disk>,
            })
        });
        let layouts = self.layouts.subscribe();
        let opened = ringfort_wire::blocking::spawn_blocking(|| {
            Node::open_on(open, config, Environment::os(), layouts)
        });
        opened.await.unwrap().unwrap()
    }

    /// Publishes a layout in which each disk holds one partition, in the given epoch.
    fn publish(&self, disks: &[(DiskId, u64)], epoch: u64) {
        let mut next = layout(disks[0].0);
        next.version = epoch;
        next.disks = disks
            .iter()
            .map(|(id, _)| DiskEntry::new(*id, 0, 1))
            .collect();
        let row = |disk| Row {
            epoch: Epoch(epoch),
            members: Members::Stable(vec![Member {
                disk,
                joined: Epoch(1),
            }]),
        };
        next.rows = vec![row(0), row(1)];
        self.layouts.send_replace(Some(Arc::new(next)));
    }
}

/// Releases the threads that still hang, so that a failing test can end.
impl Drop for Rig {
    fn drop(&mut self) {
        self.gate.set_closed(false);
    }
}

/// Polls until the condition is true.
async fn until(is_so: impl Fn() -> bool) {
    while !is_so() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Runs a test with a timeout, so that it fails instead of hanging if one disk waits for the other.
async fn comes_to_an_end(test: impl Future<Output = ()>) {
    let ended = tokio::time::timeout(Duration::from_secs(120), test).await;
    ended.expect("a disk waits for the one that hangs");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_while_a_disk_is_being_opened() {
    let rig = Rig::new();
    let node = rig.open().await;
    let both = node.disks();
    assert_eq!(
        both.len(),
        2,
        "a node that is new waits for all of its disks"
    );
    rig.publish(&both, 1);
    drop(node);
    rig.platters.iter().for_each(SimulatedDisk::kill);
    let says_new = ["0", "1"].map(|name| rig.folder.path().join(name).join("new-disk"));
    says_new
        .iter()
        .for_each(|file| std::fs::write(file, "").unwrap());

    rig.gate.set_closed(true);
    comes_to_an_end(async {
        let node = rig.open().await;
        until(|| node.disks().len() == 1).await;
        assert_eq!(node.disks()[0].0, both[1].0);
        assert_eq!(node.failed_folders(), 1);
        let statuses = node.disk_statuses();
        let why = statuses[1].writes_closed.as_deref().unwrap_or_default();
        assert!(why.contains("is still being opened"), "{why}");
        // A folder keeps its new-disk marker until its disk is both open and in the layout, however long that takes.
        assert!(says_new.iter().all(|file| file.exists()));
        let layout = node.layout().unwrap();
        node.inner.disks.forget_new(&layout);
        assert_eq!(says_new.each_ref().map(|file| file.exists()), [true, false]);
        rig.gate.set_closed(false);
        node.inner.disks.when_settled().await;
        assert_eq!(node.disks().len(), 2);
        let mut before = Layout::clone(&layout);
        before.disks.retain(|disk| disk.id != both[0].0);
        node.inner.disks.forget_new(&before);
        assert!(says_new[0].exists());
        node.inner.disks.forget_new(&layout);
        assert!(!says_new[0].exists());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_hangs_keeps_no_other_from_its_jobs() {
    let rig = Rig::new();
    let node = rig.open().await;
    node.confirm_disks_for_test();
    let disks = node.disks();
    let transport = LocalTransport::new();
    transport.insert(node.id(), Arc::clone(&node) as _);
    let (environment, options) = (Environment::os(), CoordinatorOptions::default());
    let shown = rig.layouts.subscribe();
    let coordinator = Coordinator::new(transport.clone(), shown, environment, options);
    let (_running, stops) = watch::channel(false);
    let running = node.run(transport.clone(), Arc::new(coordinator), stops);
    let epoch_of = |at: u32| {
        let engines = node.engines();
        engines[at as usize].partition(PartitionId(at)).epoch
    };
    let test = async {
        rig.publish(&disks, 1);
        until(|| epoch_of(0) == Epoch(1) && epoch_of(1) == Epoch(1)).await;
        rig.gate.set_closed(true);
        // While the first disk hangs in applying a layout, the second disk applies that layout and the next.
        rig.publish(&disks, 2);
        until(|| epoch_of(1) == Epoch(2)).await;
        rig.publish(&disks, 3);
        until(|| epoch_of(1) == Epoch(3)).await;
        assert_eq!(epoch_of(0), Epoch(1));
        rig.gate.set_closed(false);
        until(|| epoch_of(0) == Epoch(3)).await;
    };
    tokio::select! {
        () = running => panic!("the node stopped"),
        () = comes_to_an_end(test) => {}
    }
}

/// Disks that are still waiting for the cluster to confirm their start must be reported as usable. After a loss of the cluster's
/// control state, that confirmation may never come. If such disks counted as lost, a forced recovery could give up a healthy disk
/// that holds the last replica.
#[tokio::test(flavor = "multi_thread")]
async fn disks_that_wait_for_the_control_set_are_not_lost() {
    let rig = Rig::new();
    let node = rig.open().await;
    comes_to_an_end(async {
        until(|| node.disks().len() == 2).await;
        let known = (ringfort_ring::id::Era(0), 0);
        let survey = Request::SurveyRecovery(SurveyRecoveryRequest { known });
        let answer = node.handle(Peer::Node(node.id()), survey, Payload::new());
        let (Response::SurveyRecovery(reply), _) = answer.await.unwrap() else {
            panic!("another answer");
        };
        let disks = node.disks();
        let disks: Vec<DiskId> = disks.iter().map(|disk| disk.0).collect();
        assert_eq!(reply.serving, disks);
    })
    .await;
}

/// The old release must be able to open the disks until the raise is chosen. A recovery must not give them up meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn the_disks_of_an_older_store_stay_untouched_until_it_is_raised() {
    let rig = Rig::new();
    let both = rig.open().await.disks();
    rig.platters.iter().for_each(SimulatedDisk::kill);
    rig.publish(&both, 1);
    rig.layouts
        .send_modify(|it| Arc::make_mut(it.as_mut().unwrap()).level = Level(5));
    let files = || {
        rig.platters.each_ref().map(|disk| {
            let names = disk.list().unwrap().into_iter();
            BTreeMap::from_iter(names.map(|name| (name.clone(), disk.bytes(&name))))
        })
    };
    let before = files();

    let node = rig.open().await;
    let (_running, stops) = watch::channel(false);
    tokio::spawn(Arc::clone(&node).monitor_disks(stops));
    comes_to_an_end(async {
        until(|| node.disks_deferred().count() + node.disks().len() == 2).await;
        assert_eq!(node.disks(), []);
        assert!(files() == before);
        let known = (ringfort_ring::id::Era(0), 0);
        let survey = Request::SurveyRecovery(SurveyRecoveryRequest { known });
        let answer = node.handle(Peer::Node(node.id()), survey, Payload::new());
        let (Response::SurveyRecovery(reply), _) = answer.await.unwrap() else {
            panic!("another answer");
        };
        assert_eq!(reply.serving, [both[0].0, both[1].0]);

        rig.publish(&both, 2);
        node.inner.disks.when_settled().await;
        assert_eq!(node.disks(), both);
    })
    .await;
}
