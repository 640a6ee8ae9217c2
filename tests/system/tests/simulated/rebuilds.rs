//! Storage nodes bring every fragment back to its slot, and delete nothing that a chunk depends on.

#![allow(clippy::unwrap_used, reason = "test code")]

mod pace;
mod reports;
mod returns;
mod seeks;

use bytes::Bytes;
use http::Method;
use ringfort_control::recover::RecoveryOptions;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::{Engine, Mutation};
use ringfort_ring::change::LayoutChange;
use ringfort_ring::id::DiskId;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_storage_node::node::Node;
use ringfort_tests::clients::body;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::whole::calm::{on_cluster_with, on_coded_cluster};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::pieces::stored;
use ringfort_tests::whole::rest::{await_rest, await_scrubbed};
use ringfort_tests::whole::settings::Settings;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::message::{Call as _, StoreChunkRequest};
use ringfort_wire::transport::{Peer, Service as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Two coded chunks and a small one.
const OBJECT_BYTES: usize = 9_500;

struct Store {
    cluster: Arc<Cluster>,
    client: Client,
    objects: Vec<(String, Bytes)>,
}

impl Store {
    /// A cluster at rest, with some objects.
    async fn new(cluster: &Arc<Cluster>, objects: usize) -> Self {
        let clients = cluster.clients(1);
        create_bucket(&clients, "coded").await.unwrap();
        let mut store = Self {
            cluster: Arc::clone(cluster),
            client: Client::new(&clients, Duration::from_secs(60)),
            objects: Vec::new(),
        };
        store.put(objects).await;
        store.rest().await;
        store
    }

    async fn put(&mut self, count: usize) {
        for _ in 0..count {
            let path = format!("/coded/{}", self.objects.len());
            let body = body::of(&body::id(&path, OBJECT_BYTES)).unwrap();
            let put = Request {
                body: body.clone(),
                ..Request::new(Method::PUT, &path)
            };
            self.client.demand(0, put).await.unwrap();
            self.objects.push((path, body));
        }
    }

    async fn read_all(&mut self) {
        for (path, body) in &self.objects {
            let answer = self.client.insist(Request::new(Method::GET, path)).await;
            assert_eq!(answer.unwrap().body, body, "{path}");
        }
    }

    /// Waits until every member holds exactly its own pieces.
    async fn rest(&self) {
        await_rest(&self.cluster, false).await.unwrap();
    }

    async fn until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        for _ in 0..300 {
            if holds(self) {
                return;
            }
            sleep(Duration::from_secs(1)).await;
        }
        panic!("never: {what}");
    }

    fn nodes(&self) -> impl Iterator<Item = Arc<Node>> {
        self.cluster
            .machines
            .iter()
            .filter_map(|it| Some(Arc::clone(&it.lock().running.as_ref()?.node)))
    }

    fn engine(&self, machine: usize) -> Engine {
        self.cluster.machines[machine]
            .lock()
            .running
            .as_ref()
            .unwrap()
            .node
            .engines()
            .remove(0)
    }

    fn count(&self, piece: Piece) -> usize {
        stored(&self.cluster)
            .values()
            .flatten()
            .filter(|(_, held)| *held == piece)
            .count()
    }

    fn coded_chunk(&self) -> PieceId {
        stored(&self.cluster)
            .into_keys()
            .find(|it| it.piece() == Piece::Whole)
            .unwrap()
    }

    /// The machine that holds a piece.
    fn holder(&self, id: PieceId) -> usize {
        let mut machines = 0..self.cluster.machines.len();
        machines
            .find(|at| self.engine(*at).has_chunk(ChunkId(id.to_bytes())).unwrap())
            .unwrap()
    }

    /// Deletes a piece behind its node's back, and returns the record that stores it again.
    async fn remove(&self, id: PieceId) -> Mutation {
        let (engine, id) = (self.engine(self.holder(id)), ChunkId(id.to_bytes()));
        let facts = engine.chunk_facts(id).await.unwrap().unwrap();
        let data = engine.chunk(id, 0..facts.len_bytes).await.unwrap().unwrap();
        engine.submit(Mutation::DeleteChunk { id }).await.unwrap();
        Mutation::Chunk {
            id,
            partition: facts.partition,
            epoch: facts.epoch,
            owner: facts.owner,
            digest: facts.digest,
            data,
        }
    }

    async fn rot(&self, id: PieceId) {
        let machine = self.holder(id);
        let start = self
            .engine(machine)
            .chunk(ChunkId(id.to_bytes()), 0..32)
            .await
            .unwrap()
            .unwrap();
        let platter = self.cluster.machines[machine].lock().disk.platter.clone();
        for name in platter.list().unwrap() {
            if let Some(at) = platter
                .bytes(&name)
                .unwrap()
                .windows(32)
                .position(|it| *it == *start)
            {
                platter.flip_bit(&name, at as u64, 0);
            }
        }
    }

    fn wipe(&self, machine: usize) {
        let mut machine = self.cluster.machines[machine].lock();
        machine.crash(true);
        machine.exchange_disk();
        machine.start().unwrap();
    }

    /// Waits until the machine has left its partitions and deleted their data.
    async fn drain(&self, machine: usize) -> DiskId {
        let disk = self.engine(machine).disk_id();
        self.cluster
            .operator
            .change(LayoutChange::SetWeight { disk, bytes: 0 })
            .await
            .unwrap();
        self.until("the disk is empty", |it| {
            it.engine(machine).stats().chunks == 0
        })
        .await;
        disk
    }

    fn rebuilt(&self) -> u64 {
        self.nodes()
            .map(|node| node.join_totals().pools.fragments)
            .sum()
    }
}

