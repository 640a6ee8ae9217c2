//! One attempt to read or change the layout, at one ballot.
//!
//! The caller, or *driver*, sends the messages that each [`Step`] asks for, and passes in the replies. This state machine decides
//! which nodes to ask, whether an earlier proposal must be completed first, and when a layout is chosen. Once a step asks for an
//! Accept, the driver must drop late replies to the Prepares.

use super::acceptor::{Promise, Refusal};
use super::sets::ControlSets;
use super::{check_successor, place};
use crate::ballot::Ballot;
use crate::id::{Era, NodeId};
use crate::layout::{Layout, LayoutError};
use crate::quorum::Verdict;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// What the caller of the proposer must do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Wait for more replies.
    Wait,
    /// Send a Prepare with the attempt's ballot to these nodes. They have not been asked yet.
    ///
    /// Each node is a voter in one of three layouts: the starting layout, [`Proposer::unsettled`] or [`Proposer::proposal`].
    Prepare(Vec<NodeId>),
    /// The layout that the attempt started from is the newest chosen one. Stop here, or call [`Proposer::propose`] to change it.
    Decide,
    /// Send an Accept of this layout, at the attempt's ballot, to these nodes.
    Accept(Arc<Layout>, Vec<NodeId>),
    /// A majority has accepted this layout, so the caller should store it.
    ///
    /// The layout is not always the caller's proposal: the attempt may have completed an earlier proposal instead. In that case,
    /// start a new attempt from this layout.
    Chosen(Arc<Layout>),
    /// A node reported this chosen layout, which is newer than the one that the attempt started from. Store it, and start a new
    /// attempt from it.
    Newer(Arc<Layout>),
    /// This attempt cannot succeed: back off, then start over with a ballot above `past`. If an Accept was sent, its layout may
    /// still be chosen.
    Failed {
        /// The next ballot must exceed this.
        past: Ballot,
    },
}

/// The state of one attempt to read or change the layout.
#[derive(Clone, Debug)]
pub struct Proposer {
    ballot: Ballot,
    base: Arc<Layout>,
    sets_of: fn(&Layout) -> ControlSets,
    /// The nodes that have answered in the current round, and whether they said yes.
    heard: BTreeMap<NodeId, bool>,
    asked: ControlSets,
    /// The highest accepted ballot among the promises. If the layout accepted at that ballot is newer than `base`, it is kept in
    /// `unsettled`.
    highest: Ballot,
    unsettled: Option<Arc<Layout>>,
    /// The layout that the caller wants to follow `base`. It is sent only if `unsettled` is `None`.
    proposal: Option<Arc<Layout>>,
    past: Ballot,
    phase: Phase,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    Preparing,
    Deciding,
    Accepting(Arc<Layout>),
    Over,
}

impl Proposer {
    /// Creates an attempt. `ballot` must be unused, and `base` must be a layout that is known to be chosen.
    pub fn new(ballot: Ballot, base: Arc<Layout>) -> Self {
        Self::under(ControlSets::of, ballot, base)
    }

    /// Like [`Proposer::new`], but `sets_of` decides which nodes must agree on a layout. Tests use this to break the quorum rule
    /// on purpose.
    pub fn under(sets_of: fn(&Layout) -> ControlSets, ballot: Ballot, base: Arc<Layout>) -> Self {
        Self {
            ballot,
            base,
            sets_of,
            heard: BTreeMap::new(),
            asked: ControlSets::default(),
            highest: Ballot::ZERO,
            unsettled: None,
            proposal: None,
            past: Ballot::ZERO,
            phase: Phase::Preparing,
        }
    }

    /// The attempt's ballot.
    pub fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The layout that the attempt starts from.
    pub fn base(&self) -> &Arc<Layout> {
        &self.base
    }

    /// Returns the era and version of the starting layout. A Prepare carries them, so that nodes can tell whether they have a
    /// newer one.
    pub fn known(&self) -> (Era, u64) {
        place(&self.base)
    }

    /// Returns the unfinished proposal that the promises revealed, if any. That is a layout newer than `base` that some node has
    /// accepted.
    ///
    /// Such a layout may already be chosen, so this attempt must complete it. That takes promises from the voters that it names,
    /// who may differ from the voters of `base`.
    pub fn unsettled(&self) -> Option<&Arc<Layout>> {
        self.unsettled.as_ref()
    }

    /// Returns the layout passed to [`Proposer::propose`]. The nodes that this layout names as voters may need a Prepare too.
    ///
    /// The proposal is sent in an Accept only if no promise reports a layout newer than `base`.
    pub fn proposal(&self) -> Option<&Arc<Layout>> {
        self.proposal.as_ref()
    }

    /// Starts the attempt, and returns the driver's first step.
    pub fn start(&mut self) -> Step {
        self.go_on_preparing()
    }

