//! Checks that a tier's new endpoint, bucket or prefix leads to the bodies that versions need.

use super::Tiers;
use super::ledger::{EntryVerdict, LedgerEntry, bodies_prefix};
use futures_util::FutureExt as _;
use futures_util::future::{join_all, try_join_all};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{AllowedAccounts, DefinitionError};
use ringfort_coordinator::ReadError;
use ringfort_objects::tier_store::TierDefinition;
use ringfort_types::manifest::ObjectHead;
use std::sync::Arc;

/// How many entries are judged at once.
const PAGE: usize = 32;
/// The samples begin at each of these. A copy that was cut short lacks the last ones.
const FIRST_DIGITS: &str = "0123456789abcdef";

impl Tiers {
    /// Refuses a place that may lack a body which the old one has. Returns `false` if no version needs any.
    pub(super) async fn check_place(
        &self,
        name: &str,
        old: Option<&TierDefinition>,
        new: &TierDefinition,
    ) -> Result<bool, DefinitionError> {
        let heads = self.sample(name).await?;
        if heads.is_empty() {
            return Ok(false);
        }
        let at_new = self.probe_all(name, new, &heads).await;
        let mut at_old = Vec::new();
        if let Some(old) = old {
            at_old = self.probe_all(name, old, &heads).await;
            // Samples do not vouch for a copy of everything, so a place that works is not given up.
            let is_moved = (&old.bucket, &old.prefix) != (&new.bucket, &new.prefix);
            if is_moved && at_old.iter().all(Result::is_ok) {
                return Err(DefinitionError::InUse(format!(
                    "the tier {name} holds objects, so its bucket and prefix must stay: bring it home first"
                )));
            }
        }
        let has_any = at_new.iter().any(Result::is_ok);
        for (index, found) in at_new.into_iter().enumerate() {
            let was_lost = matches!(at_old.get(index), Some(Err(ReadError::Corrupt(_))));
            if let Some(why) = found.err().filter(|_| !(was_lost && has_any)) {
                return Err(DefinitionError::Invalid(format!(
                    "the endpoint, bucket and prefix must lead to the tier's objects, but {why}"
                )));
            }
        }
        Ok(true)
    }

    /// Whether a version needs any of the store's objects, or a body is on its way in or out.
    pub(super) async fn is_needed(&self, name: &str) -> Result<bool, DefinitionError> {
        let (found, is_busy) = self.find_needed(bodies_prefix(name)).await?;
        Ok(found.is_some() || is_busy)
    }

    async fn sample(&self, name: &str) -> Result<Vec<ObjectHead>, OperationError> {
        let mut heads = Vec::new();
        for digit in FIRST_DIGITS.chars() {
            let prefix = format!("{}{digit}", bodies_prefix(name));
            heads.extend(self.find_needed(prefix).await?.0);
        }
        Ok(heads)
    }

    /// The first version that needs an object among the entries with a prefix, and whether any before it is busy.
    async fn find_needed(
        &self,
        prefix: String,
    ) -> Result<(Option<ObjectHead>, bool), OperationError> {
        let mut after = None::<String>;
        let mut is_busy = false;
        loop {
            let listed = self.catalog.ledger_names(&prefix, after.as_deref(), PAGE);
            let (names, has_more) = listed.await?;
            after = names.last().cloned();
            let verdicts: Vec<_> = names
                .into_iter()
                .map(|it| self.judge_name(it).boxed())
                .collect();
            for verdict in try_join_all(verdicts).await? {
                match verdict {
                    // An empty body has no object.
                    EntryVerdict::Needed(head) if head.size > 0 => {
                        return Ok((Some(*head), is_busy));
                    }
                    EntryVerdict::Busy => is_busy = true,
                    EntryVerdict::Needed(_) | EntryVerdict::Garbage | EntryVerdict::Stranded => {}
                }
            }
            if !has_more {
                return Ok((None, is_busy));
            }
        }
    }

    async fn judge_name(&self, name: String) -> Result<EntryVerdict, OperationError> {
        let register = self.catalog.ledger_register::<LedgerEntry>(name).await?;
        match register.value() {
            Some(entry) => self.judge(entry).await,
            None => Ok(EntryVerdict::Garbage),
        }
    }

    async fn probe_all(
        &self,
        name: &str,
        definition: &TierDefinition,
        heads: &[ObjectHead],
    ) -> Vec<Result<(), ReadError>> {
        let probes: Vec<_> = heads
            .iter()
            .map(|it| self.probe_body(name, definition, it).boxed())
            .collect();
        join_all(probes).await
    }

    /// Checks that a definition leads to a version's body: every segment has its length, and the last chunk its digest.
    async fn probe_body(
        &self,
        name: &str,
        definition: &TierDefinition,
        head: &ObjectHead,
    ) -> Result<(), ReadError> {
        let client =
            self.stores()
                .new_client(name.to_owned(), AllowedAccounts::All, definition.clone());
        let client = Arc::new(client.map_err(|why| ReadError::TierUnavailable(why.to_string()))?);
        let Some(body) = head.tiered() else {
            return Ok(());
        };
        let remote = client.open_body(&body, head.size).await?;
        remote.probe().await?;
        let count = remote.list.chunks.len();
        let last = count.saturating_sub(1)..count;
        remote.verify(self.coordinator(), last).await
    }
}
