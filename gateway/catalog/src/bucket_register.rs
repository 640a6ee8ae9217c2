//! The state transitions of a bucket's register. Whoever finds an unfinished transition completes it.
//!
//! Start from Live at generation g. A removal writes Deleting at g + 1 and raises that generation: from then on, no node accepts
//! a request that was checked under g. Only then can the emptiness check be trusted. The register then becomes a tombstone, or
//! Raising at g + 2, which becomes Live once g + 2 is raised.

use super::Catalog;
use super::error::CatalogError;
use super::record::{BucketPhase, BucketRecord};
use super::registers::{ATTEMPTS_MAX, Register, unless_lost};
use ringfort_coordinator::{BucketRef, ReadError, WriteError};
use ringfort_ring::id::{Era, Generation};
use ringfort_s3::names::BucketName;
use ringfort_types::catalog::{GENERATIONS_OF_AN_ERA, first_generation};
use ringfort_wire::task::boxed;

/// The result of trying to advance a register by one step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StepOutcome {
    /// The step was taken, by this caller or another.
    Taken,
    /// The bucket is being removed, and it is not yet known whether it holds an object. Call again to continue.
    Looking,
}

/// The prefix of the names of bucket registers.
pub(super) const PREFIX: &str = ringfort_types::catalog::BUCKET_PREFIX;

/// The register of a bucket.
pub(super) fn register_name(name: &BucketName) -> String {
    format!("{PREFIX}{}", name.as_str())
}

/// The bucket of a register.
pub(super) fn bucket_name(register: &str) -> Option<BucketName> {
    BucketName::parse(register.strip_prefix(PREFIX)?).ok()
}

pub(super) fn reference(record: &BucketRecord) -> BucketRef {
    BucketRef {
        id: record.id,
        generation: record.generation,
        shard_count: record.shard_count,
        ..BucketRef::SYSTEM
    }
}

/// The record that begins a removal.
pub(super) fn deleting(record: &BucketRecord) -> BucketRecord {
    BucketRecord {
        phase: BucketPhase::Deleting,
        generation: next(record.generation),
        ..record.clone()
    }
}

/// The record that begins raising the next generation: to cancel a removal, or to change how requests are checked.
pub(super) fn raising(record: &BucketRecord) -> BucketRecord {
    BucketRecord {
        phase: BucketPhase::Raising,
        generation: next(record.generation),
        ..record.clone()
    }
}

fn live(record: &BucketRecord) -> BucketRecord {
    BucketRecord {
        phase: BucketPhase::Live,
        ..record.clone()
    }
}

fn next(generation: Generation) -> Generation {
    Generation(generation.0.saturating_add(1))
}

/// The record with a generation of this era, higher than any that a node may hold for the bucket.
///
/// A repeated raise must stay within the era. If it reached a later one, and that era's recovery lost the record, garbage collection
/// would take the bucket for removed. But a stored record may be that high already, so one of this era still gets a step.
fn overtaking(record: &BucketRecord, era: Era) -> BucketRecord {
    let step = match record.generation.0.checked_sub(first_generation(era).0) {
        None => GENERATIONS_OF_AN_ERA,
        Some(used) if used % GENERATIONS_OF_AN_ERA < GENERATIONS_OF_AN_ERA / 2 => 4_096,
        Some(_) => 1,
    };
    let past = record.generation.0.saturating_add(step);
    let phase = match record.phase {
        BucketPhase::Live | BucketPhase::Raising => BucketPhase::Raising,
        BucketPhase::Deleting | BucketPhase::Moving => record.phase,
    };
    BucketRecord {
        phase,
        generation: Generation(past).max(first_generation(era)),
        ..record.clone()
    }
}

/// Whether the error only means that a concurrent change won.
pub(super) fn is_changed(error: &CatalogError) -> bool {
    matches!(
        error,
        CatalogError::Read(ReadError::BucketChanged)
            | CatalogError::Write(WriteError::BucketChanged)
    )
}