    /// Handles a promise.
    pub fn promised(&mut self, from: NodeId, promise: Promise) -> Step {
        if self.phase != Phase::Preparing || !self.hear(from, true) {
            return Step::Wait;
        }
        if promise.accepted > self.highest {
            self.highest = promise.accepted;
            let newer = promise.newer.filter(|newer| place(newer) > self.known());
            self.unsettled = newer.map(Arc::new);
        }
        self.go_on_preparing()
    }

    /// Handles the acknowledgement of an Accept.
    pub fn accepted(&mut self, from: NodeId) -> Step {
        if !matches!(self.phase, Phase::Accepting(_)) || !self.hear(from, true) {
            return Step::Wait;
        }
        self.go_on_accepting()
    }

    /// Handles a refusal.
    pub fn refused(&mut self, from: NodeId, refusal: Refusal) -> Step {
        if self.phase == Phase::Over {
            return Step::Wait;
        }
        self.past = self.past.max(refusal.past);
        let newer = refusal.newer.filter(|newer| place(newer) > self.known());
        if let Some(newer) = newer {
            self.phase = Phase::Over;
            return Step::Newer(Arc::from(newer));
        }
        self.silent(from)
    }

    /// Handles a node that will not reply. It may or may not have promised or accepted.
    pub fn silent(&mut self, from: NodeId) -> Step {
        if !self.hear(from, false) {
            return Step::Wait;
        }
        match self.phase {
            Phase::Preparing => self.go_on_preparing(),
            Phase::Accepting(_) => self.go_on_accepting(),
            Phase::Deciding | Phase::Over => Step::Wait,
        }
    }

    /// Proposes `next` as the next layout. Call this after [`Step::Decide`].
    ///
    /// If `next` names a new set of voters, a majority of that set must promise first, to prove that it is reachable. An
    /// unreachable set would block later attempts: any attempt that finds `next` accepted on a node must complete it first, and
    /// that takes the new voters.
    ///
    /// # Errors
    /// If `next` is not a valid successor, or the attempt is not waiting for a decision.
    pub fn propose(&mut self, next: Layout) -> Result<Step, LayoutError> {
        if self.phase != Phase::Deciding {
            return Err("a layout can only be proposed in the deciding phase".into());
        }
        check_successor(&self.base, &next)?;
        self.proposal = Some(Arc::new(next));
        self.phase = Phase::Preparing;
        Ok(self.go_on_preparing())
    }

    fn go_on_preparing(&mut self) -> Step {
        // `next` is the layout to send in the Accept. An unfinished earlier proposal (`unsettled`) takes priority over ours.
        //
        // First wait for a majority of the voters of `base` to promise, because their promises may still change `unsettled`. Only
        // then ask the voters of `next`.
        let next = self.unsettled.clone().or_else(|| self.proposal.clone());
        let mut wanted = (self.sets_of)(&self.base);
        if self.verdict(&wanted) == Verdict::Reached
            && let Some(next) = &next
        {
            wanted = wanted.and(&(self.sets_of)(next));
        }

        let members = wanted.members();
        let unasked: Vec<NodeId> = members
            .into_iter()
            .filter(|node| !self.asked.contains(*node))
            .collect();
        self.asked = core::mem::take(&mut self.asked).and(&wanted);

        match (self.verdict(&wanted), next) {
            (Verdict::Impossible, _) => self.fail(),
            _ if !unasked.is_empty() => Step::Prepare(unasked),
            (Verdict::Pending, _) => Step::Wait,
            (Verdict::Reached, None) => {
                self.phase = Phase::Deciding;
                Step::Decide
            }
            (Verdict::Reached, Some(next)) => self.accept(next),
        }
    }

    fn accept(&mut self, layout: Arc<Layout>) -> Step {
        let sets = self.accept_sets(&layout);
        self.heard.clear();
        self.phase = Phase::Accepting(Arc::clone(&layout));
        Step::Accept(layout, sets.members())
    }

    fn accept_sets(&self, layout: &Layout) -> ControlSets {
        (self.sets_of)(&self.base).and(&(self.sets_of)(layout))
    }

    fn go_on_accepting(&mut self) -> Step {
        let Phase::Accepting(layout) = &self.phase else {
            return Step::Wait;
        };
        let layout = Arc::clone(layout);
        match self.verdict(&self.accept_sets(&layout)) {
            Verdict::Pending => Step::Wait,
            Verdict::Impossible => self.fail(),
            Verdict::Reached => {
                self.phase = Phase::Over;
                Step::Chosen(layout)
            }
        }
    }

    fn fail(&mut self) -> Step {
        self.phase = Phase::Over;
        Step::Failed { past: self.past }
    }

    /// Records a node's first answer. Returns whether this was the first.
    fn hear(&mut self, from: NodeId, is_yes: bool) -> bool {
        if self.heard.contains_key(&from) {
            return false;
        }
        self.heard.insert(from, is_yes);
        true
    }

    fn verdict(&self, sets: &ControlSets) -> Verdict {
        sets.verdict(
            |node| self.heard.get(&node) == Some(&true),
            |node| self.heard.get(&node) == Some(&false),
        )
    }
}
