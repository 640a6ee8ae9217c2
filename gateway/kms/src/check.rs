//! Confirms that every generation is still at its source: on a schedule in each gateway, and whenever the health report asks.
//!
//! Vault is asked once per generation and cache time, which is what reading an object of each would cost.

use crate::error::KmsError;
use crate::kms::Kms;
use crate::registry::KeyVersion;
use crate::secret_key::Fingerprint;
use crate::status::{GenerationStatus, KmsStatus};
use parking_lot::Mutex;
use ringfort_jobs::report;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// The job that runs [`Kms::keep_checking`].
pub const CHECK_KEYS_JOB: &str = "check-keys";

/// Checks ask Vault for so many generations at once, and for one more after each `VAULT_CHECK_EVERY`, however often they run.
/// Those that have waited longest come first.
const VAULT_CHECKS_MAX: u32 = 1_000;
const VAULT_CHECK_EVERY: Duration = Duration::from_millis(250);
/// After a failure.
const RETRY_EVERY: Duration = Duration::from_secs(5);
/// Checks that nobody has asked for take at most this share of the time.
const DUTY_CYCLE: u32 = 20;
const OVERDUE_AFTER: Duration = Duration::from_mins(15);
/// Other processes retry, and report the result, within this time.
const REPAIR_SPREADS_WITHIN: Duration = Duration::from_secs(12);

/// How old the evidence of a check may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Every source is asked now, as far as the budget for Vault allows.
    Now,
    /// For callers that poll. Vault's answers may be as old as the cache time.
    Recent,
}

/// What the checks of this process have found.
#[derive(Default)]
pub(crate) struct Checks {
    /// Whether the scheduled check runs here, as it does in every process that serves S3.
    is_scheduled: AtomicBool,
    changed: Notify,
    state: Mutex<CheckState>,
}

#[derive(Default)]
struct CheckState {
    /// The last result, and until when it serves callers that poll.
    last: Option<(KmsStatus, Instant)>,
    /// When the first of the checks began that have not ended with a result.
    pending_since: Option<Instant>,
    is_failing: bool,
    repaired: Option<Instant>,
    vault: BTreeMap<Fingerprint, VaultAnswer>,
    /// When the budget for Vault is whole again.
    budget_whole: Option<Instant>,
}

struct VaultAnswer {
    asked: Instant,
    error: Option<KmsError>,
}

impl Checks {
    /// A record or the key file has changed, so the last result is out of date.
    pub(crate) fn note_change(&self) {
        self.state.lock().last = None;
        self.changed.notify_one();
    }

    /// Other processes may still report the retired generations as missing.
    pub(crate) fn note_retirement(&self) {
        self.state.lock().repaired = Some(Instant::now());
        self.note_change();
    }

    fn recent(&self) -> Option<KmsStatus> {
        let state = self.state.lock();
        let (status, until) = state.last.as_ref()?;
        (Instant::now() < *until).then(|| status.clone())
    }

    fn store(&self, status: &KmsStatus, took: Duration) {
        let mut state = self.state.lock();
        let is_failing = status.failures().next().is_some();
        if state.is_failing && !is_failing {
            state.repaired = Some(Instant::now());
        }
        if state.is_failing != is_failing {
            self.changed.notify_one();
        }
        state.is_failing = is_failing;
        state.pending_since = None;
        state.last = Some((status.clone(), Instant::now() + took * DUTY_CYCLE));
    }
}

impl Kms {
    /// Checks all generations that are not retired. Changes nothing.
    ///
    /// # Errors
    /// If the records cannot be read.
    #[boxed]
    pub async fn check(&self, freshness: Freshness) -> Result<KmsStatus, KmsError> {
        let began = Instant::now();
        if freshness == Freshness::Recent
            && let Some(status) = self.checks.recent()
        {
            return Ok(status);
        }
        self.checks.state.lock().pending_since.get_or_insert(began);
        let mut status = self.locate_all().await?;
        status.generations.retain(|it| !it.generation.is_retired);
        let took = began.elapsed();
        self.confirm_in_vault(&mut status, freshness).await;
        self.checks.store(&status, took);
        Ok(status)
    }

