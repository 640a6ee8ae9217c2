//! Hands items to a shared job.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use tokio::sync::Notify;

/// The items that wait for the job's next listing.
pub(crate) struct Inbox<K> {
    items: Mutex<BTreeSet<K>>,
    filled: Notify,
}

impl<K: Ord> Inbox<K> {
    pub(crate) const fn new() -> Self {
        Self {
            items: Mutex::new(BTreeSet::new()),
            filled: Notify::const_new(),
        }
    }

    pub(crate) fn extend(&self, more: impl IntoIterator<Item = K>) {
        let mut items = self.items.lock();
        items.extend(more);
        if !items.is_empty() {
            self.filled.notify_one();
        }
    }

    /// Returns once it may have items.
    pub(crate) async fn filled(&self) {
        self.filled.notified().await;
    }

    pub(crate) fn take(&self) -> Vec<K> {
        std::mem::take(&mut *self.items.lock())
            .into_iter()
            .collect()
    }
}
