//! An import's stored state, and how it changes. Pure. The layout of every type here is on disk.

use crate::ImportError;
use ringfort_admin_api::import::{ImportAction, ImportAmount, ImportInfo, ImportState};
use serde::{Deserialize, Serialize};

/// The source of a volume's import is this, followed by the id of MinIO's deployment.
pub(crate) const VOLUME_SCHEME: &str = "minio-volume:";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) source: String,
    pub(crate) account: String,
    pub(crate) started_ms: u64,
    /// The revision of the sealed request, and how many pages it has.
    pub(crate) secrets: (u64, u64),
    pub(crate) free_bytes: Option<u64>,
    /// `None` until the source has been counted.
    pub(crate) total: Option<ImportAmount>,
    pub(crate) goal: Goal,
    pub(crate) phase: Phase,
    pub(crate) pass: PassStats,
    pub(crate) cursor: Cursor,
    pub(crate) error: Option<String>,
}

/// What the operator has asked for last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Goal {
    #[default]
    Sync,
    DryRun,
    Finish {
        force: bool,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// Counts the source.
    #[default]
    Counting,
    /// The dry run: counts the source, and reports what a pass would.
    Inspecting,
    Copying,
    Ready,
    Comparing,
    /// Applies locks, settings and identities.
    Configuring,
    /// Needs no source, and cannot be stopped: clients may already use some buckets.
    Opening,
    Done,
    Cancelling {
        delete_buckets: bool,
    },
    Cancelled,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PassStats {
    pub(crate) number: u64,
    /// The revision of its report. It grows with each pass, also from one import of a name to the next.
    pub(crate) report: u64,
    pub(crate) report_pages: u64,
    pub(crate) started_ms: u64,
    pub(crate) buckets: u64,
    pub(crate) copied: ImportAmount,
    pub(crate) deleted: u64,
    pub(crate) relabelled: u64,
    pub(crate) notes: u64,
    pub(crate) skipped: u64,
    pub(crate) failed: u64,
    /// Of the listings from which it has copied.
    pub(crate) fingerprint: u64,
}

/// How far a phase has got.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub(crate) started_ms: u64,
    pub(crate) after_bucket: Option<String>,
    /// The bucket whose keys are being walked, and the key up to which all are done.
    pub(crate) bucket: Option<(String, Option<String>)>,
    pub(crate) checked: ImportAmount,
    /// Bytes read for later keys.
    pub(crate) bytes_ahead: u64,
    /// The sum of the hashes of all listed histories.
    pub(crate) fingerprint: u64,
}

