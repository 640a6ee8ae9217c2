//! What gateways promise for erasure-coded chunks, against nodes that lose, damage or withhold chosen fragments.

#![allow(clippy::unwrap_used, reason = "test code")]

use super::verify::verify;
use bytes::Bytes;
use http::Method;
use parking_lot::Mutex;
use ringfort_admin_api::verify::VerifyRequest;
use ringfort_gateway::Gateway;
use ringfort_ring::code::Code;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_tests::clients::body;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::whole::calm::{BoxedTest, box_test, on_coded_cluster};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::pieces::stored;
use ringfort_types::id::ChunkId;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{Request as Message, Response, VerifyChunkReply};
use ringfort_wire::transport::{BoxFuture, Peer, Service};
use std::collections::BTreeSet;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Two coded chunks and a small one.
const OBJECT_BYTES: usize = 9_500;
const PATH: &str = "/coded/k";
const HEDGE_DELAY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Missing,
    /// In a way that the disk's checksums do not show.
    Rotten,
    Silent,
    Full,
}

/// Sees every request for a piece.
type FaultRule = Box<dyn FnMut(Piece) -> Option<Fault> + Send>;

struct FaultyNode {
    service: Arc<dyn Service>,
    rule: Arc<Mutex<FaultRule>>,
}

impl Service for FaultyNode {
    fn handle(
        &self,
        peer: Peer,
        mut request: Message,
        payload: Bytes,
    ) -> BoxFuture<Result<(Response, Bytes), NodeError>> {
        let id = match &mut request {
            Message::StoreSealedChunk(it) => &mut it.0.chunk.id,
            Message::FetchSealedChunk(it) => &mut it.range.id,
            Message::FetchChunk(it) => &mut it.id,
            Message::VerifyChunk(it) => &mut it.id,
            _ => return self.service.handle(peer, request, payload),
        };
        let fault = PieceId::parse(id.0).and_then(|id| (self.rule.lock())(id.piece()));
        match fault {
            None | Some(Fault::Rotten) => {}
            Some(Fault::Missing) => *id = ChunkId([0; 16]),
            Some(Fault::Silent) => return Box::pin(pending()),
            Some(Fault::Full) => {
                return Box::pin(ready(Err(NodeError::new(NodeErrorCode::Full, "full"))));
            }
        }
        let answer = self.service.handle(peer, request, payload);
        Box::pin(async move {
            Ok(match (fault, answer.await?) {
                (Some(Fault::Rotten), (Response::VerifyChunk(_), data)) => (
                    Response::VerifyChunk(VerifyChunkReply { is_damaged: true }),
                    data,
                ),
                (Some(Fault::Rotten), (response, data)) => {
                    (response, data.iter().map(|it| !it).collect())
                }
                (_, answer) => answer,
            })
        })
    }
}

struct Store {
    cluster: Arc<Cluster>,
    client: Client,
    code: Code,
    rule: Arc<Mutex<FaultRule>>,
}

/// A cluster with one node for each fragment.
fn on_store(text: &str, test: impl AsyncFnOnce(Store) + Send + 'static) {
    run_test(text, box_test(test));
}

fn run_test(text: &str, test: BoxedTest<Store>) {
    let code: Code = text.parse().unwrap();
    on_coded_cluster(1, code.indexes().end, text, move |cluster| async move {
        let rule: Arc<Mutex<FaultRule>> = Arc::new(Mutex::new(Box::new(|_| None)));
        for machine in &cluster.machines {
            let machine = machine.lock();
            let running = machine.running.as_ref().unwrap();
            let node = FaultyNode {
                service: Arc::clone(&running.service),
                rule: Arc::clone(&rule),
            };
            cluster
                .world
                .network
                .listen(machine.id, Arc::new(node), running.process.life.clone());
        }
        let clients = cluster.clients(1);
        create_bucket(&clients, "coded").await.unwrap();
        sleep(Duration::from_secs(3)).await;
        let client = Client::new(&clients, Duration::from_secs(60));
        test(Store {
            cluster,
            client,
            code,
            rule,
        })
        .await;
    });
}

