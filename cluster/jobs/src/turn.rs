//! One turn at a leased job: steps with pauses between them, while the lease is renewed and the cursor saved.

use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// Work that proceeds in steps from a stored cursor. After a crash or an error, the steps since the last checkpoint are repeated.
pub trait LeasedJob: Sync {
    /// The position, and the counts so far.
    type Cursor: Clone + Send + Sync;
    /// The job's record as this process last wrote it.
    type Claim: Send;

    /// Does a piece of work and moves the cursor past it. The cursor is saved even after an error.
    fn step(
        &self,
        cursor: &mut Self::Cursor,
    ) -> impl Future<Output = Result<Step, Interrupted>> + Send;

    /// Stores the cursor and the lease, unless the record has changed.
    fn save(
        &self,
        claim: &mut Self::Claim,
        cursor: &Self::Cursor,
        checkpoint: Checkpoint,
    ) -> impl Future<Output = Result<(), Interrupted>> + Send;
}

/// Whether work is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// There is more.
    More,
    /// The job is complete.
    Done,
}

/// Why a cursor is saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// This process continues.
    Renew,
    /// Any process may continue.
    Release,
    /// The job is complete.
    Finish,
}

/// Why a turn ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interrupted {
    /// Another process has taken over, or the job or its bucket has changed.
    Superseded,
    /// An error, as a sentence. A later turn tries again.
    Failed(String),
}

/// Works on a job whose lease, of length `lease`, has just been taken. The turn ends with the first step after half that time,
/// so that a large job does not keep others waiting. A longer step keeps the lease, and is cancelled if the lease is lost.
///
/// # Errors
/// That of a step or a checkpoint.
pub async fn run_turn<J: LeasedJob>(
    job: &J,
    mut claim: J::Claim,
    cursor: &mut J::Cursor,
    lease: Duration,
) -> Result<Step, Interrupted> {
    let (publish, mut latest) = watch::channel(cursor.clone());
    let work = async { Ok(run_steps(job, cursor, publish, lease / 2).await) };
    // It ends only between two checkpoints: cancelling one would leave the claim out of date.
    let renew = async {
        while timeout(lease / 4, async { while latest.changed().await.is_ok() {} })
            .await
            .is_err()
        {
            let cursor = latest.borrow().clone();
            job.save(&mut claim, &cursor, Checkpoint::Renew).await?;
        }
        Ok::<(), Interrupted>(())
    };
    let (outcome, ()) = tokio::try_join!(work, renew)?;
    let checkpoint = if outcome == Ok(Step::Done) {
        Checkpoint::Finish
    } else {
        Checkpoint::Release
    };
    let saved = job.save(&mut claim, cursor, checkpoint).await;
    outcome.and_then(|step| saved.map(|()| step))
}

async fn run_steps<J: LeasedJob>(
    job: &J,
    cursor: &mut J::Cursor,
    publish: watch::Sender<J::Cursor>,
    length: Duration,
) -> Result<Step, Interrupted> {
    let end = Instant::now() + length;
    while Instant::now() < end {
        let began = Instant::now();
        if Box::pin(job.step(cursor)).await? == Step::Done {
            return Ok(Step::Done);
        }
        publish.send_replace(cursor.clone());
        // Clients come first: stay idle for half of the time.
        sleep(began.elapsed().min(length)).await;
    }
    Ok(Step::More)
}

#[cfg(test)]
mod tests {
    use super::Checkpoint::{Finish, Release, Renew};
    use super::*;
    use parking_lot::Mutex;

    struct Counter {
        step_s: u64,
        /// The result of the step that reaches 10.
        end: Result<Step, Interrupted>,
        saved: Mutex<Vec<(u32, Checkpoint)>>,
    }

    impl LeasedJob for Counter {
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

        async fn save(
            &self,
            claim: &mut u32,
            cursor: &u32,
            checkpoint: Checkpoint,
        ) -> Result<(), Interrupted> {
            *claim = claim.checked_sub(1).ok_or(Interrupted::Superseded)?;
            self.saved.lock().push((*cursor, checkpoint));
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
        assert_eq!(
            run_turn(&job, 3, &mut cursor, Duration::from_secs(100)).await,
            job.end
        );
        assert_eq!(*job.saved.lock(), saved);
        cursor
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_works_half_of_its_time_and_then_releases_the_lease() {
        check(
            0,
            7,
            Ok(Step::More),
            &[(2, Renew), (4, Renew), (4, Release)],
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_step_keeps_its_lease() {
        check(
            9,
            60,
            Ok(Step::Done),
            &[(9, Renew), (9, Renew), (10, Finish)],
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_lease_cancels_the_step() {
        assert_eq!(
            check(0, 500, Err(Interrupted::Superseded), &[(0, Renew); 3]).await,
            0
        );
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_keeps_the_progress() {
        check(
            7,
            1,
            Err(Interrupted::Failed("full".to_owned())),
            &[(10, Release)],
        )
        .await;
    }
}
