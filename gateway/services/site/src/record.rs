//! What a site remembers of its pairing, and the rules by which two sites meet. No clock takes part in them.
//!
//! Backups leave these registers out, so a site that is restored from one is not paired.

use crate::{SiteError, Sites};
use ringfort_admin_api::site::{ExistingItems, SiteDifference, SiteOptions};
use ringfort_catalog::CatalogError;
use ringfort_jobs::Lease;
use ringfort_kms::{Fingerprint, SecretKey};
use ringfort_ring::id::Era;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const PAIRING: &str = "site/pairing";
const LEDGER: &str = "site/ledger";
pub(crate) const UNPAIRED: &str =
    "this site is not paired with another: see `ringfort site create`";

/// One site's side of a pairing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pairing {
    /// Of the secret that both sites share.
    pub(crate) fingerprint: Fingerprint,
    pub(crate) cluster: String,
    /// The other cluster; `None` until it has answered an invitation.
    pub(crate) peer: Option<String>,
    pub(crate) options: SiteOptions,
    pub(crate) since_ms: u64,
    pub(crate) is_leading: bool,
    /// Each promotion raises it.
    pub(crate) term: u64,
    /// Counts the offers that it has made or accepted, and its announcements. It is raised before the peer can see that.
    pub(crate) revision: u64,
    /// The highest revision that the peer has shown.
    pub(crate) peer_revision: u64,
    /// The era in which it was paired.
    pub(crate) era: Era,
    pub(crate) is_rolled_back: bool,
    /// The follower's consent, until the first comparison is complete.
    pub(crate) existing: Option<ExistingItems>,
    /// Items for which an offer has prepared writes that may still happen.
    pub(crate) pending: BTreeSet<String>,
    /// The term of its ledger; 0 without one.
    pub(crate) ledger_term: u64,
    pub(crate) report: Report,
    pub(crate) sending: Sending,
}

/// The result of the last complete comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) compared_ms: Option<u64>,
    pub(crate) buckets: u64,
    pub(crate) identities: u64,
    pub(crate) differences: Vec<SiteDifference>,
    pub(crate) differences_omitted: u64,
    /// Buckets whose name means another bucket at the follower. No version may go there.
    pub(crate) conflicts: BTreeSet<String>,
}

/// The leader's progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sending {
    pub(crate) lease: Lease,
    /// How many comparisons have begun.
    pub(crate) rounds: u64,
    pub(crate) sent: Option<Sent>,
    /// Buckets whose link must be added, started over or removed.
    pub(crate) unlinked: BTreeSet<String>,
    /// A follower has one only if the other site was rolled back.
    pub(crate) error: Option<String>,
}

/// The leader's state when the last complete comparison began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sent {
    pub(crate) round: u64,
    pub(crate) rights_digest: [u8; 32],
    pub(crate) listing_digest: [u8; 32],
}

/// What a follower last received of each item: its digest, by the digest of its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ledger {
    pub(crate) fingerprint: Fingerprint,
    pub(crate) term: u64,
    pub(crate) revision: u64,
    pub(crate) agreed: BTreeMap<u64, u64>,
}

/// What each message says about its sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) cluster: String,
    pub(crate) is_leading: bool,
    pub(crate) term: u64,
    pub(crate) revision: u64,
    pub(crate) peer_revision: u64,
    pub(crate) is_rolled_back: bool,
    pub(crate) ledger_term: u64,
}

#[cfg(test)]
ringfort_pins::pin!("site-records", types: [Pairing, Ledger]);

impl Pairing {
    /// A follower that nobody has called yet.
    pub(crate) fn new(secret: &SecretKey, cluster: String, era: Era, now_ms: u64) -> Self {
        Self {
            fingerprint: secret.fingerprint(),
            cluster,
            peer: None,
            options: SiteOptions::default(),
            since_ms: now_ms,
            is_leading: false,
            term: 1,
            revision: 0,
            peer_revision: 0,
            era,
            is_rolled_back: false,
            existing: None,
            pending: BTreeSet::new(),
            ledger_term: 0,
            report: Report::default(),
            sending: Sending::default(),
        }
    }

    pub(crate) fn standing(&self) -> Standing {
        Standing {
            cluster: self.cluster.clone(),
            is_leading: self.is_leading,
            term: self.term,
            revision: self.revision,
            peer_revision: self.peer_revision,
            is_rolled_back: self.is_rolled_back,
            ledger_term: self.ledger_term,
        }
    }