fn content() -> Bytes {
    body::of(&body::id(PATH, OBJECT_BYTES)).unwrap()
}

impl Store {
    /// `fragments` has a bit for each index.
    fn strike(&self, fragments: u32, fault: Fault) {
        *self.rule.lock() = Box::new(move |piece| {
            matches!(piece, Piece::Fragment(index) if fragments >> index & 1 == 1).then_some(fault)
        });
    }

    /// Every set of this many fragments.
    fn losses(&self, count: usize) -> impl Iterator<Item = u32> + use<> {
        (0_u32..1 << self.code.width()).filter(move |it| it.count_ones() as usize == count)
    }

    async fn put(&mut self) -> Result<(), String> {
        let put = Request {
            body: content(),
            ..Request::new(Method::PUT, PATH)
        };
        self.client.demand(0, put).await.map(drop)
    }

    async fn put_all_fragments(&mut self) {
        self.put().await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }

    /// Panics at wrong bytes.
    async fn get(&mut self) -> Result<(), String> {
        let answer = self
            .client
            .demand(0, Request::new(Method::GET, PATH))
            .await?;
        assert!(answer.body == content());
        Ok(())
    }

    fn gateway(&self) -> Arc<Gateway> {
        Arc::clone(
            &self.cluster.gateways.0[0]
                .lock()
                .running
                .as_ref()
                .unwrap()
                .1,
        )
    }

    async fn unreadable(&self, is_quick: bool) -> Vec<String> {
        let request = VerifyRequest {
            is_quick,
            ..VerifyRequest::default()
        };
        let report = verify(&self.gateway(), request).await.unwrap();
        report.unreadable.into_iter().map(|it| it.key).collect()
    }

    fn count(&self, piece: Piece) -> usize {
        stored(&self.cluster)
            .values()
            .flatten()
            .filter(|it| it.1 == piece)
            .count()
    }
}

#[test]
fn every_loss_of_m_fragments_reads_back_and_one_more_is_an_error_that_verify_names() {
    for code in ["2+1", "4+2", "8+3"] {
        on_store(code, async move |mut store| {
            store.put_all_fragments().await;
            for (count, names) in [(store.code.m(), &[][..]), (store.code.m() + 1, &["k"])] {
                for (number, lost) in store.losses(count).enumerate() {
                    store.strike(lost, Fault::Missing);
                    assert_eq!(
                        store.get().await.is_ok(),
                        names.is_empty(),
                        "{code} without {lost:b}"
                    );
                    if number < 20 {
                        assert_eq!(store.unreadable(false).await, names);
                        assert_eq!(store.unreadable(true).await, names);
                    }
                }
            }
        });
    }
}

#[test]
fn rotten_fragments_count_as_lost() {
    on_store("3+3", async |mut store| {
        store.put_all_fragments().await;
        for count in [3, 4] {
            for rotten in store.losses(count) {
                store.strike(rotten, Fault::Rotten);
                assert_eq!(store.get().await.is_ok(), count == 3, "{rotten:b}");
                assert_eq!(store.unreadable(false).await.is_empty(), count == 3);
            }
        }
    });
}

#[test]
fn a_healthy_object_has_no_spare_copies_and_is_read_without_parity() {
    on_store("4+2", async |mut store| {
        store.put_all_fragments().await;
        assert_eq!(
            [Piece::Fragment(5), Piece::Whole, Piece::Small].map(|it| store.count(it)),
            [2, 0, 3]
        );
        let (sender, asked) = std::sync::mpsc::channel();
        *store.rule.lock() = Box::new(move |piece| sender.send(piece).ok().and(None));
        store.get().await.unwrap();
        let mut asked: Vec<_> = asked.try_iter().collect();
        asked.sort_unstable();
        assert_eq!(asked.pop(), Some(Piece::Small));
        assert_eq!(asked, [0, 0, 1, 1, 2, 2, 3, 3].map(Piece::Fragment));
    });
}

