//! Who joins a cluster while things go wrong: two at a time with one token, each at nodes of its own choice. Exactly one of
//! them is to be admitted.
//!
//! Keys and tokens follow from the seed, for they decide which register says who has used a token. They join as gateways: that
//! leaves the layout to the faults.

use super::cluster::Cluster;
use super::network::{Life, Line, STRANGER};
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use crate::random::{Random, mix};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, KeyUsagePurpose};
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_types::id::Payload;
use ringfort_wire::authority::{Authority, TOKEN_HALF};
use ringfort_wire::message::{JoinReply, JoinRequest, Role};
use ringfort_wire::transport::{Lane, call};
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// What comes before the 32 bytes of an Ed25519 key (RFC 8410, 7).
const KEY_HEAD: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];
/// A joiner gives up after so many tries without an answer.
const TRIES: usize = 60;
/// As long as a process waits for an answer to its join.
const WITHIN: Duration = Duration::from_secs(10);

/// What came of all joins.
#[derive(Debug, Default)]
pub struct Joins {
    /// Tokens whose two users have both heard what became of them.
    pub decided: u64,
    /// Tokens that admitted both, or nobody.
    pub broken: Vec<String>,
}

fn key(seed: u64) -> KeyPair {
    let mut random = Random::new(mix(seed));
    let drawn = [(); 4].map(|()| random.bits().to_be_bytes()).concat();
    let der = [&KEY_HEAD[..], &drawn].concat();
    KeyPair::try_from(der).expect("any 32 bytes are a key")
}

/// The certificate authority of a run.
#[must_use]
pub fn authority(cluster: ClusterId, seed: u64) -> Authority {
    let key = key(seed);
    let name = format!("{cluster}.ringfort");
    let mut params = CertificateParams::new(vec![name]).expect("the name is one");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let certificate = params.self_signed(&key).expect("the key signs");
    let made = Authority::from_parts(&key.serialize_pem(), certificate.der());
    made.expect("key and certificate belong together")
}

/// Pairs of processes that try to join with one token.
#[derive(Default)]
pub(super) struct JoinRaces(Cell<Joins>);

impl Part for JoinRaces {
    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            let seed = mix(run.cluster.world.seed ^ 6);
            self.0.set(join_in_pairs(run.cluster, seed, stop).await);
            Ok(())
        })
    }

    fn after_faults<'a>(&'a self, _: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let joins = self.0.take();
            report.asked.insert("join".to_owned(), joins.decided);
            if joins.decided > 0 || !joins.broken.is_empty() {
                report.check_none(Promise::JoinsOnce, joins.broken);
            }
            Ok(())
        })
    }
}

/// Lets pairs of joiners come until `stops` turns true.
pub async fn join_in_pairs(
    cluster: &Cluster,
    seed: u64,
    mut stops: watch::Receiver<bool>,
) -> Joins {
    let mut random = Random::new(seed);
    let mut joins = Joins::default();
    let stranger = NodeId::from_u128(u128::from(STRANGER));
    let line = cluster.world.network.line(stranger, Life::default());
    for number in 1_u64.. {
        let pause = Duration::from_millis(random.between(100, 3_000));
        if tokio::time::timeout(pause, stops.wait_for(|is_over| *is_over))
            .await
            .is_ok()
        {
            break;
        }
        let mut half = [0; TOKEN_HALF];
        half[..8].copy_from_slice(&random.bits().to_be_bytes());
        let secret = cluster.world.authority.token_secret(half, Role::Gateway);
        let joiner = |id: u64| Joiner {
            line: &line,
            nodes: cluster.machines.iter().map(|it| it.lock().id).collect(),
            random: Random::new(mix(seed ^ mix(id))),
            request: request(secret, id, seed),
        };
        let (first, second) = (joiner(2 * number), joiner(2 * number + 1));
        let both = async { tokio::join!(first.join(), second.join()) };
        let heard = tokio::select! {
            biased;
            heard = both => heard,
            _ = stops.wait_for(|is_over| *is_over) => break,
        };
        match heard {
            (Some(first), Some(second)) if first == second => {
                let whom = if first { "both" } else { "neither" };
                joins.broken.push(format!("token {number}: {whom} joined"));
            }
            (Some(_), Some(_)) => joins.decided += 1,
            _ => {}
        }
    }
    joins
}

pub(super) fn request(secret: [u8; 2 * TOKEN_HALF], id: u64, seed: u64) -> JoinRequest {
    let signed = CertificateParams::default().serialize_request(&key(seed ^ mix(id)));
    JoinRequest {
        secret,
        role: Role::Gateway,
        id: NodeId::from_u128(u128::from(id) << 64),
        name: format!("joiner-{id}"),
        address: String::new(),
        zone: String::new(),
        disks: Vec::new(),
        csr: signed.expect("the key signs").der().to_vec(),
    }
}

struct Joiner<'a> {
    line: &'a Line,
    nodes: Vec<NodeId>,
    random: Random,
    request: JoinRequest,
}

impl Joiner<'_> {
    /// Asks until there is an answer: whether it was admitted. `None`: nobody has said.
    async fn join(mut self) -> Option<bool> {
        for _ in 0..TRIES {
            let node = self.random.pick(&self.nodes);
            let (request, payload) = (self.request.clone(), Payload::new());
            let asked = call(self.line, node, Lane::Metadata, request, payload, WITHIN);
            match asked.await {
                Ok((JoinReply::Joined { .. }, _)) => return Some(true),
                Ok((JoinReply::Refused(_), _)) => return Some(false),
                Err(_) => sleep(Duration::from_millis(self.random.between(50, 500))).await,
            }
        }
        None
    }
}
