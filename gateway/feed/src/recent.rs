//! What a publisher remembers of the end of its log. Pure.
//!
//! An outbox that was read some time ago may hold events that others have published since, together with newer ones. Appending
//! them would reorder the key. So a publisher reads every batch before its own, leaves out what it has seen there, and uses an
//! outbox only if it remembers all batches that were appended since that outbox was read.

use ringfort_types::event::{EventId, KeyEvent};
use ringfort_types::id::ObjectKey;
use std::collections::HashMap;

/// How many keys a window holds before the next one begins.
const KEYS_MAX: usize = 4_096;

/// A stretch of time in a publisher's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Window(u64);

/// The newest published event of each key in the last two windows.
#[derive(Default)]
pub(crate) struct RecentEvents {
    window: Window,
    oldest: Window,
    current: HashMap<ObjectKey, EventId>,
    previous: HashMap<ObjectKey, EventId>,
}

impl RecentEvents {
    pub(crate) fn window(&self) -> Window {
        self.window
    }

    /// Whether it has every batch that was noted since that window began.
    pub(crate) fn covers(&self, window: Window) -> bool {
        window >= self.oldest
    }

    /// This event of the key is in the log, and so are all before it.
    pub(crate) fn published_through(&self, key: &ObjectKey) -> Option<EventId> {
        self.current.get(key).max(self.previous.get(key)).copied()
    }

    /// Takes in the next batch of the log.
    pub(crate) fn note(&mut self, events: Vec<KeyEvent>) {
        if self.current.len() >= KEYS_MAX {
            self.previous = std::mem::take(&mut self.current);
            (self.oldest, self.window) = (self.window, Window(self.window.0 + 1));
        }
        for KeyEvent { key, event } in events {
            let newest = self.current.entry(key).or_insert(event.id);
            *newest = event.id.max(*newest);
        }
    }

    /// Called after batches were skipped.
    pub(crate) fn restart(&mut self) {
        let window = Window(self.window.0 + 1);
        *self = Self {
            window,
            oldest: window,
            ..Self::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::tests::event;

    #[test]
    fn an_outbox_counts_only_while_all_later_batches_are_remembered() {
        let mut recent = RecentEvents::default();
        let (began, first) = (recent.window(), event("first"));
        recent.note(vec![first.clone()]);
        let mut forgotten = 0;
        for batch in 0..4 {
            recent.note(
                (0..KEYS_MAX)
                    .map(|it| event(&format!("{batch}/{it}")))
                    .collect(),
            );
            let is_known = recent.published_through(&first.key) == Some(first.event.id);
            assert_eq!(recent.covers(began), is_known);
            forgotten += usize::from(!is_known);
        }
        assert_eq!(forgotten, 2);
        let before = recent.window();
        recent.restart();
        assert!(!recent.covers(before) && recent.covers(recent.window()));
    }
}
