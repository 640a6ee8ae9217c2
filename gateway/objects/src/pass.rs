//! Runs a pass over one bucket or all of them: takes the lease, visits page after page, and saves the cursor.

use crate::Objects;
use ringfort_catalog::{Record, Register};
use ringfort_jobs::{Checkpoint, Interrupted, Lease, LeaseHolder, Step, SteppedJob, run_steps};
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;

/// A background job that works through buckets page by page. After a crash or an error, the pages since the last checkpoint are
/// visited again.
pub trait BucketPass: Sync {
    /// The job's stored record, which holds its lease and its cursor.
    type Record: Record;
    /// The position, and the counts so far.
    type Cursor: Clone + Send + Sync;

    /// Whether the job pauses between pages while clients are active.
    const RESTS: bool = true;

    /// Works on one page, and moves the cursor past what is done. The cursor is saved even after an error.
    fn visit(
        &self,
        cursor: &mut Self::Cursor,
    ) -> impl Future<Output = Result<Step, Interrupted>> + Send;

    /// Returns the lease in the record. It marks which gateway works on the job.
    fn lease(record: &mut Self::Record) -> &mut Lease;

    /// Puts the cursor into the record.
    fn store(&self, record: &mut Self::Record, cursor: &Self::Cursor, is_done: bool);
}

impl Objects {
    /// Writes `record` under a new lease, and works on the pass for a while, as [`run_steps`] does. The record must still have the
    /// lease that was read from the register.
    #[boxed]
    pub async fn run_pass<P: BucketPass>(
        &self,
        pass: &P,
        holder: &LeaseHolder,
        mut register: Register<P::Record>,
        mut record: P::Record,
        cursor: &mut P::Cursor,
    ) -> Result<Step, Interrupted> {
        let lease = P::lease(&mut record);
        *lease = holder.acquire(*lease)?;
        register.save(record).await?;
        run_steps(&PassSteps(self, pass), holder, register, cursor).await
    }
}

struct PassSteps<'a, P>(&'a Objects, &'a P);

impl<P: BucketPass> SteppedJob for PassSteps<'_, P> {
    type Cursor = P::Cursor;
    type Claim = Register<P::Record>;

    fn should_rest(&self) -> bool {
        P::RESTS && self.0.coordinator().clients().should_yield()
    }

    async fn step(&self, cursor: &mut Self::Cursor) -> Result<Step, Interrupted> {
        let lane = match self.should_rest() {
            true => Lane::Repair,
            false => Lane::Metadata,
        };
        lane.scope(self.1.visit(cursor)).await
    }

    async fn save(
        &self,
        register: &mut Self::Claim,
        cursor: &Self::Cursor,
        checkpoint: Checkpoint,
    ) -> Result<(), Interrupted> {
        let mut record = register.record.clone().ok_or(Interrupted::Superseded)?;
        *P::lease(&mut record) = checkpoint.lease();
        let is_done = checkpoint == Checkpoint::Finish;
        self.1.store(&mut record, cursor, is_done);
        register.save(record).await
    }
}
