//! Holds the leader's links back until the follower enforces every revocation that came before their versions.
//!
//! A version is read before it asks, so a check that begins after that covers all that was acknowledged before the version was written.
//! All versions that wait in a process share one check.

use crate::job::{POLL_EVERY, Task};
use crate::protocol::Purpose;
use crate::record::{Pairing, UNPAIRED};
use crate::{SiteError, Sites};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ringfort_catalog::{Bucket, CatalogError, SingleFlight};
use ringfort_kms::Fingerprint;
use ringfort_replication::Gate;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::sleep;

type Checked = Result<Arc<Pairing>, SiteError>;

#[derive(Default)]
pub(crate) struct GateState {
    /// Whether links have sent since this process last began a comparison. Only that reveals a follower's rollback.
    pub(crate) has_sent: AtomicBool,
    check: SingleFlight<Checked>,
    /// The last revision that this process has announced, with its pairing. It is locked during an announcement.
    announced: tokio::sync::Mutex<Option<(Fingerprint, u64)>>,
}

impl Gate for Sites {
    fn pass<'a>(&'a self, bucket: &'a Bucket) -> BoxFuture<'a, Result<u64, String>> {
        let passed = async move {
            let pairing = self
                .fresh_check()
                .await
                .map_err(|why| format!("it waits for the site's identities and settings: {why}"))?;
            let name = bucket.name.as_str();
            // At a follower, only a bucket that was switched alone has anything to send.
            let is_followed = !pairing.excludes(name)
                && !pairing.report.conflicts.contains(name)
                && (pairing.is_leading || bucket.role.is_some());
            match is_followed {
                true => Ok(pairing.peer_revision),
                false => Err(
                    "the other site does not follow this bucket: see `ringfort site show`"
                        .to_owned(),
                ),
            }
        };
        passed.boxed()
    }

    fn peer_revision(&self) -> BoxFuture<'_, Result<Option<u64>, CatalogError>> {
        let known = |it: Pairing| (!it.is_rolled_back).then_some(it.peer_revision);
        async move { Ok(self.pairing().await?.map_or(Some(0), known)) }.boxed()
    }

    fn announce(&self) -> BoxFuture<'_, Result<(), String>> {
        async move { self.raise_revision().await.map_err(|it| it.to_string()) }.boxed()
    }

    fn check_peer(&self) -> BoxFuture<'_, Result<(), String>> {
        let checked = async move {
            let pair = self.pair().await?;
            let (_, other) = self.greet(&pair, &self.peer(&pair)?).await?;
            let why = "the other site was recovered or rolled back, so these may be the last copies of what it has lost: see `ringfort doctor` there";
            if other.is_rolled_back {
                return Err(SiteError::invalid(why));
            }
            Ok::<_, SiteError>(())
        };
        async move { checked.await.map_err(|it| it.to_string()) }.boxed()
    }
}

impl Sites {
    /// Makes the follower store a revision that this site reaches only after the call. Callers that wait share one.
    #[boxed]
    async fn raise_revision(&self) -> Result<(), SiteError> {
        let Some(seen) = self.pairing().await?.filter(|it| it.is_leading) else {
            return Ok(());
        };
        let mut announced = self.shared.gate.announced.lock().await;
        if announced.is_some_and(|it| it.0 == seen.fingerprint && it.1 > seen.revision) {
            return Ok(());
        }
        let pair = self.pair().await?;
        let (peer, fingerprint) = (self.peer(&pair)?, pair.pairing.fingerprint);
        // Asks first, or a site that was rolled back would count up to the revision that it has lost.
        let (own, _) = self.greet(&pair, &peer).await?;
        let raise = |pairing: &mut Pairing| {
            pairing.standing().check_leads()?;
            pairing.revision = pairing.revision.max(own.revision + 1);
            Ok(pairing.standing())
        };
        let raised = self.change(fingerprint, raise).await?;
        peer.call(raised, Purpose::Greet).await?;
        *announced = Some((fingerprint, own.revision + 1));
        Ok(())
    }

    /// Whether this site was rolled back, given a revision that the other has seen here. It remembers a rollback.
    ///
    /// # Errors
    /// If the pairing could not be read or changed.
    #[boxed]
    pub async fn detect_rollback(&self, seen: u64) -> Result<bool, SiteError> {
        let mark = |pairing: &mut Pairing| {
            pairing.is_rolled_back |= seen > pairing.revision;
            pairing.is_rolled_back
        };
        self.update_pairing(|slot| Ok(slot.as_mut().is_some_and(mark)))
            .await
    }

    /// The result of a check that began after the call. If a caller is cancelled during its check, the next one begins another.
    async fn fresh_check(&self) -> Checked {
        let gate = &self.shared.gate;
        let check = async {
            let checked = self.await_revocations().await.map(Arc::new);
            gate.has_sent.store(true, Ordering::SeqCst);
            checked
        };
        gate.check.run(|_| false, check).await
    }

    #[boxed]
    async fn await_revocations(&self) -> Result<Pairing, SiteError> {
        let (mut found, rights_digest) =
            tokio::try_join!(self.pairing(), self.catalog.rights_digest())?;
        let rounds_before = found.as_ref().map_or(0, |it| it.sending.rounds);
        loop {
            let pairing = found.ok_or_else(|| SiteError::invalid(UNPAIRED))?;
            if !pairing.is_leading && !pairing.is_rolled_back {
                return Ok(pairing);
            }
            pairing.standing().check_leads()?;
            let sent = pairing.sending.sent;
            if sent.is_some_and(|it| it.rights_digest == rights_digest || it.round > rounds_before)
            {
                return Ok(pairing);
            }
            match self.work(Task::Compare).await {
                Err(SiteError::Busy) => sleep(POLL_EVERY).await,
                outcome => outcome?,
            }
            found = self.pairing().await?;
        }
    }
}