    /// Learns from the peer's standing, which must be older than this record's read.
    pub(crate) fn meet(&mut self, peer: &Standing) -> Result<(), SiteError> {
        if peer.cluster == self.cluster {
            return Err(SiteError::invalid("a site cannot follow itself"));
        }
        if *self.peer.get_or_insert_with(|| peer.cluster.clone()) != peer.cluster {
            let why = "the invitation belongs to another cluster: run `ringfort site delete` at the follower, and pair the sites again";
            return Err(SiteError::invalid(why));
        }
        self.is_rolled_back |= peer.peer_revision > self.revision;
        self.peer_revision = self.peer_revision.max(peer.revision);
        if peer.is_rolled_back {
            // The other site may have lost revocations, so the gate must not rely on the last comparison.
            self.sending.sent = None;
        }
        if peer.term > self.term {
            self.term = peer.term;
            self.follow();
        }
        if !self.is_leading {
            let why = "the leader was recovered or rolled back, and sends nothing";
            self.sending.error = peer.is_rolled_back.then(|| why.to_owned());
        }
        Ok(())
    }

    pub(crate) fn lead(&mut self) {
        if !self.is_leading {
            (self.is_leading, self.existing) = (true, None);
            self.term = self.term.saturating_add(1);
        }
    }

    /// The count of rounds stays, so that no gate takes a later round for an earlier one.
    pub(crate) fn follow(&mut self) {
        self.is_leading = false;
        self.sending = Sending {
            rounds: self.sending.rounds,
            ..Sending::default()
        };
    }

    /// Whether a bucket is left out.
    pub(crate) fn excludes(&self, bucket: &str) -> bool {
        self.options.excludes(bucket)
    }
}

impl Standing {
    /// Refuses if what this site knows of the pair may be out of date.
    pub(crate) fn check_intact(&self) -> Result<(), SiteError> {
        let why = "this site was recovered or rolled back: see `ringfort doctor`";
        match self.is_rolled_back {
            true => Err(SiteError::invalid(why)),
            false => Ok(()),
        }
    }

    /// Refuses unless this site may send items.
    pub(crate) fn check_leads(&self) -> Result<(), SiteError> {
        self.check_intact()?;
        let why = "this site follows the other: run the command there, or promote this one";
        match self.is_leading {
            true => Ok(()),
            false => Err(SiteError::invalid(why)),
        }
    }

    /// Refuses unless items may flow from this site to `follower`.
    pub(crate) fn check_flow(&self, follower: &Self) -> Result<(), SiteError> {
        self.check_leads()?;
        let why = if follower.is_rolled_back {
            "the other site was recovered or rolled back: run `ringfort site delete` there, and pair the sites again with `--existing remove`"
        } else if follower.is_leading || follower.term != self.term {
            "both sites were promoted: run `ringfort replication standby --all --of peer-site` at the one that shall follow"
        } else {
            return Ok(());
        };
        Err(SiteError::Peer(why.to_owned()))
    }
}

/// The secret of a pairing, and its record as it was read.
pub(crate) struct Pair {
    pub(crate) secret: SecretKey,
    pub(crate) pairing: Pairing,
}

impl Sites {
    /// This cluster's id and era.
    pub(crate) fn identity(&self) -> (String, Era) {
        let layout = self.catalog.coordinator().layout();
        layout.map_or_else(Default::default, |it| (it.cluster.to_string(), it.era))
    }

    pub(crate) async fn pairing(&self) -> Result<Option<Pairing>, CatalogError> {
        let mut found: Option<Pairing> = self.catalog.replication_record(PAIRING).await?;
        self.note_era(&mut found);
        Ok(found)
    }

    /// A recovery may have lost any register, so it counts as a rollback.
    fn note_era(&self, slot: &mut Option<Pairing>) {
        if let Some(pairing) = slot {
            pairing.is_rolled_back |= pairing.era < self.identity().1;
        }
    }

    pub(crate) async fn pair(&self) -> Result<Pair, SiteError> {
        match (self.pairing().await?, self.catalog.site_secret().await?) {
            (Some(pairing), Some(secret)) if pairing.fingerprint == secret.fingerprint() => {
                Ok(Pair { secret, pairing })
            }
            (Some(_), _) => Err(SiteError::invalid(
                "a change of the pairing was interrupted: repeat `ringfort site create`, `site invite` or `site delete`",
            )),
            (None, _) => Err(SiteError::invalid(UNPAIRED)),
        }
    }