impl Catalog {
    /// The bucket's register once it is Live or empty. Completes any unfinished transition first.
    #[boxed]
    pub(super) async fn settled_bucket(
        &self,
        name: &BucketName,
    ) -> Result<Register<BucketRecord>, CatalogError> {
        let register = register_name(name);
        for _ in 0..ATTEMPTS_MAX {
            let found: Register<BucketRecord> = self.registers.read(&register).await?;
            match &found.record {
                None => return Ok(found),
                Some(record) if record.phase == BucketPhase::Live => return Ok(found),
                // The caller that is removing it continues the scan; others do not wait for that.
                Some(record) => match self.advance_bucket(&found, record).await? {
                    StepOutcome::Taken => {}
                    StepOutcome::Looking => return Err(CatalogError::Busy),
                },
            }
        }
        Err(CatalogError::Busy)
    }

    /// Refuses a change that could not finish now. Call it before replacing the live `record` with one of the next generation:
    /// from then on, the bucket serves no key until all of its partitions have stored that generation.
    pub(super) async fn check_can_raise(&self, record: &BucketRecord) -> Result<(), CatalogError> {
        match self.coordinator.check_writable(reference(record)).await {
            // If another change has won, the caller's write of the register fails.
            Ok(()) | Err(WriteError::BucketChanged) => Ok(()),
            Err(WriteError::NotEnoughReplicas(why)) => Err(WriteError::NotEnoughReplicas(format!(
                "bucket {} is unchanged, because some of its partitions take no writes. Try again when \
                 `ringfort status` shows a quorum for all of them ({why})",
                record.name
            ))
            .into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Raises every bucket's generation above any that nodes may hold. A register may have been rolled back when a majority of
    /// its replicas was abandoned, and nodes that hold a higher generation would refuse its requests forever. Returns the number
    /// of buckets. Safe to repeat.
    ///
    /// # Errors
    /// If a register or a node could not be reached. The buckets before it are done.
    #[boxed]
    pub async fn raise_generations(&self, is_restore: bool) -> Result<usize, CatalogError> {
        let mut count = 0;
        for register in self.registers.all_names(PREFIX).await? {
            count += usize::from(unless_lost(self.overtake(&register, is_restore).await)?);
        }
        Ok(count)
    }

    /// The era that the cluster is in.
    pub(super) fn era(&self) -> Era {
        let layout = self.coordinator.layout();
        layout.map(|layout| layout.era).unwrap_or_default()
    }

    async fn overtake(&self, register: &str, is_restore: bool) -> Result<bool, CatalogError> {
        let Some(name) = bucket_name(register) else {
            return Ok(false);
        };
        for _ in 0..ATTEMPTS_MAX {
            let found: Register<BucketRecord> = self.registers.read(register).await?;
            let Some(record) = &found.record else {
                return Ok(false);
            };
            // Every node tries this at each start. A restore skips many eras, so a generation of the current era shows that this
            // bucket has already been handled.
            if is_restore && record.generation >= first_generation(self.era()) {
                return Ok(false);
            }
            let next = overtaking(record, self.era()).with_recovery_hold(record.generation);
            if next.had_feed() {
                // The recovery may have lost that register.
                self.register_feed(&next).await?;
            }
            if found.swap(Some(&next)).await? {
                self.forget_bucket(&name);
                return self.settled_bucket(&name).await.map(|_| true);
            }
        }
        Err(CatalogError::Busy)
    }

    /// Advances a register that is between two states by one step. Losing the race to another caller is not an error.
    #[boxed]
    pub(super) async fn advance_bucket(
        &self,
        found: &Register<BucketRecord>,
        record: &BucketRecord,
    ) -> Result<StepOutcome, CatalogError> {
        match self.step(found, record).await {
            Err(error) if is_changed(&error) => Ok(StepOutcome::Taken),
            done => done,
        }
    }

    async fn step(
        &self,
        found: &Register<BucketRecord>,
        record: &BucketRecord,
    ) -> Result<StepOutcome, CatalogError> {
        let next = match record.phase {
            BucketPhase::Moving if self.write_moved(found, record).await? => None,
            BucketPhase::Live | BucketPhase::Moving => return Ok(StepOutcome::Taken),
            BucketPhase::Raising => {
                self.coordinator
                    .raise(reference(record), record.generation)
                    .await?;
                Some(live(record))
            }
            BucketPhase::Deleting => {
                self.coordinator
                    .raise(reference(record), record.generation)
                    .await?;
                // A closed bucket holds only copies, and goes with them.
                if record.is_closed() {
                    None
                } else {
                    match self.look_for_objects(record).await? {
                        None => return Ok(StepOutcome::Looking),
                        Some(holds) => holds.then(|| raising(record)),
                    }
                }
            }
        };
        if next.is_none() && record.had_feed() {
            // Its last events are published and delivered with these settings.
            self.register_feed(record).await?;
        }
        if let Err(error) = found.swap(next.as_ref()).await {
            // A race can leave the outcome unknown. If the register has moved on, it does not matter who took the step.
            let register = format!("{PREFIX}{}", record.name);
            let current = self.registers.read::<BucketRecord>(&register).await;
            if !current.is_ok_and(|it| it.version != found.version) {
                return Err(error);
            }
        }
        Ok(StepOutcome::Taken)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::failure::refusal;
    use crate::testing::{OneNode, bucket};
    use ringfort_types::id::BucketId;

    #[tokio::test(start_paused = true)]
    async fn a_change_that_the_next_lookup_finishes_is_not_told_as_refused() {
        for deletes in [false, true] {
            let (node, new) = (OneNode::default(), bucket("bucket", "root"));
            let (catalog, tags) = (node.catalog(), Default::default());
            let created = catalog.create_bucket(&new.name, "root", &tags, None, &new.sharing);
            created.await.unwrap();
            let before = catalog.bucket_fresh(&new.name).await.unwrap().unwrap();
            node.set_room(Some(1));
            let changed = match deletes {
                true => catalog.delete_bucket(&before).await,
                false => catalog.expire_older_versions(&before, 1).await,
            };
            node.set_room(None);
            let after = catalog.bucket_fresh(&new.name).await.unwrap();
            assert!(after.is_none_or(|it| it.reference.generation > before.reference.generation));
            let told = refusal(&changed.unwrap_err().into());
            assert!(told.message.contains("may have been applied"), "{told:?}");
        }
    }

    fn record() -> BucketRecord {
        BucketRecord {
            id: BucketId([1; 16]),
            name: "bucket".to_owned(),
            owner: "a".to_owned(),
            created_ms: 1,
            region: "r".to_owned(),
            shard_count: 16,
            generation: Generation(4),
            phase: BucketPhase::Live,
            extensions: vec![(1, vec![2])].into(),
        }
    }

    #[test]
    fn a_removal_taken_back_is_two_generations_on_and_otherwise_the_same() {
        let begun = deleting(&record());
        assert_eq!(
            (begun.generation, begun.phase),
            (Generation(5), BucketPhase::Deleting)
        );
        let back = raising(&begun);
        assert_eq!(
            (back.generation, back.phase),
            (Generation(6), BucketPhase::Raising)
        );
        let expected = BucketRecord {
            generation: Generation(6),
            ..record()
        };
        assert_eq!(live(&back), expected);
    }

    #[test]
    fn repeated_raises_stay_within_their_era() {
        let raised = (0..10_000).fold(record(), |it, _| overtaking(&it, Era(1)));
        assert!(raised.generation < first_generation(Era(2)));
    }

    #[test]
    fn what_overtakes_is_raised_before_it_is_live_and_a_removal_goes_on() {
        let next = overtaking(&record(), Era(1));
        assert_eq!(next.phase, BucketPhase::Raising);
        assert!(next.generation.0 > record().generation.0 + 1_000);
        assert!(overtaking(&record(), Era(9)).generation >= first_generation(Era(9)));
        assert_eq!(
            overtaking(&deleting(&record()), Era(1)).phase,
            BucketPhase::Deleting
        );
    }

    #[test]
    fn a_node_finds_the_id_in_a_record() {
        let bytes = crate::record::encode(&record());
        let id = ringfort_types::catalog::bucket_id(&bytes);
        assert_eq!(id, Some(record().id));
    }

    #[test]
    fn a_register_names_its_bucket() {
        let name = BucketName::parse("a-bucket").unwrap();
        assert_eq!(bucket_name(&register_name(&name)), Some(name));
        assert_eq!(bucket_name("key/AK"), None);
    }
}