impl Job {
    /// Whether a gateway should work on it.
    pub(crate) fn has_work(&self) -> bool {
        self.state().is_busy()
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Done | Phase::Cancelled)
    }

    pub(crate) fn is_from_volume(&self) -> bool {
        self.source.starts_with(VOLUME_SCHEME)
    }

    /// Whether clients may have changed its buckets.
    pub(crate) fn has_opened(&self) -> bool {
        matches!(self.phase, Phase::Opening | Phase::Done) && self.goal != Goal::DryRun
    }

    /// Starts this new job, or another pass of `known`. That stays as it is once it has opened its buckets, or if its pass began at
    /// `attempt_ms` and has met no error.
    pub(crate) fn start_on_volume(
        mut self,
        known: Option<Self>,
        attempt_ms: Option<u64>,
    ) -> Result<Self, ImportError> {
        let (goal, now_ms) = (self.goal, self.started_ms);
        match known {
            None => {}
            Some(known) if known.goal == Goal::DryRun => self.pass.report = known.pass.report,
            Some(known) if known.source != self.source || goal == Goal::DryRun => {
                return Err(ImportError::Conflict(
                    "this store belongs to another takeover: give it the volume that it began with, or use a new store",
                ));
            }
            Some(known) if known.has_opened() => return Ok(known),
            Some(known) if Some(known.pass.started_ms) == attempt_ms && known.error.is_none() => {
                return Ok(known);
            }
            Some(known) => (self.started_ms, self.pass) = (known.started_ms, known.pass),
        }
        self.begin_pass(goal, now_ms)
    }

    /// Begins to open the buckets of a volume.
    pub(crate) fn open(mut self, now_ms: u64) -> Result<Self, ImportError> {
        if self.is_from_volume() && self.phase == Phase::Ready && self.error.is_none() {
            self.enter(Phase::Opening, now_ms);
        }
        let incomplete = ImportError::Conflict("the volume's copy is incomplete: start again");
        Some(self).filter(Self::has_opened).ok_or(incomplete)
    }

    /// Starts this new job. If `known` is unfinished, that continues with the new request instead.
    pub(crate) fn start(mut self, known: Option<Self>) -> Result<Self, ImportError> {
        let (goal, now_ms) = (self.goal, self.started_ms);
        if let Some(known) = known {
            // Older revisions may have been deleted already.
            if known.secrets.0 >= self.secrets.0 {
                return Err(ImportError::Conflict(
                    "the import was started twice at once: try again",
                ));
            }
            if known.is_over() || known.goal == Goal::DryRun {
                self.pass.report = known.pass.report;
            } else if goal == Goal::DryRun
                || known.source != self.source
                || known.account != self.account
            {
                return Err(ImportError::Conflict(
                    "another import of this name is unfinished: finish or cancel it, or choose another --name",
                ));
            } else {
                self = Self {
                    secrets: self.secrets,
                    ..known
                };
            }
        }
        self.begin_pass(goal, now_ms)
    }

    pub(crate) fn apply(mut self, action: ImportAction, now_ms: u64) -> Result<Self, ImportError> {
        match (action, self.phase) {
            (ImportAction::Cancel { .. }, Phase::Cancelling { .. } | Phase::Cancelled) => Ok(self),
            (ImportAction::Cancel { delete_buckets }, _) => {
                self.check_can_change()?;
                self.enter(
                    Phase::Cancelling {
                        delete_buckets: delete_buckets.unwrap_or(true),
                    },
                    now_ms,
                );
                Ok(self)
            }
            _ if self.goal == Goal::DryRun => Err(ImportError::Conflict(
                "this is a dry run: start the import without --dry-run",
            )),
            (ImportAction::Finish { .. }, Phase::Opening | Phase::Done) => Ok(self),
            (ImportAction::Finish { force }, _) => self.begin_pass(Goal::Finish { force }, now_ms),
            (ImportAction::Sync, _) => self.begin_pass(Goal::Sync, now_ms),
        }
    }

    /// Ends the phase.
    pub(crate) fn advance(&mut self, now_ms: u64) {
        if matches!(
            self.phase,
            Phase::Counting | Phase::Inspecting | Phase::Copying
        ) {
            self.total = Some(self.cursor.checked);
            self.pass.fingerprint = self.cursor.fingerprint;
        }
        let obstacle = self.obstacle();
        let next = match self.phase {
            _ if obstacle.is_some() => Phase::Ready,
            Phase::Counting => Phase::Copying,
            Phase::Copying if self.goal == Goal::Sync => Phase::Ready,
            Phase::Copying => Phase::Comparing,
            Phase::Comparing => Phase::Configuring,
            Phase::Configuring if self.is_from_volume() => Phase::Ready,
            Phase::Configuring => Phase::Opening,
            Phase::Inspecting | Phase::Opening => Phase::Done,
            Phase::Cancelling { .. } => Phase::Cancelled,
            Phase::Ready | Phase::Done | Phase::Cancelled => self.phase,
        };
        self.enter(next, now_ms);
        self.error = obstacle.map(str::to_owned);
    }

    /// Why the next phase must not begin.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        match self.phase {
            Phase::Counting if self.fits() == Some(false) => Some(
                "the source does not fit: add disks or choose buckets. `ringfort import sync` copies it without this check",
            ),
            _ if self.goal != (Goal::Finish { force: false }) => None,
            Phase::Comparing if self.cursor.fingerprint != self.pass.fingerprint => Some(
                "the source is still changing, so the buckets stay closed: stop its writers, and run `ringfort import finish` again",
            ),
            // The import of a volume asks for consent instead.
            _ if self.is_from_volume() => None,
            Phase::Copying | Phase::Comparing | Phase::Configuring if self.pass.failed > 0 => Some(
                "some items failed, so the buckets stay closed: remove the causes that the report names, and run `ringfort import finish` again",
            ),
            _ => None,
        }
    }

    pub(crate) fn info(&self, name: &str, now_ms: u64) -> ImportInfo {
        let (pass, cursor) = (&self.pass, &self.cursor);
        let mut checked = cursor.checked;
        checked.bytes = checked.bytes.saturating_add(cursor.bytes_ahead);
        let counted = self.total.unwrap_or_default();
        let total = ImportAmount {
            versions: counted.versions.max(checked.versions),
            bytes: counted.bytes.max(checked.bytes),
        };
        let ended_ms = if self.has_work() {
            now_ms
        } else {
            cursor.started_ms
        };
        let is_moving =
            matches!(self.phase, Phase::Copying | Phase::Comparing) && self.error.is_none();
        ImportInfo {
            name: name.to_owned(),
            source: self.source.clone(),
            account: self.account.clone(),
            is_dry_run: self.goal == Goal::DryRun,
            state: self.state(),
            started_ms: self.started_ms,
            pass: pass.number,
            pass_ms: ended_ms.saturating_sub(pass.started_ms),
            buckets: pass.buckets,
            bucket: cursor.bucket.as_ref().map(|it| it.0.clone()),
            total,
            checked: if matches!(self.phase, Phase::Ready | Phase::Done) {
                total
            } else {
                checked
            },
            copied: pass.copied,
            deleted: pass.deleted,
            relabelled: pass.relabelled,
            eta_s: estimate_s(checked, total, now_ms.saturating_sub(cursor.started_ms))
                .filter(|_| is_moving),
            free_bytes: self.free_bytes,
            fits: self.fits(),
            notes: pass.notes,
            skipped: pass.skipped,
            failed: pass.failed,
            error: self.error.clone(),
        }
    }

    /// Always from the start, so that the pass sees every change from before the request.
    fn begin_pass(mut self, goal: Goal, now_ms: u64) -> Result<Self, ImportError> {
        self.check_can_change()?;
        self.goal = goal;
        self.pass = PassStats {
            number: self.pass.number + 1,
            report: self.pass.report + 1,
            started_ms: now_ms,
            buckets: self.pass.buckets,
            ..PassStats::default()
        };
        let first = match (goal, self.total) {
            (Goal::DryRun, _) => Phase::Inspecting,
            (_, None) => Phase::Counting,
            (_, Some(_)) => Phase::Copying,
        };
        self.enter(first, now_ms);
        Ok(self)
    }

    fn check_can_change(&self) -> Result<(), ImportError> {
        if self.is_over() || matches!(self.phase, Phase::Opening | Phase::Cancelling { .. }) {
            return Err(ImportError::Conflict(
                "the import has ended, or is about to: see `ringfort import show`",
            ));
        }
        Ok(())
    }

    fn enter(&mut self, phase: Phase, now_ms: u64) {
        self.phase = phase;
        self.cursor = Cursor {
            started_ms: now_ms,
            ..Cursor::default()
        };
        self.error = None;
    }

    fn fits(&self) -> Option<bool> {
        Some(self.total?.bytes <= self.free_bytes?)
    }

    const fn state(&self) -> ImportState {
        match self.phase {
            Phase::Counting | Phase::Inspecting => ImportState::Scanning,
            Phase::Copying => ImportState::Copying,
            Phase::Ready => ImportState::Ready,
            Phase::Comparing => ImportState::Comparing,
            Phase::Configuring | Phase::Opening => ImportState::Opening,
            Phase::Done => ImportState::Done,
            Phase::Cancelling { .. } => ImportState::Cancelling,
            Phase::Cancelled => ImportState::Cancelled,
        }
    }
}

