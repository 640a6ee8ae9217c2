//! Work that proceeds in steps from a stored cursor, with pauses between them while clients are active.

use crate::{Interrupted, Lease, LeaseHolder, Renew, Step, report};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Work that resumes at a cursor. After a crash or an error, the steps since the last checkpoint are repeated.
pub trait SteppedJob: Sync {
    /// The position, and the counts so far.
    type Cursor: Clone + Send + Sync;
    /// The job's record as this process last wrote it.
    type Claim: Send;

    /// Does a piece of work and moves the cursor past it. The cursor is saved even after an error.
    fn step(
        &self,
        cursor: &mut Self::Cursor,
    ) -> impl Future<Output = Result<Step, Interrupted>> + Send;

    /// Whether to stay idle now, for as long as the last step took.
    fn should_rest(&self) -> bool;

    /// Stores the cursor and the lease, unless the record has changed.
    fn save(
        &self,
        claim: &mut Self::Claim,
        cursor: &Self::Cursor,
        checkpoint: Checkpoint,
    ) -> impl Future<Output = Result<(), Interrupted>> + Send;
}

/// Why a cursor is saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// This process continues, under this lease.
    Renew(Lease),
    /// Any process may continue.
    Release,
    /// The job is complete.
    Finish,
}

impl Checkpoint {
    /// The lease to store.
    #[must_use]
    pub fn lease(self) -> Lease {
        match self {
            Self::Renew(lease) => lease,
            Self::Release | Self::Finish => Lease::default(),
        }
    }
}

/// Works on a job whose lease `holder` has just taken. It releases the lease with the first step after half the lease's length, so
/// that a large job does not keep others waiting. A longer step keeps the lease, and is cancelled if the lease is lost.
///
/// # Errors
/// That of a step or a checkpoint.
pub async fn run_steps<J: SteppedJob>(
    job: &J,
    holder: &LeaseHolder,
    claim: J::Claim,
    cursor: &mut J::Cursor,
) -> Result<Step, Interrupted> {
    let latest = &Mutex::new(cursor.clone());
    let mut record = Record { job, claim, latest };
    let work = step_for_a_while(job, holder, cursor, latest);
    let outcome = holder.hold(&mut record, work).await?;
    let checkpoint = if outcome == Ok(Step::Done) {
        Checkpoint::Finish
    } else {
        Checkpoint::Release
    };
    let saved = job.save(&mut record.claim, cursor, checkpoint).await;
    outcome.and_then(|step| saved.map(|()| step))
}

struct Record<'a, J: SteppedJob> {
    job: &'a J,
    claim: J::Claim,
    /// The cursor after the last whole step.
    latest: &'a Mutex<J::Cursor>,
}

impl<J: SteppedJob> Renew for Record<'_, J> {
    async fn renew(&mut self, lease: Lease) -> Result<(), Interrupted> {
        let cursor = self.latest.lock().clone();
        self.job
            .save(&mut self.claim, &cursor, Checkpoint::Renew(lease))
            .await
    }
}

async fn step_for_a_while<J: SteppedJob>(
    job: &J,
    holder: &LeaseHolder,
    cursor: &mut J::Cursor,
    latest: &Mutex<J::Cursor>,
) -> Result<Step, Interrupted> {
    let length = holder.terms().length / 2;
    let end = Instant::now() + length;
    while Instant::now() < end {
        let began = Instant::now();
        if job.step(cursor).await? == Step::Done {
            return Ok(Step::Done);
        }
        latest.lock().clone_from(cursor);
        report::note_progress();
        let rest = match job.should_rest() {
            true => began.elapsed().min(length),
            false => Duration::ZERO,
        };
        sleep(rest).await;
    }
    Ok(Step::More)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LeaseTerms;
    use ringfort_wire::environment::Environment;

    const RENEW: Checkpoint = Checkpoint::Renew(Lease {
        holder: [0; 16],
        until_ms: 0,
    });

    struct Counter {
        step_s: u64,
        /// The result of the step that reaches 10.
        end: Result<Step, Interrupted>,
        saved: Mutex<Vec<(u32, Checkpoint)>>,
    }

    impl SteppedJob for Counter {
        type Cursor = u32;
        /// How many checkpoints succeed.
        type Claim = u32;

        async fn step(&self, cursor: &mut u32) -> Result<Step, Interrupted> {
            sleep(Duration::from_secs(self.step_s)).await;
            *cursor += 1;
            if *cursor == 10 {
                self.end.clone()
            } else {
                Ok(Step::More)
            }
        }

        fn should_rest(&self) -> bool {
            true
        }

        async fn save(
            &self,
            claim: &mut u32,
            cursor: &u32,
            checkpoint: Checkpoint,
        ) -> Result<(), Interrupted> {
            *claim = claim.checked_sub(1).ok_or(Interrupted::Superseded)?;
            let is_renewal = matches!(checkpoint, Checkpoint::Renew(_));
            let kind = if is_renewal { RENEW } else { checkpoint };
            self.saved.lock().push((*cursor, kind));
            Ok(())
        }
    }

    async fn check(
        mut cursor: u32,
        step_s: u64,
        end: Result<Step, Interrupted>,
        saved: &[(u32, Checkpoint)],
    ) -> u32 {
        let job = Counter {
            step_s,
            end,
            saved: Mutex::default(),
        };
        let terms = LeaseTerms::lasting(Duration::from_secs(100));
        let holder = LeaseHolder::new(&Environment::os(), terms);
        holder.acquire(Lease::default()).unwrap();
        assert_eq!(run_steps(&job, &holder, 3, &mut cursor).await, job.end);
        assert_eq!(*job.saved.lock(), saved);
        cursor
    }

    #[tokio::test(start_paused = true)]
    async fn a_run_works_half_of_its_time_and_then_releases_the_lease() {
        check(
            0,
            7,
            Ok(Step::More),
            &[(2, RENEW), (4, RENEW), (4, Checkpoint::Release)],
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_step_keeps_its_lease() {
        check(
            9,
            60,
            Ok(Step::Done),
            &[(9, RENEW), (9, RENEW), (10, Checkpoint::Finish)],
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_lease_cancels_the_step() {
        assert_eq!(
            check(0, 500, Err(Interrupted::Superseded), &[(0, RENEW); 3]).await,
            0
        );
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_keeps_the_progress() {
        check(
            7,
            1,
            Err(Interrupted::Failed("full".to_owned())),
            &[(10, Checkpoint::Release)],
        )
        .await;
    }
}
