//! The Paxos acceptor for layout changes: what one node promises, accepts and refuses.

use super::place;
use crate::ballot::Ballot;
use crate::id::Era;
use crate::invariant;
use crate::layout::Layout;
use alloc::boxed::Box;
use serde::{Deserialize, Serialize};

/// An acceptor's state: small, and made durable before any reply is sent.
///
/// Invariant: `accepted` is at most `promised`, and zero exactly when there is no `value`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Acceptor {
    /// The highest ballot promised.
    promised: Ballot,
    /// The highest ballot accepted.
    accepted: Ballot,
    /// The layout accepted at that ballot.
    value: Option<Layout>,
}

/// A promise: nothing below the requested ballot will be accepted from now on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Promise {
    /// The last ballot accepted, or zero if there is none.
    pub accepted: Ballot,
    /// The layout accepted at that ballot, if it is newer than the one the proposer knows to be chosen.
    pub newer: Option<Layout>,
}

/// A refused Prepare or Accept, with the ballot that the next attempt must exceed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Refusal {
    /// The highest ballot promised here.
    pub past: Ballot,
    /// The chosen layout, if this node knows of one newer than the proposer's.
    pub newer: Option<Box<Layout>>,
    /// Always false, and kept only for the wire format. Older releases set it if the ballot was far ahead of the node's clock.
    pub is_ahead: bool,
}

impl Acceptor {
    /// The layout accepted last.
    pub fn value(&self) -> Option<&Layout> {
        self.value.as_ref()
    }

    /// Whether this node has accepted a layout that is newer than `chosen`. If so, a majority may have accepted that newer layout
    /// without this node being told.
    ///
    /// `chosen` is the latest layout that this node knows to be decided.
    pub fn is_ahead_of(&self, chosen: Option<&Layout>) -> bool {
        let accepted = self.value.as_ref().map(place);
        accepted.is_some() && accepted > chosen.map(place)
    }

    /// Answers a Prepare. `known` is the era and version of the newest chosen layout that the proposer knows. `chosen` is the
    /// newest that this node knows. Any state change must be durable before the promise is sent.
    ///
    /// A repeated Prepare is promised again. That is safe because only one proposer ever uses a ballot.
    ///
    /// # Errors
    /// The refusal to send back.
    pub fn prepare(
        &mut self,
        ballot: Ballot,
        known: (Era, u64),
        chosen: Option<&Layout>,
    ) -> Result<Promise, Refusal> {
        let newer = chosen.filter(|chosen| place(chosen) > known);
        if newer.is_some() || ballot < self.promised || ballot.is_zero() {
            return Err(self.refusal(newer));
        }
        self.promise(ballot);

        // Forget the accepted layout if it dates from before the latest `unsafe-recover`, as its older era shows. That layout is
        // void, and must not win over later layouts by having a higher ballot.
        let era = chosen.map_or(known.0, |chosen| chosen.era.max(known.0));
        if self.value.as_ref().is_some_and(|value| value.era < era) {
            self.accepted = Ballot::ZERO;
            self.value = None;
        }

        let value = self.value.as_ref();
        Ok(Promise {
            accepted: self.accepted,
            newer: value.filter(|value| place(value) > known).cloned(),
        })
    }

    /// Handles an Accept. `chosen` is what this node knows to be chosen. Any state change must be durable before the reply is
    /// sent.
    ///
    /// # Errors
    /// The refusal to send back: a higher ballot was promised, or `chosen` differs from `layout` and is at least as new.
    pub fn accept(
        &mut self,
        ballot: Ballot,
        layout: &Layout,
        chosen: Option<&Layout>,
    ) -> Result<(), Refusal> {
        let newer = chosen.filter(|chosen| place(chosen) >= place(layout) && *chosen != layout);
        if newer.is_some() || ballot < self.promised || ballot.is_zero() {
            return Err(self.refusal(newer));
        }
        self.promise(ballot);
        self.accepted = ballot;
        self.value = Some(layout.clone());
        Ok(())
    }

    fn promise(&mut self, ballot: Ballot) {
        invariant!(
            self.accepted <= self.promised && self.promised <= ballot,
            "promising {ballot:?} after promising {:?} and accepting {:?}",
            self.promised,
            self.accepted
        );
        invariant!(
            self.accepted.is_zero() == self.value.is_none(),
            "a layout and its ballot must be stored together"
        );
        self.promised = ballot;
    }

    fn refusal(&self, newer: Option<&Layout>) -> Refusal {
        Refusal {
            past: self.promised,
            newer: newer.cloned().map(Box::new),
            is_ahead: false,
        }
    }
}
