//! A client that writes one chain across gateways, and tries to remove versions for good.

use super::PATIENCE;
use super::chain::Link;
use crate::clients::body;
use crate::clients::client::{Client, Conditional, Request};
use crate::random::{Random, mix};
use crate::recorded::line::Outcome;
use crate::whole::feature::Feature;
use crate::whole::objects::{MAIN, THINNED};
use crate::whole::part::Run;
use bytes::Bytes;
use http::Method;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// Sets the draws apart from the others of a seed.
const CHAINS: u64 = 0x63_6861_696e;
/// Under these, the writer removes the newest version, so it must know all others. Under [`THINNED`], it removes older ones.
pub(super) const UNDONE: &str = "undone/";

/// One of the writer's keys. After a request without a definite answer, a new key takes its place.
struct Slot {
    folder: &'static str,
    name: String,
    /// Oldest first: each id, and whether it is an object.
    versions: Vec<(String, bool)>,
}

pub(super) struct Writer {
    number: usize,
    client: Client,
    random: Random,
    chain: Vec<Link>,
}

/// Whether a key belongs to the writer with this number.
pub(super) fn is_of(key: &str, number: usize) -> bool {
    [UNDONE, THINNED].iter().any(|it| key.starts_with(it)) && key.ends_with(&format!("-{number}"))
}

impl Writer {
    pub(super) fn new(run: Run<'_>, number: usize) -> Self {
        Self {
            number,
            client: Client::new(run.clients, PATIENCE).expecting(&[
                "AccessDenied",
                "InvalidBucketState",
                "QuotaExceeded",
            ]),
            random: Random::new(mix(mix(run.cluster.world.seed ^ CHAINS) ^ number as u64)),
            chain: Vec::new(),
        }
    }

    /// Works until it is stopped, and returns its chain.
    pub(super) async fn run(mut self, run: Run<'_>, stop: &watch::Receiver<bool>) -> Vec<Link> {
        let mut slots = [UNDONE, THINNED, THINNED].map(|folder| self.new_slot(folder));
        while !*stop.borrow() {
            let slot = &mut slots[self.random.index(3)];
            // Keys and folders also appear after a snapshot was taken.
            if !self.change(run, slot).await || self.random.chance(40) {
                *slot = self.new_slot(slot.folder);
            }
            let pause_ms = self.random.pick(&[1, 30, 300]);
            let pause = Duration::from_millis(self.random.between(0, pause_ms));
            sleep(run.clients.paced(pause)).await;
        }
        self.chain
    }

    fn new_slot(&mut self, folder: &'static str) -> Slot {
        let (inner, unique) = (self.random.below(4), self.random.bits());
        Slot {
            folder,
            name: format!("{folder}{inner}/{unique:x}-{}", self.number),
            versions: Vec::new(),
        }
    }

    /// Returns whether the key's state is still known.
    async fn change(&mut self, run: Run<'_>, slot: &mut Slot) -> bool {
        let path = format!("/{MAIN}/{}", slot.name);
        let (action, count) = (self.random.weighted(&[5, 2, 3]), slot.versions.len());
        let removed = match (action, slot.folder) {
            (2, UNDONE) => count.checked_sub(1),
            (2, _) if count > 1 => Some(self.random.index(count - 1)),
            _ => None,
        };
        let is_put = action != 1 && removed.is_none();
        let id = removed.map(|at| slot.versions[at].0.clone());
        let query = id.as_deref().map(|id| ("versionId", id));
        let request = Request {
            query: query.as_slice(),
            body: if is_put {
                self.draw_body()
            } else {
                Bytes::new()
            },
            ..Request::new(if is_put { Method::PUT } else { Method::DELETE }, &path)
        };
        let gateway = self.random.index(self.client.cluster().gateways());
        let exchange = self.client.ask(gateway, request).await;
        let (mut returned, mut outcome) = exchange.outcome(Conditional::No);
        let answer = exchange.answer.ok();
        // With two sites, the bucket may have stopped taking writes by now.
        if let Some((id, answer)) = id.as_ref().zip(answer.as_ref())
            && answer.code() == "AccessDenied"
            && !run.settings.has(Feature::TwoSites)
            && let Some(erased) = super::hidden::erase(run, gateway, &slot.name, id).await
        {
            (returned, outcome) = (Some(run.clients.stamp()), erased);
        }
        let created = answer.as_ref().and_then(|it| it.header("x-amz-version-id"));
        let is_known = match (outcome, removed, created) {
            (Outcome::No | Outcome::Refused, ..) => return true,
            (_, Some(at), _) if slot.folder == THINNED => {
                slot.versions.remove(at);
                return true;
            }
            (Outcome::Ok, Some(_), _) => slot.versions.pop().is_some(),
            (Outcome::Ok, None, Some(id)) => {
                slot.versions.push((id.to_owned(), is_put));
                true
            }
            _ => false,
        };
        let current = slot.versions.last().filter(|(_, is_object)| *is_object);
        self.chain.push(Link {
            key: slot.name.clone(),
            shown: current.map(|(id, _)| id.clone()),
            called: exchange.called,
            acknowledged: returned.filter(|_| is_known),
        });
        is_known
    }

    fn draw_body(&mut self) -> Bytes {
        let name = format!("chain{}x{}", self.number, self.chain.len());
        let size = self.random.pick(&[100, 100, 1_500, 5_000]);
        body::of(&body::id(&name, size)).unwrap_or_default()
    }
}
