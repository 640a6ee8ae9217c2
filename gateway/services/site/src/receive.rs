//! How a site answers its peer, and the steps in which a follower carries out an offer.
//!
//! 1. It takes the offer's ticket, which ends the turn of every earlier offer.
//! 2. It fences the pending items, so that no write of an earlier offer can still happen.
//! 3. It plans and prepares its writes, and records them as pending, unless its own turn has ended.
//! 4. It commits them, updates the ledger, and clears them.
//!
//! So a gateway may stop anywhere, for any time, and can undo nothing when it goes on.

use crate::inventory::SETTINGS;
use crate::protocol::{self, Answer, Offer, Outcome, Purpose, Request, open_request, seal_answer};
use crate::record::{Ledger, Pair, Pairing, Standing};
use crate::work::{Change, Work, difference};
use crate::{SiteError, Sites, run_all};
use futures_util::FutureExt as _;
use http::HeaderMap;
use ringfort_admin_api::site::{SiteDifferenceKind::Refused, SiteOptions};
use ringfort_catalog::skip::skip_damaged;
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;

impl Sites {
    /// Answers a sealed request of the paired site, which came with these headers.
    ///
    /// # Errors
    /// If the pairing cannot be read, or the request is not sealed with its secret. Any other failure is part of the answer.
    #[boxed]
    pub async fn receive(&self, headers: &HeaderMap, body: &[u8]) -> Result<Vec<u8>, SiteError> {
        let mut pair = self.pair().await?;
        let request = open_request(&pair.secret, body)
            .ok_or_else(|| SiteError::invalid("the message is not from the paired site"))?;
        let answer = match self.answer(&mut pair, headers, request).await {
            Ok(outcome) => Answer::Done(pair.pairing.standing(), outcome.map(Box::new)),
            Err(error) => Answer::Failed(error.to_string()),
        };
        Ok(seal_answer(&pair.secret, body, &answer, self.environment()))
    }

    async fn answer(
        &self,
        pair: &mut Pair,
        headers: &HeaderMap,
        request: Request,
    ) -> Result<Option<Outcome>, SiteError> {
        let checked = self.replicator.check_sender(headers, true);
        checked.map_err(|refusal| SiteError::invalid(refusal.message))?;
        let Request { standing, purpose } = &request;
        if matches!(purpose, Purpose::GreetIfScheduled) {
            self.require_schedule(pair.pairing.peer.is_none()).await?;
        }
        if matches!(purpose, Purpose::HandOver(_)) {
            self.inherit_keys().await?;
        }
        let meet = |pairing: &mut Pairing| {
            pairing.meet(standing)?;
            let is_accepted = pairing.accept(standing, purpose);
            Ok((pairing.clone(), is_accepted))
        };
        let (pairing, is_accepted) = self.change(pair.pairing.fingerprint, meet).await?;
        pair.pairing = pairing;
        if let Purpose::Inspect(settings) = purpose {
            return Ok(Some(Outcome {
                refused: self.objections(settings).await?,
                ..Outcome::default()
            }));
        }
        if !is_accepted {
            let is_greeting = matches!(purpose, Purpose::Greet);
            return Ok(is_greeting.then(|| Outcome {
                wanted: vec![protocol::PEOPLE.to_owned()],
                ..Outcome::default()
            }));
        }
        self.fence(&pair.pairing).await?;
        match purpose {
            Purpose::Offer(offer) => match self.carry_out(pair, offer).await {
                Err(why) => self.note_failure(&pair.pairing, &why).await.and(Err(why)),
                done => done.map(Some),
            },
            Purpose::Greet
            | Purpose::GreetIfScheduled
            | Purpose::HandOver(_)
            | Purpose::Inspect(_) => Ok(None),
        }
    }

    /// Lists a failed offer as a difference, so that this site's `doctor` reports it. The next complete comparison clears it.
    async fn note_failure(&self, turn: &Pairing, error: &SiteError) -> Result<(), SiteError> {
        let failure = difference(Refused, "the leader's latest changes", error.brief());
        let note = |Pairing { report, .. }: &mut Pairing| {
            report.differences.retain(|it| it.name != failure.name);
            report.differences.insert(0, failure.clone());
        };
        self.in_turn(turn, note).await
    }

    /// Ends every write that an earlier offer has prepared, and puts those that have happened in force.
    #[boxed]
    pub(crate) async fn fence(&self, pairing: &Pairing) -> Result<(), SiteError> {
        if pairing.pending.is_empty() {
            return Ok(());
        }
        let mut fences = Vec::new();
        for register in pairing
            .pending
            .iter()
            .filter(|it| !it.starts_with(SETTINGS))
        {
            let fence = async move {
                let write = self.catalog.prepare_fence(register).await?;
                self.catalog.commit_mirrored(write).await
            };
            fences.push(fence.boxed());
        }
        run_all(fences)
            .await
            .into_iter()
            .try_for_each(|fenced| skip_damaged(fenced).map(drop))?;
        Ok(self.catalog.settle_keys().await?)
    }

