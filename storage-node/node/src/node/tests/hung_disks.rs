//! Tests a node with two disks, of which one hangs under load. The seed determines the requests, which kinds of calls hang, and
//! when.
//!
//! Threads are real, so a seed fixes the fault and the load but not the order of events. The test ticks the watchdog itself.

use super::*;
use futures_util::FutureExt as _;
use ringfort_engine::Mutation;
use ringfort_engine::disk::simulated::Random;
use ringfort_engine::testing::chunk;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Generation, Shard};
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Claim;
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::*;
use tokio::runtime::Runtime;

const SEEDS: u64 = 12;
const KEYS: u64 = 50;
const REQUESTS: usize = 200;
const BUCKET: BucketId = BucketId([3; 16]);
/// The maximum number of threads that a hung disk may block. Lookups, scans and reads get `READS_AT_ONCE` threads each. Four more
/// write the log, write checkpoints, record the limit on promises (the horizon) and probe the disk.
const HELD_MAX: usize = 3 * READS_AT_ONCE + 4;

fn key(number: u64) -> RowKey {
    RowKey::object(BUCKET, ObjectKey::parse(format!("k{number}")).unwrap())
}

fn ballot(ms: u64) -> Ballot {
    Ballot {
        time: Timestamp::from_ms(ms),
        ..Ballot::ZERO
    }
}

fn row(partition: u32, number: u64) -> Mutation {
    Mutation::Row {
        partition: PartitionId(partition),
        epoch: Epoch(1),
        key: key(number),
        ballot: ballot(1),
        state: KeyState::default().encode(),
        body: Payload::from_static(b"body"),
    }
}

/// Returns a random request for the disk that holds this partition.
fn draw(random: &mut Random, node: &Node, partition: u32) -> Request {
    let (epoch, generation, key) = (Epoch(1), Generation(0), key(random.below(KEYS)));
    let to = Replica {
        disk: node.disks()[partition as usize].0,
        joined: epoch,
    };
    let partition = PartitionId(partition);
    let claim = Claim {
        ballot: ballot(node.environment().now_ms()),
        epoch,
        generation,
        born: None,
    };
    let state = KeyState::default().encode();
    match random.below(6) {
        0 => Request::Read(ReadRequest {
            to,
            partition,
            epoch,
            generation,
            key,
            wants_body: true,
        }),
        1 => Request::Prepare(PrepareRequest {
            to,
            partition,
            key,
            claim,
        }),
        2 => Request::Accept(AcceptRequest {
            to,
            partition,
            key,
            claim,
            state,
        }),
        3 => Request::FetchChunk(FetchChunkRequest {
            to,
            partition,
            epoch,
            id: ChunkId([1; 16]),
            from: 0,
            len: 1,
        }),
        4 => Request::NodeHealth(NodeHealthRequest {}),
        _ => Request::List(ListRequest {
            bucket: BUCKET,
            generation,
            shard_count: 1,
            shards: vec![ShardClaim {
                shard: Shard(0),
                partition,
                to,
                epoch,
            }],
            prefix: String::new(),
            after: After::Start,
            delimiter: None,
            limit: 10,
            examine_limit: 10,
            what: ListWhat::Objects,
        }),
    }
}

/// One run of the test. `rig` must be dropped first, so that the disk stops hanging before the runtime waits for its threads.
struct Run {
    rig: Rig,
    node: Arc<Node>,
    runtime: Runtime,
    seed: u64,
    random: Random,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(2).max_blocking_threads(4 * HELD_MAX);
        let (rig, runtime) = (Rig::new(), builder.enable_all().build().unwrap());
        let node = runtime.block_on(async {
            let node = rig.open().await;
            node.confirm_disks_for_test();
            rig.publish(&node.disks(), 1);
            for (partition, disk) in (0..).zip(node.disks_open()) {
                disk.adopt_layout(&node.layout().unwrap()).await.unwrap();
                let rows = (0..KEYS).map(|number| disk.engine().submit(row(partition, number)));
                futures_util::future::try_join_all(rows).await.unwrap();
                disk.checkpoint().await.unwrap();
            }
            node
        });
        Self {
            rig,
            node,
            runtime,
            seed,
            random: Random::new(seed),
        }
    }

    /// Polls from outside the runtime, which may have no thread left.
    fn until(&self, what: &str, is_so: impl Fn() -> bool) {
        let seed = self.seed;
        for _ in 0..60_000 {
            let held = self.rig.gate.state.lock().held_max;
            assert!(
                held <= HELD_MAX,
                "seed {seed}: the hung disk holds {held} threads"
            );
            if is_so() {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("seed {seed}: {what} never happened");
    }

    fn finish<T: Send + 'static>(
        &self,
        what: &str,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let task = self.runtime.spawn(work);
        self.until(what, || task.is_finished());
        task.now_or_never().unwrap().unwrap()
    }

    fn request(&mut self, partition: u32) -> impl Future<Output = Result<(), NodeError>> + use<> {
        let request = draw(&mut self.random, &self.node, partition);
        let answer = self
            .node
            .handle(Peer::Node(self.node.id()), request, Payload::new());
        answer.map(|answer| answer.map(drop))
    }

    fn assert_serves(&mut self, partition: u32) {
        for _ in 0..20 {
            let answer = self.request(partition);
            assert_eq!(
                self.finish("an answer", answer),
                Ok(()),
                "seed {}",
                self.seed
            );
        }
    }

    fn tick_until_reported(&self, expected: [bool; 2]) {
        self.until("the report", || {
            self.node.engines()[0].tick();
            let statuses = self.node.disk_statuses();
            statuses
                .iter()
                .map(|it| it.writes_closed.is_some())
                .eq(expected)
        });
    }
}