    /// Checks the keys once per cache time, and at once when something has changed. The job fails while this gateway cannot get a
    /// generation. Never returns.
    #[boxed]
    pub async fn keep_checking(&self) {
        self.checks.is_scheduled.store(true, Ordering::Relaxed);
        self.checks.state.lock().last = None;
        loop {
            let began = Instant::now();
            let is_settled = match self.check(Freshness::Recent).await {
                Ok(status) => {
                    // Nodes that are away have a finding of their own.
                    let errors = status.failures().filter_map(|it| it.error.as_ref());
                    let mut errors = errors.filter(|it| !matches!(it, KmsError::Cluster(_)));
                    if let Some(error) = errors.next() {
                        report::error(error);
                    }
                    report::pass_finished();
                    let is_checked = status.generations.iter().all(|it| it.is_checked);
                    is_checked && status.failures().next().is_none()
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot check the KMS keys");
                    false
                }
            };
            let pause = match is_settled {
                true => self.cache_time,
                false => (began.elapsed() * DUTY_CYCLE).clamp(RETRY_EVERY, 6 * RETRY_EVERY),
            };
            // The only error is that nothing has changed.
            let _ = timeout(pause, self.checks.changed.notified()).await;
        }
    }

    /// Whether this process has just seen a missing key come back or retire, so that the reports of others may be out of date.
    pub fn is_just_repaired(&self) -> bool {
        let repaired = self.checks.state.lock().repaired;
        repaired.is_some_and(|at| at.elapsed() < REPAIR_SPREADS_WITHIN)
    }

    /// Whether checks have ended without a result for too long.
    pub fn is_check_overdue(&self) -> bool {
        let since = self.checks.state.lock().pending_since;
        since.is_some_and(|at| at.elapsed() > OVERDUE_AFTER)
    }

    /// A gateway needs every key. Another process need not have the key file or Vault.
    pub(crate) fn must_reach(&self, key: &KeyVersion) -> bool {
        self.checks.is_scheduled.load(Ordering::Relaxed) || self.sources.is_configured(key.source())
    }

    async fn confirm_in_vault(&self, status: &mut KmsStatus, freshness: Freshness) {
        let began = Instant::now();
        let due = self.due_in_vault(status, freshness);
        let answers = self.ask_vault(due).await;
        let mut state = self.checks.state.lock();
        for (fingerprint, error) in answers {
            let asked = began;
            state
                .vault
                .insert(fingerprint, VaultAnswer { asked, error });
        }
        for generation in status.generations.iter_mut().filter(|it| !it.is_checked) {
            if let Some(answer) = state.vault.get(&generation.generation.key.fingerprint) {
                generation.error.clone_from(&answer.error);
                // Beyond the bound, a generation waits for a later check.
                generation.is_checked =
                    answer.error.is_some() || answer.asked.elapsed() < 3 * self.cache_time;
                if generation.is_checked {
                    status.oldest_answer = status.oldest_answer.min(answer.asked);
                }
            }
        }
    }

    fn due_in_vault(&self, status: &KmsStatus, freshness: Freshness) -> Vec<KeyVersion> {
        let (mut state, now) = (self.checks.state.lock(), Instant::now());
        let answer = |key: &KeyVersion| state.vault.get(&key.fingerprint);
        let is_due = |key: &&KeyVersion| {
            let is_recent = answer(key).is_some_and(|it| {
                let max_age = it.error.as_ref().map_or(self.cache_time, |_| RETRY_EVERY);
                it.asked.elapsed() < max_age
            });
            freshness == Freshness::Now || !is_recent
        };
        let unchecked = status.generations.iter().filter(|it| !it.is_checked);
        let keys = unchecked.map(|it| &it.generation.key);
        let mut due: Vec<_> = keys.filter(is_due).cloned().collect();
        due.sort_by_key(|key| answer(key).map(|it| it.asked));
        let mut whole = state.budget_whole.map_or(now, |at| at.max(now));
        let limit = now + VAULT_CHECK_EVERY * VAULT_CHECKS_MAX;
        due.retain(|_| {
            let is_affordable = whole < limit;
            if is_affordable {
                whole += VAULT_CHECK_EVERY;
            }
            is_affordable
        });
        state.budget_whole = Some(whole);
        due
    }
}

impl KmsStatus {
    /// The generations that this process needs, and cannot get.
    fn failures(&self) -> impl Iterator<Item = &GenerationStatus> {
        let generations = self.generations.iter();
        generations.filter(|it| it.is_needed_here && it.error.is_some())
    }
}
