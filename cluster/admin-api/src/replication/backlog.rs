//! How much a link has yet to send.

use crate::figures::{bytes, span};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a link has yet to send.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Backlog {
    /// The bytes of the versions that are known to wait, without what has arrived of them. It is a few seconds old.
    pub bytes: u64,
    /// Whether more may wait: a full copy, failing keys and the end of a very long log are not counted.
    pub is_partial: bool,
    /// How many large or slow keys are sent in the background, or wait for that.
    pub transfers: u64,
    /// How fast those have arrived in the last half minute; `None` if nothing has.
    pub bytes_per_second: Option<u64>,
    /// How long it takes at the present pace, without new writes. `None` if it is partial, or nothing moves.
    pub estimate_ms: Option<u64>,
}

impl Backlog {
    /// In words, unless no byte is known to wait.
    pub fn sentence(&self) -> Option<String> {
        let amount = match (self.bytes, self.is_partial) {
            (0, _) if self.transfers == 0 => return None,
            (0, _) => return Some(format!("keys under way: {}", self.transfers)),
            (count, true) => format!("at least {}", bytes(count)),
            (count, false) => bytes(count),
        };
        let pace = self.bytes_per_second.map(bytes);
        let pace = pace.map(|it| format!(" at {it}/s")).unwrap_or_default();
        let time = self.estimate_ms.map(|ms| span(ms.div_ceil(1_000)));
        let time = time.map(|it| format!(", about {it}")).unwrap_or_default();
        Some(format!("{amount} to send{pace}{time}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_claim_only_what_is_known() {
        let mut backlog = Backlog::default();
        assert_eq!(backlog.sentence(), None);
        (backlog.bytes, backlog.is_partial) = (5 << 20, true);
        let partial = format!("at least {} to send", bytes(5 << 20));
        assert_eq!(backlog.sentence(), Some(partial));
        (backlog.is_partial, backlog.estimate_ms) = (false, Some(4_100));
        let whole = format!("{} to send, about {}", bytes(5 << 20), span(5));
        assert_eq!(backlog.sentence(), Some(whole));
    }
}
