//! What a tier holds, and what waits for it. Any process gives the same answer, because it comes from the ledger.

use super::Tiers;
use super::compare::{Comparison, LossState};
use super::ledger::{bodies_prefix, parse_name};
use super::queue::{Queue, Task};
use super::scan::last_comparison;
use ringfort_admin_api::tier::TierCheck;
use ringfort_catalog::{CatalogError, DefinitionError, DefinitionKind as _};

const PAGE: usize = 1_000;
/// A larger tier reports the figures of its last scan.
const COUNTED_MAX: u64 = 10_000;
/// How many tasks of each queue are asked for their last error.
const TASKS_READ: usize = 8;

/// The state of a tier.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TierStatus {
    /// The bodies in it, including those on their way and those that wait for deletion.
    pub bodies: u64,
    /// Their size.
    pub bytes: u64,
    /// The versions that wait to move into it or out of it, up to 1,000.
    pub moves_waiting: u64,
    /// The restores and expirations that are due, up to 1,000.
    pub restores_waiting: u64,
    /// Whether a scan is running or requested.
    pub is_scanning: bool,
    /// When the last scan ended, in milliseconds since 1970.
    pub scanned_ms: Option<u64>,
    /// The bodies whose version is unknown, as after a recovery or a rollback. They are never deleted.
    pub stranded: u64,
    /// How many checks of the last scan failed.
    pub failed: u64,
    /// Why a waiting task, this process's last call or the last scan has failed.
    pub last_error: Option<String>,
    /// The buckets with bodies here that have another name than in the last metadata backup.
    pub unsaved_buckets: Vec<String>,
    /// What the last scan has found out about the bodies, unless a part of it compared nothing.
    pub check: Option<TierCheck>,
}

impl Tiers {
    /// The state of a tier.
    pub async fn status(&self, name: &str) -> Result<TierStatus, DefinitionError> {
        self.definitions().require(name).await?;
        let register = self.scan_record(name).await?;
        let record = register.value().cloned().unwrap_or_default();
        let (scanned, scanned_ms) = record.finished.unzip();
        let scanned = scanned.unwrap_or_default();
        let (bodies, bytes) = match self.count_bodies(name).await? {
            (bodies, bytes) if bodies < COUNTED_MAX => (bodies, bytes),
            counted => counted.max((scanned.bodies, scanned.bytes)),
        };
        let comparison = last_comparison(&register);
        let check = match comparison.filter(|it| it.entries == scanned.bodies || it.missing > 0) {
            Some(comparison) => self.current_check(name, comparison).await,
            None => None,
        };
        let (moves_waiting, of_moves) = self.count_tasks(name, Queue::Moves).await?;
        let (restores_waiting, of_restores) = self.count_tasks(name, Queue::Restores).await?;
        let of_calls = self
            .stores()
            .cached_client(name)
            .and_then(|it| it.last_error());
        Ok(TierStatus {
            bodies,
            bytes,
            moves_waiting,
            restores_waiting,
            is_scanning: record.running.is_some() || scanned_ms.is_none(),
            scanned_ms,
            stranded: scanned.stranded,
            failed: scanned.failed,
            last_error: of_restores.or(of_moves).or(of_calls).or(scanned.last_error),
            unsaved_buckets: self.stores().unsaved_buckets(name).await?,
            check,
        })
    }

    /// Losses end as soon as their versions are deleted or accepted. If there were too many to tell, the next scan decides.
    async fn current_check(&self, tier: &str, comparison: Comparison) -> Option<TierCheck> {
        let mut missing = comparison.missing;
        if missing > 0 {
            match self.follow_losses(tier, &comparison).await {
                Ok(LossState::Settled) if comparison.names_all_losses() => missing = 0,
                Ok(LossState::Settled) => return None,
                Ok(LossState::Logged | LossState::Unlogged) => {}
                Err(error) => tracing::debug!(?error, "cannot tell whether losses are settled"),
            }
        }
        Some(TierCheck {
            intact: comparison.intact,
            sampled: comparison.sampled,
            missing,
            hidden_rules: comparison.hidden_rules,
        })
    }

    async fn count_bodies(&self, tier: &str) -> Result<(u64, u64), CatalogError> {
        let prefix = bodies_prefix(tier);
        let mut after = None::<String>;
        let mut bodies = 0;
        let mut bytes = 0_u64;
        loop {
            let listed = self.catalog.ledger_names(&prefix, after.as_deref(), PAGE);
            let (mut names, has_more) = listed.await?;
            for (_, size) in names.iter().filter_map(|name| parse_name(name)) {
                bodies += 1;
                bytes = bytes.saturating_add(size);
            }
            if !has_more || bodies >= COUNTED_MAX {
                return Ok((bodies, bytes));
            }
            after = names.pop();
        }
    }

    async fn count_tasks(
        &self,
        tier: &str,
        queue: Queue,
    ) -> Result<(u64, Option<String>), CatalogError> {
        let (names, _) = self.due_tasks((tier, queue), None, PAGE).await?;
        let count = names.len() as u64;
        for name in names.into_iter().take(TASKS_READ) {
            let register = self.catalog.ledger_register::<Task>(name).await?;
            if let Some(why) = register.value().and_then(|it| it.last_error.clone()) {
                return Ok((count, Some(why)));
            }
        }
        Ok((count, None))
    }
}
