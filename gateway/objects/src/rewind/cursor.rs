//! The progress of rewinding a bucket to an earlier state. The client passes it back with each request for the next page.

use ringfort_types::extensions::encode;
use serde::{Deserialize, Serialize};

const SEPARATOR: char = '\u{1}';

/// One of the passes that a rewind makes over the keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Pass {
    /// A dry run that adds up the versions to be copied. The rewind stops here if the copies would exceed a quota or the free
    /// space.
    Check,
    /// Makes earlier versions current again by copying them.
    ///
    /// A preview of a rewind runs only this pass. In a preview, the pass also reports the keys that would get a delete marker.
    #[default]
    Copies,
    /// Adds delete markers for the objects that did not exist at the target time.
    Markers,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct RewindCursor {
    pub(super) pass: Pass,
    pub(super) after: Option<String>,
    /// The number of versions to copy that have been counted so far, and their total size in bytes.
    pub(super) copies: (i64, i64),
    pub(super) has_failed: bool,
    pub(super) lacks_room: bool,
    /// The free space when the rewind began, if it was known.
    pub(super) free_bytes: Option<u64>,
}

#[cfg(test)]
ringfort_pins::pin!("rewind-cursor", types: [RewindCursor]);

impl RewindCursor {
    /// Encodes the cursor as text. The text begins with the last key that has been through all passes.
    ///
    /// A gateway that cannot decode the rest takes the whole text for an object key, and continues after it. The prefix ensures
    /// that it skips no unfinished key. Without the separator, 0.6.0 would take every cursor for a key.
    pub(super) fn encode(&self) -> String {
        let done = self.after.as_deref().filter(|_| self.pass == Pass::Markers);
        let state = hex::encode(encode(self));
        format!("{}{SEPARATOR}{state}", done.unwrap_or_default())
    }

    /// Decodes a cursor. Also accepts a plain key.
    pub(super) fn decode(text: &str) -> Self {
        let state = text.rsplit_once(SEPARATOR);
        let own = state.and_then(|it| postcard::from_bytes(&hex::decode(it.1).ok()?).ok());
        own.unwrap_or_else(|| Self {
            after: Some(text.to_owned()),
            ..Self::default()
        })
    }
}
