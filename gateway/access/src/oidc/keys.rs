//! The cached keys of a provider. Pure: the time is passed in.
//!
//! An unknown key may be new, so the provider is asked. But made-up key ids must not cause one fetch per token.

use super::jwt::ProviderKey;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// After this the keys are fetched again: a withdrawn key must not stay valid for long.
pub(super) const FRESH_FOR: Duration = Duration::from_mins(15);
/// How long keys stay valid if the provider does not answer.
const GOOD_FOR: Duration = Duration::from_hours(6);
/// The most fetches in each span.
const ASKED_MAX: usize = 5;
const SPAN: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct KeySetCache {
    known: Option<(Instant, Vec<ProviderKey>)>,
    /// When the provider was asked last.
    asked: VecDeque<Instant>,
    /// When the last finished fetch began, successful or not.
    answered: Option<Instant>,
}

pub(super) enum KeyLookup {
    Fresh(ProviderKey),
    /// Valid only if the provider cannot be asked.
    Old(ProviderKey),
    Nothing,
}

impl KeyLookup {
    pub(super) fn key(self) -> Option<ProviderKey> {
        match self {
            Self::Fresh(key) | Self::Old(key) => Some(key),
            Self::Nothing => None,
        }
    }
}

impl KeySetCache {
    /// The key of this id; a token without one means the only key that there is.
    pub(super) fn find(&self, id: Option<&str>, now: Instant) -> KeyLookup {
        let Some((learned, keys)) = &self.known else {
            return KeyLookup::Nothing;
        };
        let key = match (id, &keys[..]) {
            (Some(_), keys) => keys.iter().find(|key| key.id.as_deref() == id),
            (None, [only]) => Some(only),
            (None, _) => None,
        };
        match (key, now.saturating_duration_since(*learned)) {
            (Some(key), age) if age < FRESH_FOR => KeyLookup::Fresh(key.clone()),
            (Some(key), age) if age < GOOD_FOR => KeyLookup::Old(key.clone()),
            _ => KeyLookup::Nothing,
        }
    }

    /// Whether the provider has answered at all.
    pub(super) fn are_known(&self) -> bool {
        self.known.is_some()
    }

    /// Whether the provider may be asked now; counts as asking.
    pub(super) fn may_ask(&mut self, now: Instant) -> bool {
        while let Some(first) = self.asked.front()
            && now.saturating_duration_since(*first) >= SPAN
        {
            self.asked.pop_front();
        }
        let may = self.asked.len() < ASKED_MAX;
        if may {
            self.asked.push_back(now);
        }
        may
    }

    /// Records that a fetch which began at this time has finished.
    pub(super) fn note_answer(&mut self, began: Instant) {
        self.answered = Some(began);
    }

    /// Whether a fetch that began at this time or later has finished.
    pub(super) fn is_answered_since(&self, moment: Instant) -> bool {
        self.answered.is_some_and(|began| began >= moment)
    }

    /// Replaces the known keys.
    pub(super) fn learn(&mut self, keys: Vec<ProviderKey>, now: Instant) {
        self.known = Some((now, keys));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: &str) -> ProviderKey {
        ProviderKey::for_test(id)
    }

    #[test]
    fn a_key_is_fresh_then_old_then_gone() {
        let (mut keys, start) = (KeySetCache::default(), Instant::now());
        assert!(matches!(keys.find(Some("a"), start), KeyLookup::Nothing));
        keys.learn(vec![key("a"), key("b")], start);
        let after = |span| keys.find(Some("a"), start + span);
        assert!(matches!(after(Duration::ZERO), KeyLookup::Fresh(_)));
        assert!(matches!(after(FRESH_FOR), KeyLookup::Old(_)));
        assert!(matches!(after(GOOD_FOR), KeyLookup::Nothing));
        assert!(matches!(keys.find(Some("c"), start), KeyLookup::Nothing));
        // Which of two is meant, nobody can say.
        assert!(matches!(keys.find(None, start), KeyLookup::Nothing));
        keys.learn(vec![key("c")], start);
        assert!(matches!(keys.find(None, start), KeyLookup::Fresh(_)));
        assert!(matches!(keys.find(Some("a"), start), KeyLookup::Nothing));
    }

    #[test]
    fn a_provider_is_not_asked_more_often_than_so() {
        let (mut keys, start) = (KeySetCache::default(), Instant::now());
        let asked = (0..100).filter(|_| keys.may_ask(start)).count();
        assert_eq!(asked, ASKED_MAX);
        assert!(!keys.may_ask(start + SPAN - Duration::from_millis(1)));
        assert!(keys.may_ask(start + SPAN));
    }
}
