//! Holds the leader's links back until the follower enforces every revocation that came before their versions.
//!
//! A version is read before it asks, so a check that begins after that covers all that was acknowledged before the version was written.
//! All versions that wait in a process share one check.

use crate::job::{POLL_EVERY, Task};
use crate::record::{Pairing, UNPAIRED};
use crate::{SiteError, Sites};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_replication::Gate;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::time::sleep;

type Checked = Result<Arc<Pairing>, SiteError>;

#[derive(Default)]
pub(crate) struct GateState {
    /// How many checks have begun.
    begun: AtomicU64,
    /// Whether links have sent since this process last began a comparison. Only a lost comparison reveals a rollback.
    pub(crate) has_sent: AtomicBool,
    /// The last that has ended, by its number. It is locked during a check.
    last: tokio::sync::Mutex<Option<(u64, Checked)>>,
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
}

impl Sites {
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
        let asked = gate.begun.load(Ordering::SeqCst);
        let mut last = gate.last.lock().await;
        if let Some((_, checked)) = last.as_ref().filter(|(number, _)| *number > asked) {
            return checked.clone();
        }
        let number = gate.begun.fetch_add(1, Ordering::SeqCst) + 1;
        // The disks may have been copied while this process was down.
        let must_compare = !matches!(*last, Some((_, Ok(_))));
        let checked = self.await_revocations(must_compare).await.map(Arc::new);
        gate.has_sent.store(true, Ordering::SeqCst);
        *last = Some((number, checked.clone()));
        checked
    }

    #[boxed]
    async fn await_revocations(&self, must_compare: bool) -> Result<Pairing, SiteError> {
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
            let sent = sent.filter(|it| !must_compare || it.round > rounds_before);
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
