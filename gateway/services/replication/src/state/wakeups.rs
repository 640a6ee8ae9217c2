//! The kinds of work at a link, and how one part of a process starts another's at once.

use crate::state::record::LinkName;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use tokio::sync::Notify;

/// A check is an item of its own, so that a long transfer does not delay it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    Send,
    Transfer,
    Check,
}

/// Work that this process has just made, and that need not wait for the next survey.
#[derive(Default)]
pub(crate) struct Wakeups {
    pub(crate) items: Mutex<BTreeSet<(LinkName, Task)>>,
    pub(crate) added: Notify,
}

impl Wakeups {
    pub(crate) fn add(&self, name: &LinkName, task: Task) {
        self.items.lock().insert((name.clone(), task));
        self.added.notify_one();
    }
}