#[test]
fn whole_copies_stay_until_every_fragment_is_stored() {
    on_coded_cluster(1, 3, "2+1", async |cluster| {
        let mut store = Store::new(&cluster, 0).await;
        cluster.machines[2].lock().crash(true);
        store.put(4).await;
        // The gateway's hints are lost.
        cluster.gateways.0[0].lock().crash();
        cluster.gateways.0[0].lock().start();
        sleep(Duration::from_secs(20)).await;
        assert_eq!(store.count(Piece::Whole), 2 * 8);
        cluster.machines[2].lock().start().unwrap();
        store.wipe(1);
        await_rest(&cluster, true).await.unwrap();
        assert_eq!(
            (store.count(Piece::Whole), store.count(Piece::Fragment(2))),
            (0, 8)
        );
        cluster.machines[0].lock().crash(true);
        store.read_all().await;
    });
}

#[test]
fn sweeps_find_fragments_in_the_wrong_slots_and_nothing_once_all_is_well() {
    on_coded_cluster(2, 3, "2+1", async |cluster| {
        let store = Store::new(&cluster, 8).await;
        let (before, chunk) = (stored(&cluster), store.coded_chunk());
        let [first, last] = [0, 2].map(|index| store.engine(store.holder(chunk.fragment(index))));
        last.submit(store.remove(chunk.fragment(0)).await)
            .await
            .unwrap();
        first
            .submit(store.remove(chunk.fragment(2)).await)
            .await
            .unwrap();
        store.rest().await;
        assert_eq!(stored(&cluster), before);
        let is_quiet = |node: Arc<Node>| {
            node.sweep_totals().last.compared > 0 && node.sweep_totals().last.differing == 0
        };
        store
            .until("sweeps find nothing", |it| it.nodes().all(is_quiet))
            .await;
    });
}

#[test]
fn only_the_member_in_its_slot_acknowledges_a_fragment() {
    on_coded_cluster(9, 3, "2+1", async |cluster| {
        let store = Store::new(&cluster, 1).await;
        let (layout, fragment) = (cluster.layout().unwrap(), store.coded_chunk().fragment(1));
        let Mutation::Chunk {
            id,
            partition,
            epoch,
            owner,
            digest,
            data,
        } = store.remove(fragment).await
        else {
            unreachable!("a piece is stored as a chunk");
        };
        let chunk = ChunkRef {
            id,
            len: data.len().try_into().unwrap(),
            digest,
        };
        for slot in layout.slots(partition).unwrap().old() {
            let (to, owner) = (slot.replica, owner.clone());
            let request = StoreChunkRequest {
                to,
                partition,
                epoch,
                chunk,
                owner,
            };
            let holder = layout.node_of(to.disk).unwrap().id;
            let node = store.nodes().find(|it| it.id() == holder).unwrap();
            let reply = node.handle(Peer::Node(holder), request.into_request(), data.clone());
            assert_eq!(reply.await.is_ok(), slot.index == 1);
        }
    });
}

