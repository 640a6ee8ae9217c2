//! How far a rewind has got. Its client keeps this between pages.

use ringfort_types::extensions::encode;
use serde::{Deserialize, Serialize};

const SEPARATOR: char = '\u{1}';

/// A walk over the keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Pass {
    /// Changes nothing, and stops the rewind if its copies exceed a quota or the free space.
    Check,
    /// Brings objects back. A preview has only this pass, for all keys.
    #[default]
    Copies,
    /// Deletes the objects that did not exist then.
    Markers,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct RewindCursor {
    pub(super) pass: Pass,
    pub(super) after: Option<String>,
    /// The number and the size of the copies so far.
    pub(super) copies: (i64, i64),
    pub(super) has_failed: bool,
    pub(super) lacks_room: bool,
    /// The free space when the rewind began, if it was known.
    pub(super) free_bytes: Option<u64>,
}

#[cfg(test)]
ringfort_pins::pin!("rewind-cursor", types: [RewindCursor]);

impl RewindCursor {
    /// An older release takes the text for a key, and rewinds all keys after it.
    pub(super) fn encode(&self) -> String {
        let done = self.after.as_deref().filter(|_| self.pass == Pass::Markers);
        let state = hex::encode(encode(self));
        format!("{}{SEPARATOR}{state}", done.unwrap_or_default())
    }

    /// A plain key comes from such a release.
    pub(super) fn decode(text: &str) -> Self {
        let state = text.rsplit_once(SEPARATOR);
        let own = state.and_then(|it| postcard::from_bytes(&hex::decode(it.1).ok()?).ok());
        own.unwrap_or_else(|| Self {
            after: Some(text.to_owned()),
            ..Self::default()
        })
    }
}