    /// Creates, replaces or removes the record.
    pub(crate) async fn update_pairing<R: Send>(
        &self,
        change: impl Fn(&mut Option<Pairing>) -> Result<R, SiteError> + Send + Sync,
    ) -> Result<R, SiteError> {
        let updated = self.catalog.update_replication_record(PAIRING, |slot| {
            self.note_era(slot);
            change(slot)
        });
        updated.await?
    }

    /// Changes the record, unless another pairing has replaced it. What `change` has done is stored even if it fails.
    pub(crate) async fn change<R: Send>(
        &self,
        fingerprint: Fingerprint,
        change: impl Fn(&mut Pairing) -> Result<R, SiteError> + Send + Sync,
    ) -> Result<R, SiteError> {
        self.update_pairing(|slot| match slot {
            Some(pairing) if pairing.fingerprint == fingerprint => change(pairing),
            _ => Err(SiteError::invalid(UNPAIRED)),
        })
        .await
    }

    pub(crate) async fn ledger(
        &self,
        fingerprint: Fingerprint,
    ) -> Result<Option<Ledger>, CatalogError> {
        let found: Option<Ledger> = self.catalog.replication_record(LEDGER).await?;
        Ok(found.filter(|it| it.fingerprint == fingerprint))
    }

    /// Stores a ledger unless a later one is there; `None` removes it.
    pub(crate) async fn store_ledger(&self, new: Option<&Ledger>) -> Result<(), CatalogError> {
        let store = |slot: &mut Option<Ledger>| {
            let is_late = slot.as_ref().zip(new).is_some_and(|(old, new)| {
                old.fingerprint == new.fingerprint && old.revision >= new.revision
            });
            if !is_late {
                *slot = new.cloned();
            }
        };
        self.catalog.update_replication_record(LEDGER, store).await
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn paired() -> (Pairing, Pairing) {
        let site = |name: &str| Pairing::new(&SecretKey::new([7; 32]), name.to_owned(), Era(0), 0);
        let (mut first, mut second) = (site("first"), site("second"));
        first.is_leading = true;
        assert!(flows(&mut first, &mut second));
        (first, second)
    }

    /// Whether an offer is accepted.
    fn flows(from: &mut Pairing, to: &mut Pairing) -> bool {
        if to.meet(&from.standing()).is_err() || from.meet(&to.standing()).is_err() {
            return false;
        }
        let may_flow = from.standing().check_flow(&to.standing()).is_ok();
        if may_flow {
            (from.revision, to.revision) = (from.revision + 1, to.revision + 1);
            to.meet(&from.standing()).unwrap();
            from.meet(&to.standing()).unwrap();
        }
        may_flow
    }

    #[test]
    fn a_promoted_site_refuses_and_the_old_one_follows() {
        let (mut first, mut second) = paired();
        assert!(!flows(&mut second, &mut first));
        second.lead();
        assert!(!flows(&mut first, &mut second));
        assert!(!first.is_leading);
        assert!(flows(&mut second, &mut first));
    }

    #[test]
    fn two_promotions_in_one_term_exchange_nothing() {
        let (mut first, mut second) = paired();
        first.follow();
        first.lead();
        second.lead();
        assert!(!flows(&mut first, &mut second) && !flows(&mut second, &mut first));
        first.follow();
        assert!(flows(&mut second, &mut first));
    }

    #[test]
    fn a_site_that_was_rolled_back_exchanges_nothing() {
        let (mut first, mut second) = paired();
        let (mut old_first, mut old_second) = (first.clone(), second.clone());
        assert!(flows(&mut first, &mut second));
        assert!(!flows(&mut old_first, &mut second.clone()) && old_first.is_rolled_back);
        assert!(!flows(&mut first.clone(), &mut old_second) && old_second.is_rolled_back);
        assert!(flows(&mut first, &mut second));
    }

    #[test]
    fn what_was_sent_to_a_follower_ends_with_its_rollback() {
        let (mut first, mut second) = paired();
        let mut old_second = second.clone();
        first.sending.sent = Some(Sent {
            round: 1,
            rights_digest: [0; 32],
            listing_digest: [0; 32],
        });
        assert!(flows(&mut first, &mut second) && first.sending.sent.is_some());
        assert!(!flows(&mut first, &mut old_second) && first.sending.sent.is_none());
    }

    #[test]
    fn an_invitation_serves_one_cluster() {
        let (mut first, mut second) = paired();
        first.cluster = "rebuilt".to_owned();
        assert!(!flows(&mut first, &mut second));
    }
}