#[test]
fn scrubs_rebuild_as_many_rotten_fragments_as_there_is_parity() {
    on_coded_cluster(3, 6, "4+2", async |cluster| {
        let mut store = Store::new(&cluster, 1).await;
        let chunk = store.coded_chunk();
        for index in [1, 4] {
            store.rot(chunk.fragment(index)).await;
        }
        await_scrubbed(&cluster).await.unwrap();
        assert_eq!(store.rebuilt(), 2);
        for index in [0, 2] {
            store.remove(chunk.fragment(index)).await;
        }
        store.read_all().await;
    });
}

#[test]
fn a_drain_and_a_growth_copy_fragments_without_decoding() {
    on_coded_cluster(4, 4, "2+1", async |cluster| {
        let mut store = Store::new(&cluster, 8).await;
        let disk = store.drain(3).await;
        let weigh = LayoutChange::SetWeight {
            disk,
            bytes: 1 << 30,
        };
        cluster.operator.change(weigh).await.unwrap();
        store
            .until("the disk fills again", |it| it.engine(3).stats().chunks > 0)
            .await;
        store.rest().await;
        assert_eq!(store.rebuilt(), 0);
        cluster.machines[0].lock().crash(true);
        store.read_all().await;
    });
}

#[test]
fn a_chunk_with_too_few_fragments_is_reported_and_kept_and_blocks_no_move() {
    on_coded_cluster(5, 5, "2+1", async |cluster| {
        let mut store = Store::new(&cluster, 2).await;
        let chunk = store.coded_chunk();
        let [first, _, last] = [0, 1, 2].map(|index| store.holder(chunk.fragment(index)));
        let (saved, _) = tokio::join!(
            store.remove(chunk.fragment(0)),
            store.remove(chunk.fragment(1))
        );
        tokio::join!(store.drain(first), store.drain(last));
        let is_reported = |it: &Store| {
            it.nodes()
                .any(|node| node.join_totals().pools.unrecoverable > 0)
        };
        store.until("the loss is reported", is_reported).await;
        // A former member returns with the fragment, and hands it over.
        store.engine(first).submit(saved).await.unwrap();
        cluster.machines[first].lock().crash(false);
        cluster.machines[first].lock().start().unwrap();
        store
            .until("the chunk is rebuilt", |it| {
                it.count(Piece::Fragment(1)) == 4
            })
            .await;
        store.read_all().await;
    });
}

#[test]
fn a_full_disk_gets_its_fragments_once_it_has_room() {
    on_coded_cluster(6, 3, "2+1", async |cluster| {
        let mut store = Store::new(&cluster, 1).await;
        let platter = cluster.machines[2].lock().disk.platter.clone();
        platter.set_capacity(Some(platter.used_bytes() + 100_000));
        store
            .until("the disk is full", |it| !it.engine(2).has_room_for_copies())
            .await;
        store.put(2).await;
        sleep(Duration::from_secs(20)).await;
        assert_eq!(store.count(Piece::Whole), 2 * 4);
        platter.set_capacity(Some(1 << 30));
        store.rest().await;
        store.read_all().await;
    });
}

#[test]
fn collection_keeps_the_fragments_of_objects_and_takes_the_rest() {
    on_coded_cluster(7, 3, "2+1", async |cluster| {
        let mut store = Store::new(&cluster, 2).await;
        let (path, _) = store.objects.pop().unwrap();
        cluster.machines[2].lock().crash(true);
        store
            .client
            .insist(Request::new(Method::DELETE, &path))
            .await
            .unwrap();
        for gateway in &cluster.gateways.0 {
            gateway.lock().crash();
            gateway.lock().start();
        }
        cluster.machines[2].lock().start().unwrap();
        store
            .until("the orphans are gone", |it| stored(&it.cluster).len() <= 3)
            .await;
        sleep(Duration::from_secs(20)).await;
        store.read_all().await;
        assert!(
            store
                .nodes()
                .all(|node| node.join_totals().pools.unrecoverable == 0)
        );
    });
}

#[test]
fn a_recovery_rebuilds_from_k_survivors_that_are_no_majority() {
    on_coded_cluster(8, 6, "2+2", async |cluster| {
        let mut store = Store::new(&cluster, 8).await;
        let mut wanted = RecoveryOptions::default();
        for machine in &cluster.machines[..2] {
            machine.lock().crash(true);
            wanted.nodes.extend([machine.lock().id]);
        }
        assert!(
            stored(&cluster)
                .iter()
                .any(|(chunk, left)| chunk.piece() == Piece::Whole && left.len() == 2)
        );
        let recoverer = Arc::clone(
            &cluster.machines[2]
                .lock()
                .running
                .as_ref()
                .unwrap()
                .recoverer,
        );
        recoverer.carry_out(&wanted).await.unwrap();
        let is_rebuilt = |it: &Store| (0..4).all(|index| it.count(Piece::Fragment(index)) == 16);
        store.until("every fragment is rebuilt", is_rebuilt).await;
        store.read_all().await;
    });
}

