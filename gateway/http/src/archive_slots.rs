//! Limits the archives that batch uploads hold in memory. No account gets all slots, because it may send slowly or be throttled.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

pub(crate) const ARCHIVES_MAX: usize = 4;

pub(crate) struct ArchiveSlots {
    all: Arc<Semaphore>,
    by_account: Mutex<BTreeMap<String, Arc<Semaphore>>>,
}

impl ArchiveSlots {
    pub(crate) fn new(count: usize) -> Self {
        Self {
            all: Arc::new(Semaphore::new(count)),
            by_account: Mutex::default(),
        }
    }

    /// Waits for a slot. A request beyond its account's share does not stand in line before those of other accounts.
    pub(crate) async fn acquire(
        &self,
        account: &str,
    ) -> Result<[OwnedSemaphorePermit; 2], AcquireError> {
        let own = self.share_of(account).acquire_owned().await?;
        Ok([own, Arc::clone(&self.all).acquire_owned().await?])
    }

    fn share_of(&self, account: &str) -> Arc<Semaphore> {
        let mut shares = self.by_account.lock();
        shares.retain(|_, share| Arc::strong_count(share) > 1);
        let share = shares.entry(account.to_owned());
        Arc::clone(share.or_insert_with(|| Arc::new(Semaphore::new(ARCHIVES_MAX - 1))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[test]
    fn one_account_leaves_a_slot_to_the_others() {
        let slots = ArchiveSlots::new(ARCHIVES_MAX);
        let take = |account| slots.acquire(account).now_or_never();
        let slow: Vec<_> = (0..10).filter_map(|_| take("slow")).collect();
        let other = take("other");
        assert!(other.is_some() && take("third").is_none());
        drop(slow);
        assert!(take("third").is_some());
    }
}