#[test]
fn a_hung_disk_holds_few_threads_is_reported_and_returns() {
    for seed in 1..=SEEDS {
        let mut run = Run::new(seed);
        run.rig
            .gate
            .hang(1 + run.random.below(7), run.random.below(10));
        let engine = run.node.engines().remove(0);
        let probes = run
            .runtime
            .spawn(async move { while engine.probe(true).await.is_ok() {} });
        let mut load = Vec::new();
        for _ in 0..REQUESTS {
            let answer = run.request(0);
            load.push(if run.random.chance(1, 2) {
                run.runtime.spawn(answer.map(drop))
            } else {
                // Poll the request once and drop it, as if its caller had given up.
                run.runtime.spawn(async { drop(answer.now_or_never()) })
            });
        }
        run.until("the hang", || run.rig.gate.state.lock().held > 0);
        probes.abort();
        run.assert_serves(1);
        run.node.disks_open()[0].note_rotten_chunk(ChunkId([2; 16]));
        run.tick_until_reported([true, false]);
        assert_eq!(run.node.disk_statuses()[0].missing_chunks, 0);
        run.assert_serves(1);
        let node = Arc::clone(&run.node);
        run.finish("the last checkpoint", async move { node.shutdown().await });

        run.rig.gate.set_closed(false);
        run.until("the end of the load", || {
            load.iter().all(|it| it.is_finished())
        });
        run.tick_until_reported([false, false]);
        run.assert_serves(0);
    }
}

#[test]
fn a_stalled_disk_refuses_other_processes_long_before_it_counts_as_hung() {
    let mut run = Run::new(0);
    run.rig.gate.hang(WRITES, 0);
    let engine = run.node.engines().remove(0);
    drop(engine.submit(row(0, KEYS)));
    run.until("the hang", || run.rig.gate.state.lock().held > 0);
    drop(engine.submit(row(0, KEYS + 1)));
    (0..6).for_each(|_| engine.tick());
    assert_eq!(engine.unavailable(), None);

    let gateway = || Peer::Gateway(NodeId::from_u128(9));
    for partition in [0, 1].repeat(20) {
        let request = draw(&mut run.random, &run.node, partition);
        let writes = matches!(request, Request::Prepare(_) | Request::Accept(_));
        let answer = run.node.handle(gateway(), request, Payload::new());
        if writes && partition == 0 {
            let _runtime = run.runtime.enter();
            assert!(matches!(answer.now_or_never(), Some(Err(_))));
        } else {
            run.finish("an answer", answer).unwrap();
        }
    }
}

#[test]
fn the_other_disks_are_pinned_while_one_hangs() {
    let run = Run::new(0);
    run.rig.gate.set_closed(true);
    let request = Request::Pin(PinRequest::Take {
        at_ms: 1,
        for_ms: 60_000,
    });
    let answer = run
        .node
        .handle(Peer::Node(run.node.id()), request, Payload::new());
    let answer = run.runtime.spawn(answer);
    run.tick_until_reported([true, false]);
    let (Response::Pin(reply), _) = run.finish("an answer", answer).unwrap().unwrap() else {
        panic!("the response is of another kind");
    };
    assert!(
        reply
            .disks
            .iter()
            .map(|(_, pin)| pin.is_ok())
            .eq([false, true])
    );
}

/// A blocking lookup on a hung disk must time out by itself. An async timeout could not fire while the lookup blocks its task.
#[test]
fn a_task_gives_up_on_a_lookup_that_hangs() {
    let mut run = Run::new(0);
    run.rig.gate.hang(READS, 0);
    let engine = run.node.engines().remove(0);
    let found = run.runtime.spawn(async move { engine.row(&key(0)) });
    run.until("the hang", || run.rig.gate.state.lock().held > 0);
    run.tick_until_reported([true, false]);
    let found = run.finish("giving up", found).unwrap();
    assert!(matches!(found, Err(EngineError::Io { .. })), "{found:?}");
    run.rig.gate.set_closed(false);
    run.tick_until_reported([false, false]);
    run.assert_serves(0);
}

/// Nothing ticks the watchdog, so the lookup never gives up.
#[test]
fn a_job_whose_lookup_hangs_pauses_no_other_disk() {
    let run = Run::new(0);
    let engines = run.node.engines();
    run.runtime.block_on(async {
        let chunks = (0..200).map(|number| engines[0].submit(chunk(number)));
        futures_util::future::try_join_all(chunks).await.unwrap();
        engines[0].checkpoint().await.unwrap();
    });
    run.rig.gate.hang(READS, 0);
    // To delete an erasure-coded chunk, a job must look up its pieces.
    let coded = ChunkId(PieceId::new([7; 16], 0, Piece::Whole).to_bytes());
    let hung = run.node.disks_open()[0];
    hung.deletions().add(coded, Duration::ZERO);

    let node = Arc::clone(&run.node);
    let layouts = run.rig.layouts.subscribe();
    let (_running, stops) = watch::channel(false);
    run.runtime.spawn(async move {
        let transport = LocalTransport::new();
        let options = CoordinatorOptions::default();
        let coordinator = Coordinator::new(transport.clone(), layouts, Environment::os(), options);
        node.run(transport, Arc::new(coordinator), stops).await;
    });
    run.until("the hang", || run.rig.gate.state.lock().held > 0);

    run.rig.publish(&run.node.disks(), 2);
    run.until("the other disk's new epoch", || {
        engines[1].partition(PartitionId(1)).epoch == Epoch(2)
    });
}