/// Large, so that a full disk can still record epochs.
const RESERVE_BYTES: u64 = 64 << 20;

impl Store {
    /// Leaves a machine's disk this many free bytes.
    fn leave_free(&self, machine: usize, bytes: u64) {
        let platter = self.cluster.machines[machine].lock().disk.platter.clone();
        platter.set_capacity(Some(platter.used_bytes() + bytes));
    }

    /// How many partitions count on a machine's disk.
    fn partitions_on(&self, machine: u16) -> usize {
        let layout = self.cluster.layout().unwrap();
        let members = layout.rows.iter().flat_map(|row| row.deciders());
        let nodes = members.map(|member| layout.disks[usize::from(member.disk)].node);
        nodes.filter(|node| *node == machine).count()
    }

    fn is_moving(&self) -> bool {
        let layout = self.cluster.layout().unwrap();
        layout.rows.iter().any(|row| row.is_joint())
    }
}

#[test]
fn a_rebuild_gets_past_a_disk_that_is_full_or_fills_up() {
    for (code, fills_later) in [(None, false), (Some("2+1"), true)] {
        let settings = Settings {
            nodes: 5,
            code: code.map(|code| code.parse().unwrap()),
            reserve_bytes: RESERVE_BYTES,
            ..Settings::calm()
        };
        on_cluster_with(10, settings, async move |cluster| {
            let mut store = Store::new(&cluster, 24).await;
            cluster.machines[4].lock().crash(true);
            while fills_later && !store.is_moving() {
                sleep(Duration::from_millis(1)).await;
            }
            store.leave_free(3, RESERVE_BYTES / 4);
            store.engine(3).probe(false).await.unwrap();
            let has_ended = |it: &Store| it.partitions_on(4) == 0 && !it.is_moving();
            store.until("the rebuild ends", has_ended).await;
            cluster.machines[0].lock().crash(true);
            store.read_all().await;
        });
    }
}

#[test]
fn a_rebuild_without_room_waits_and_ends_once_there_is_room() {
    let settings = Settings {
        nodes: 4,
        code: "2+1".parse().ok(),
        reserve_bytes: RESERVE_BYTES,
        ..Settings::calm()
    };
    on_cluster_with(11, settings, async |cluster| {
        let mut store = Store::new(&cluster, 12).await;
        let held = store.partitions_on(3);
        store.leave_free(2, RESERVE_BYTES / 4);
        store.engine(2).probe(false).await.unwrap();
        cluster.machines[3].lock().crash(true);
        let on_full_disk = store.partitions_on(2);
        let waits = |it: &Store| {
            let layout = it.cluster.layout().unwrap();
            let wanted = layout.rows.iter().flat_map(|row| row.wanted());
            let there = wanted.filter(|member| layout.disks[usize::from(member.disk)].node == 2);
            assert_eq!(there.count(), on_full_disk, "a move goes to the full disk");
            it.partitions_on(3) < held && !it.is_moving()
        };
        store.until("what has room is rebuilt", waits).await;
        assert!(store.partitions_on(3) > 0);
        store.leave_free(2, 1 << 30);
        store
            .until("the rest is rebuilt", |it| it.partitions_on(3) == 0)
            .await;
        cluster.machines[0].lock().crash(true);
        store.read_all().await;
    });
}

#[test]
fn an_empty_pool_stays_while_a_member_is_pinned() {
    on_coded_cluster(1, 3, "2+1", async |cluster| {
        let store = Store::new(&cluster, 0).await;
        let has_pool = |store: &Store| store.cluster.layout().unwrap().live_pools().count() > 0;
        store.engine(1).pin(1, u64::MAX, None).await.unwrap();
        let (class, code, zones) = (None, None, Vec::new());
        let retire = LayoutChange::SetCode { class, code, zones };
        cluster.operator.change(retire).await.unwrap();
        sleep(Duration::from_secs(90)).await;
        assert!(has_pool(&store));
        store.engine(1).unpin(2).await.unwrap();
        store.until("the pool is dropped", |it| !has_pool(it)).await;
    });
}