    #[boxed]
    async fn carry_out(&self, pair: &Pair, offer: &Offer) -> Result<Outcome, SiteError> {
        let turn = &pair.pairing;
        self.define_remote(pair).await?;
        let stored = self.ledger(turn.fingerprint).await?;
        let ledgers = [offer.ledger.as_ref(), stored.as_ref()]
            .into_iter()
            .flatten();
        let latest = ledgers.max_by_key(|it| it.term).map(|it| it.agreed.clone());
        let own = self.scan_settled(pair).await?.inventory;
        let mut work = Work::plan(pair, offer, &own, &latest.unwrap_or_default());
        let changes = work.take_ready();

        let mut preparations = Vec::new();
        for change in &changes {
            preparations.push(self.prepare(pair, *change, &work).boxed());
        }
        let prepared = run_all(preparations).await;
        let mut prepared = prepared
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?
            .into_iter();
        let names = || changes.iter().map(|it| it.name.to_owned());
        let record = |pairing: &mut Pairing| {
            pairing.pending.extend(names());
            // The notes come before the writes, so that no crash loses one.
            let listed = &mut pairing.report.differences;
            listed.retain(|it| !work.notes.contains(it));
            listed.extend(work.notes.iter().cloned());
        };
        self.in_turn(turn, record).await?;

        for stage in changes.chunk_by(|one, other| one.stage == other.stage) {
            let (mut names, mut writes) = (Vec::new(), Vec::new());
            for (change, step) in stage.iter().zip(&mut prepared) {
                if !work.is_held_up(change.name) {
                    names.push(change.name);
                    writes.push(self.commit(pair, change.name, step).boxed());
                }
            }
            for (name, written) in names.into_iter().zip(run_all(writes).await) {
                work.note(name, written?);
            }
        }
        if changes.iter().any(Change::may_revoke_identity) {
            self.catalog.settle_keys().await?;
        }
        self.note_leader_locks(pair, &offer.inventory).await?;
        for refusal in self.follow_protections(offer).await? {
            work.differs(refusal);
        }
        if work.waiting().next().is_none() {
            for refusal in self.refusals(offer, &own).await? {
                work.differs(refusal);
            }
        }
        self.finish(turn, stored, work).await
    }

    async fn finish(
        &self,
        turn: &Pairing,
        stored: Option<Ledger>,
        work: Work<'_>,
    ) -> Result<Outcome, SiteError> {
        let waiting: BTreeSet<&str> = work.waiting().collect();
        let (agreed, outcome) = work.finish(self.now_ms());
        if stored.is_none_or(|it| it.term != turn.term || it.agreed != agreed) {
            let ledger = Ledger {
                fingerprint: turn.fingerprint,
                term: turn.term,
                revision: turn.revision,
                agreed,
            };
            self.store_ledger(Some(&ledger)).await?;
        }
        self.in_turn(turn, |pairing| {
            pairing.pending.retain(|it| waiting.contains(it.as_str()));
            pairing.ledger_term = turn.term;
            if let Some(report) = &outcome.report {
                (pairing.report, pairing.existing) = (report.clone(), None);
            }
        })
        .await?;
        Ok(outcome)
    }

    /// Changes the record, unless a later offer or a promotion has ended this offer's turn.
    pub(crate) async fn in_turn(
        &self,
        turn: &Pairing,
        change: impl Fn(&mut Pairing) + Send + Sync,
    ) -> Result<(), SiteError> {
        self.change(turn.fingerprint, |pairing| {
            if (pairing.term, pairing.revision) != (turn.term, turn.revision) {
                return Err(SiteError::Busy);
            }
            change(pairing);
            Ok(())
        })
        .await
    }
}

impl Pairing {
    /// Takes the ticket of an offer or of a handover, if it is the current one and items may flow.
    fn accept(&mut self, sender: &Standing, purpose: &Purpose) -> bool {
        match purpose {
            Purpose::Offer(offer)
                if sender.check_flow(&self.standing()).is_ok() && offer.ticket == self.revision =>
            {
                self.revision += 1;
                self.options = SiteOptions {
                    peer_url: offer.options.own_url.clone(),
                    own_url: offer.options.peer_url.clone(),
                    ..offer.options.clone()
                };
                true
            }
            Purpose::HandOver(ticket)
                if !sender.is_leading && sender.term == self.term && *ticket == self.revision =>
            {
                self.lead();
                true
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_kms::SecretKey;
    use ringfort_ring::id::Era;

    #[test]
    fn a_ticket_is_taken_once_and_never_by_a_promoted_site() {
        let site = |name: &str| Pairing::new(&SecretKey::new([7; 32]), name.to_owned(), Era(0), 0);
        let (mut leader, mut follower) = (site("first"), site("second"));
        leader.is_leading = true;
        let offer = |ticket| {
            Purpose::Offer(Box::new(Offer {
                ticket,
                ..Offer::default()
            }))
        };
        assert!(follower.accept(&leader.standing(), &offer(0)));
        assert!(!follower.accept(&leader.standing(), &offer(0)));
        assert!(!follower.accept(&leader.standing(), &Purpose::HandOver(1)));
        follower.lead();
        assert!(!follower.accept(&leader.standing(), &offer(1)));
    }
}
