//! Decides claims of disk starts at a member of the control set. Waiting claims are decided together, so a whole cluster that
//! starts at once changes the layout a few times, not once per disk.
//!
//! The whole control set is asked which horizons it has seen, and a majority must answer: a majority has seen every disk that
//! ran for a second or two.

use crate::boots::judge;
use crate::horizons::Horizons;
use crate::layout_store::LayoutStore;
use crate::plane::ControlPlane;
use ringfort_ring::control::place;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{DiskId, Era, NodeId};
use ringfort_ring::quorum::majority;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{
    ClaimAnswer, ClaimDisksReply, DiskClaim, SeenHorizonsReply, SeenHorizonsRequest,
};
use ringfort_wire::transport::{Transport, ask_node};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex as AsyncMutex, oneshot};

/// How long a member of the control set has to say what it saw.
const SEEN_WITHIN: Duration = Duration::from_secs(2);

/// Decides claims. Cheap to clone.
#[derive(Clone)]
pub struct Claims {
    inner: Arc<Inner>,
}

struct Inner {
    node: NodeId,
    plane: ControlPlane,
    layouts: Arc<LayoutStore>,
    transport: Arc<dyn Transport>,
    horizons: Arc<Horizons>,
    waiting: Mutex<Vec<WaitingClaims>>,
    /// Its holder decides all waiting claims.
    turn: AsyncMutex<()>,
}

struct WaitingClaims {
    node: NodeId,
    claims: Vec<DiskClaim>,
    answer: oneshot::Sender<Result<ClaimDisksReply, String>>,
}

impl Claims {
    /// Decides claims at a node: by its control plane, and by what it and others have seen.
    pub fn new(
        node: NodeId,
        plane: ControlPlane,
        layouts: Arc<LayoutStore>,
        transport: Arc<dyn Transport>,
        horizons: Arc<Horizons>,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                node,
                plane,
                layouts,
                transport,
                horizons,
                waiting: Mutex::default(),
                turn: AsyncMutex::new(()),
            }),
        }
    }

    /// What this node has seen.
    pub fn seen(&self, request: &SeenHorizonsRequest) -> SeenHorizonsReply {
        let disks = request.disks.iter();
        SeenHorizonsReply {
            horizons: disks.map(|disk| self.inner.horizons.of(*disk)).collect(),
        }
    }

    /// Decides a node's claims. If cancelled, they may still be accepted; a retry finds that out.
    ///
    /// # Errors
    /// `Unavailable` where the control set cannot decide now.
    pub async fn decide(
        &self,
        node: NodeId,
        claims: Vec<DiskClaim>,
    ) -> Result<ClaimDisksReply, NodeError> {
        let (answer, mut answered) = oneshot::channel();
        self.inner.waiting.lock().push(WaitingClaims {
            node,
            claims,
            answer,
        });
        let _turn = self.inner.turn.lock().await;
        let decided = match answered.try_recv() {
            Ok(decided) => decided,
            Err(_) => {
                self.decide_all().await;
                // No answer: the task that was deciding it was cancelled.
                let gone = |_| Err("the decision was interrupted".to_owned());
                answered.try_recv().unwrap_or_else(gone)
            }
        };
        decided.map_err(|why| NodeError::new(NodeErrorCode::Unavailable, why))
    }

    async fn decide_all(&self) {
        let waiting = std::mem::take(&mut *self.inner.waiting.lock());
        let mut decided = self.try_decide(&waiting).await;
        for one in waiting {
            let own = match &mut decided {
                Ok((place, answers)) => Ok(ClaimDisksReply {
                    place: *place,
                    answers: answers.drain(..one.claims.len()).collect(),
                }),
                Err(why) => Err(why.clone()),
            };
            // The caller may be gone.
            let _ = one.answer.send(own);
        }
    }

    /// The place of the layout that decides, and the answers to all claims in their order.
    async fn try_decide(
        &self,
        waiting: &[WaitingClaims],
    ) -> Result<((Era, u64), Vec<ClaimAnswer>), String> {
        let mut claims = Vec::new();
        for one in waiting {
            claims.extend(one.claims.iter().map(|claim| (one.node, claim.clone())));
        }
        let disks = claims.iter().map(|(_, claim)| claim.disk).collect();
        let seen = self.ask_seen(SeenHorizonsRequest { disks }).await?;
        let mut answers = Vec::new();
        let decided = self.inner.plane.update(|layout| {
            let judged = judge(layout, &seen, &claims);
            answers = judged.answers;
            Ok::<_, Infallible>(judged.next)
        });
        let layout = decided.await.map_err(|error| error.to_string())?;
        Ok((place(&layout), answers))
    }

    /// The highest horizon that any member of the control set has seen for each disk.
    async fn ask_seen(
        &self,
        request: SeenHorizonsRequest,
    ) -> Result<BTreeMap<DiskId, Timestamp>, String> {
        let layout = self.inner.layouts.current();
        let layout = layout.ok_or("there is no layout yet")?;
        let (control, before) = layout.control_ids();
        if !control.contains(&self.inner.node) {
            return Err("this node is not in the control set".to_owned());
        }
        let mut everyone: Vec<NodeId> = control.clone();
        everyone.extend(before.iter().filter(|node| !control.contains(node)));
        let asked = everyone.into_iter().map(|node| {
            let request = request.clone();
            async move {
                if node == self.inner.node {
                    return Some((node, self.seen(&request).horizons));
                }
                let reply = ask_node(&*self.inner.transport, node, request, SEEN_WITHIN);
                Some((node, reply.await.ok()?.horizons))
            }
        });
        let answered: Vec<_> = futures_util::future::join_all(asked).await;
        let answered: Vec<_> = answered.into_iter().flatten().collect();
        let has_majority = |set: &[NodeId]| {
            let of_it = answered.iter().filter(|(node, _)| set.contains(node));
            set.is_empty() || of_it.count() >= majority(set.len())
        };
        if !has_majority(&control) || !has_majority(&before) {
            return Err("a majority of the control set does not answer".to_owned());
        }
        let mut seen: BTreeMap<DiskId, Timestamp> = BTreeMap::new();
        for (_, horizons) in &answered {
            for (disk, horizon) in request.disks.iter().zip(horizons) {
                let highest = seen.entry(*disk).or_default();
                *highest = (*highest).max(*horizon);
            }
        }
        Ok(seen)
    }
}
