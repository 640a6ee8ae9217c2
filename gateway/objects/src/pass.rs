//! Runs a background job's pass over one bucket or all buckets. It takes the job's lease so that other gateways do not duplicate
//! the work, processes page after page, and saves its progress.

use crate::Objects;
use ringfort_catalog::{Record, Register};
use ringfort_jobs::{Checkpoint, Interrupted, Lease, LeaseHolder, Step, SteppedJob, run_steps};
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;

/// A background job that works through buckets page by page. After a crash or an error, the pages since the last checkpoint are
/// visited again.
pub trait BucketPass: Sync {
    /// The job's stored state, which says which gateway is working on the job (the lease) and how far it has got (the cursor).
    type Record: Record;
    /// The job's progress: where to continue, and its statistics so far.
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

    /// Copies the progress in `cursor` into the job's stored state, `record`.
    fn store(&self, record: &mut Self::Record, cursor: &Self::Cursor, is_done: bool);
}

impl Objects {
    /// Claims a background job for this gateway, and then runs the job for a while with [`run_steps`].
    ///
    /// The claim saves `record` with a new lease, which marks this gateway as the job's worker. Pass `record` with the lease that
    /// was read from `register`, because that lease shows whether another gateway is still working on the job.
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
