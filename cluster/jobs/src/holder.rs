//! Takes one lease, and renews it while work goes on.

use crate::Interrupted;
use crate::lease::{Claimant, Lease, LeaseTerms};
use crate::report;
use parking_lot::Mutex;
use ringfort_wire::environment::Environment;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The stored record that holds a lease.
pub trait Renew: Send {
    /// Whether another renewal may follow one that has failed.
    const CAN_RETRY: bool = true;

    /// Stores the lease, and any progress. `Superseded` means that the lease is lost.
    fn renew(&mut self, lease: Lease) -> impl Future<Output = Result<(), Interrupted>> + Send;
}

/// One contender for one lease. It remembers what it has seen, so keep it for as long as you wait for the lease.
pub struct LeaseHolder {
    environment: Environment,
    terms: LeaseTerms,
    state: Mutex<State>,
}

struct State {
    claimant: Claimant,
    renewal_due: Instant,
    /// Whether work was cancelled because the record had changed.
    has_lost_lease: bool,
}

impl LeaseHolder {
    /// A contender with an id of its own.
    pub fn new(environment: &Environment, terms: LeaseTerms) -> Self {
        Self {
            environment: environment.clone(),
            terms,
            state: Mutex::new(State {
                claimant: Claimant::new(environment.random_id(), terms.length),
                renewal_due: Instant::now(),
                has_lost_lease: false,
            }),
        }
    }

    /// The holder that its leases name.
    pub fn id(&self) -> [u8; 16] {
        self.state.lock().claimant.id
    }

    pub(crate) fn terms(&self) -> LeaseTerms {
        self.terms
    }

    /// Returns the lease to write in place of the stored one, with a compare-and-set.
    ///
    /// # Errors
    /// `Superseded` while somebody else holds it.
    pub fn acquire(&self, stored: Lease) -> Result<Lease, Interrupted> {
        self.acquire_after(stored, self.terms.length)
    }

    /// Like [`Self::acquire`], for a stored lease that is known to last only `length`.
    ///
    /// # Errors
    /// `Superseded` while somebody else holds it.
    pub fn acquire_after(&self, stored: Lease, length: Duration) -> Result<Lease, Interrupted> {
        self.state
            .lock()
            .claimant
            .observe(stored, Instant::now() + length);
        match self.remaining() {
            Some(wait) if !wait.is_zero() => Err(Interrupted::Superseded),
            _ => Ok(self.renewal()),
        }
    }

    /// How long the holder that [`Self::acquire`] saw last must still stay silent. `None` if it saw no other holder.
    pub fn remaining(&self) -> Option<Duration> {
        self.state.lock().claimant.remaining(Instant::now())
    }

    /// Returns the lease to write in place of this holder's last one.
    pub fn renewal(&self) -> Lease {
        let mut state = self.state.lock();
        state.renewal_due = Instant::now() + self.terms.renew_every;
        state.claimant.issue(self.environment.now_ms())
    }

    /// Whether it is time to renew. Only work between calls of [`Self::hold`] has to ask.
    pub fn is_renewal_due(&self) -> bool {
        self.state.lock().renewal_due <= Instant::now()
    }

    pub(crate) fn take_has_lost_lease(&self) -> bool {
        std::mem::take(&mut self.state.lock().has_lost_lease)
    }

    /// Awaits `work`, and renews the lease meanwhile. A renewal is never cancelled, because `record` would be out of date.
    ///
    /// # Errors
    /// If the lease is lost, or could not be renewed for its whole length. That cancels the work.
    pub async fn hold<T>(
        &self,
        record: &mut impl Renew,
        work: impl Future<Output = T>,
    ) -> Result<T, Interrupted> {
        let _shown = report::working();
        let ended = Notify::new();
        let work = async {
            let output = work.await;
            ended.notify_one();
            Ok(output)
        };
        let (output, ()) = tokio::try_join!(work, self.renew_until(record, &ended))?;
        Ok(output)
    }

    async fn renew_until<R: Renew>(
        &self,
        record: &mut R,
        ended: &Notify,
    ) -> Result<(), Interrupted> {
        let LeaseTerms {
            length,
            renew_every,
        } = self.terms;
        let mut due = self.state.lock().renewal_due;
        let mut expires = due + length.saturating_sub(renew_every);
        while timeout_at(due, ended.notified()).await.is_err() {
            let renewed = record.renew(self.renewal()).await;
            due = Instant::now() + renew_every;
            match renewed {
                Ok(()) => expires = Instant::now() + length,
                Err(Interrupted::Failed(why)) if R::CAN_RETRY && due < expires => {
                    tracing::debug!(%why, "cannot renew a lease; trying again");
                }
                Err(interrupted) => {
                    self.state.lock().has_lost_lease = true;
                    return Err(interrupted);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    /// Renewals end as the script says, and succeed after it.
    struct Scripted(std::vec::IntoIter<Result<(), Interrupted>>);

    impl Renew for Scripted {
        async fn renew(&mut self, _: Lease) -> Result<(), Interrupted> {
            self.0.next().unwrap_or(Ok(()))
        }
    }

    /// Holds a lease of 20 s for work of 100 s. Returns how that ends, and after how many seconds.
    async fn hold(script: Vec<Result<(), Interrupted>>) -> (Result<(), Interrupted>, u64) {
        let terms = LeaseTerms::lasting(Duration::from_secs(20));
        let (holder, began) = (LeaseHolder::new(&Environment::os(), terms), Instant::now());
        holder.acquire(Lease::default()).unwrap();
        let work = sleep(Duration::from_secs(100));
        let ended = holder.hold(&mut Scripted(script.into_iter()), work).await;
        (ended, began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn work_survives_failed_renewals_until_the_lease_would_run_out() {
        let failed = || Err(Interrupted::Failed("no quorum".to_owned()));
        let brief = vec![failed(), failed(), Ok(()), failed(), failed()];
        assert_eq!(hold(brief).await, (Ok(()), 100));
        assert_eq!(hold(vec![failed(); 3]).await, (failed(), 15));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_lease_cancels_the_work_at_once() {
        let lost = Err(Interrupted::Superseded);
        assert_eq!(hold(vec![Ok(()), lost.clone()]).await, (lost, 10));
    }
}