#[test]
fn a_write_waits_for_whole_copies_exactly_if_its_fragments_would_not_survive_a_loss() {
    for (code, silent, copies) in [("2+1", 0b1, 4), ("4+2", 0b1, 0), ("4+2", 0b101, 4)] {
        on_store(code, async move |mut store| {
            store.strike(silent, Fault::Silent);
            let began = Instant::now();
            store.put().await.unwrap();
            assert_eq!(store.count(Piece::Whole), copies, "{code}");
            store.get().await.unwrap();
            assert!(
                began.elapsed() < 6 * HEDGE_DELAY,
                "{code} waited for a timeout"
            );
        });
    }
}

#[test]
fn fragments_that_would_not_survive_a_loss_are_not_acknowledged() {
    on_store("2+1", async |mut store| {
        *store.rule.lock() = Box::new(|piece| {
            matches!(piece, Piece::Whole | Piece::Fragment(2)).then_some(Fault::Full)
        });
        let refusal = store.put().await.unwrap_err();
        assert!(refusal.contains("full"), "{refusal}");
    });
}

#[test]
fn a_node_that_is_known_to_be_down_delays_nothing_and_gets_hints() {
    on_store("2+1", async |mut store| {
        let (gateway, node) = (
            store.cluster.gateways.0[0].lock().id(),
            store.cluster.machines[2].lock().id,
        );
        store.cluster.world.network.cut(gateway, node);
        sleep(Duration::from_secs(3)).await;
        let began = Instant::now();
        store.put().await.unwrap();
        store.get().await.unwrap();
        assert!(began.elapsed() < HEDGE_DELAY, "{:?}", began.elapsed());
        assert!(store.gateway().coordinator().hints_waiting().1 >= 2);
    });
}

/// Repair stores the fragments after the reader has asked for them, and trims the whole copies before it asks for those.
#[test]
fn a_read_that_races_a_trim_looks_again() {
    on_store("2+1", async |mut store| {
        store.put_all_fragments().await;
        let mut is_trimmed = false;
        *store.rule.lock() = Box::new(move |piece| {
            is_trimmed |= piece == Piece::Whole;
            (!is_trimmed && piece != Piece::Small).then_some(Fault::Missing)
        });
        store.get().await.unwrap();
    });
}

#[test]
fn verify_names_wrong_parity_that_no_read_notices() {
    on_store("4+2", async |mut store| {
        store.put_all_fragments().await;
        for (wrong, names) in [(0, &[][..]), (1 << 4, &["k"]), (1 << 5, &["k"])] {
            store.strike(wrong, Fault::Rotten);
            store.get().await.unwrap();
            for is_quick in [false, true] {
                let request = VerifyRequest {
                    is_quick,
                    ..VerifyRequest::default()
                };
                let report = verify(&store.gateway(), request).await.unwrap();
                let named: Vec<_> = report.wrong_parity.iter().map(|it| &*it.key).collect();
                assert_eq!((report.parity_samples, &named[..]), (1, names));
                assert_eq!(report.is_clean(), names.is_empty());
            }
        }
    });
}

#[test]
fn whole_copies_spread_over_all_members() {
    on_store("4+2", async |mut store| {
        store.strike(0b11_0000, Fault::Full);
        for number in 0..20 {
            let path = format!("{PATH}{number}");
            let put = Request {
                body: content(),
                ..Request::new(Method::PUT, &path)
            };
            store.client.demand(0, put).await.unwrap();
        }
        // The slots that hold a whole copy beside their fragment.
        let mut slots = BTreeSet::new();
        for pieces in stored(&store.cluster).into_values() {
            let beside = pieces.iter().filter(|it| it.1 != Piece::Whole);
            let beside = beside.filter(|it| pieces.contains(&(it.0, Piece::Whole)));
            slots.extend(beside.map(|it| it.1));
        }
        assert_eq!(slots, (0..4).map(Piece::Fragment).collect());
    });
}