fn estimate_s(done: ImportAmount, total: ImportAmount, elapsed_ms: u64) -> Option<u64> {
    /// A version's requests take about as long as so many bytes of a body.
    const VERSION_COST_BYTES: u128 = 128 << 10;
    let cost =
        |it: ImportAmount| u128::from(it.versions) * VERSION_COST_BYTES + u128::from(it.bytes);
    let left_ms = (cost(total) - cost(done))
        .checked_mul(elapsed_ms.into())?
        .checked_div(cost(done))?;
    u64::try_from(left_ms.div_ceil(1000)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FINISH: ImportAction = ImportAction::Finish { force: false };

    fn request(source: &str, goal: Goal, revision: u64) -> Job {
        Job {
            source: source.to_owned(),
            goal,
            secrets: (revision, 1),
            free_bytes: Some(100),
            ..Job::default()
        }
    }

    fn job_in(phase: Phase) -> Job {
        Job {
            phase,
            ..request("a", Goal::Sync, 1).start(None).unwrap()
        }
    }

    #[test]
    fn a_source_that_does_not_fit_is_copied_only_on_request() {
        let mut job = job_in(Phase::Counting);
        job.cursor.checked.bytes = 101;
        job.advance(0);
        assert_eq!(
            (job.phase, job.fits(), job.error.is_some()),
            (Phase::Ready, Some(false), true)
        );
        assert_eq!(
            job.apply(ImportAction::Sync, 0).unwrap().phase,
            Phase::Copying
        );
    }

    #[test]
    fn only_the_same_source_continues_an_unfinished_import() {
        let start = |new: Job, phase| {
            new.start(Some(job_in(phase)))
                .ok()
                .map(|it| (it.pass.number, it.pass.report, it.secrets.0))
        };
        assert_eq!(
            start(request("a", Goal::Sync, 2), Phase::Ready),
            Some((2, 2, 2))
        );
        assert_eq!(
            start(request("b", Goal::Sync, 2), Phase::Done),
            Some((1, 2, 2))
        );
        assert_eq!(start(request("b", Goal::Sync, 2), Phase::Ready), None);
        assert_eq!(start(request("a", Goal::DryRun, 2), Phase::Ready), None);
        assert_eq!(start(request("a", Goal::Sync, 0), Phase::Ready), None);
    }

    #[test]
    fn only_the_same_attempt_continues_a_pass_over_a_volume() {
        let new = Job {
            started_ms: 5,
            total: Some(ImportAmount::default()),
            ..request(VOLUME_SCHEME, Goal::Finish { force: false }, 0)
        };
        let mut known = new.clone().start_on_volume(None, Some(5)).unwrap();
        known.advance(6);
        for (attempt_ms, error, phase) in [
            (Some(5), None, Phase::Comparing),
            (Some(5), Some(String::new()), Phase::Copying),
            (Some(7), None, Phase::Copying),
            (None, None, Phase::Copying),
        ] {
            known.error = error;
            let started = new.clone().start_on_volume(Some(known.clone()), attempt_ms);
            assert_eq!(started.unwrap().phase, phase);
        }
    }

    #[test]
    fn nothing_restarts_an_import_once_buckets_open() {
        for job in [Phase::Opening, Phase::Done].map(job_in) {
            assert!(job.clone().apply(ImportAction::Sync, 0).is_err());
            assert!(
                job.clone()
                    .apply(
                        ImportAction::Cancel {
                            delete_buckets: Some(true)
                        },
                        0
                    )
                    .is_err()
            );
            assert_eq!(job.clone().apply(FINISH, 0).unwrap(), job);
        }
        assert!(
            request("a", Goal::DryRun, 1)
                .start(None)
                .unwrap()
                .apply(FINISH, 0)
                .is_err()
        );
    }

    #[test]
    fn the_estimate_counts_bodies_that_are_under_way() {
        let mut job = job_in(Phase::Copying);
        job.total = Some(ImportAmount {
            versions: 1,
            bytes: 4 << 40,
        });
        assert_eq!(job.info("", 10_000).eta_s, None);
        job.cursor.bytes_ahead = 1 << 40;
        assert_eq!(job.info("", 10_000).eta_s, Some(30));
    }
}
