//! Encodes the value of an Accept. Promises carry no inline body, so one that stays is fetched from a replica.

use super::{EncodedValue, Round};
use crate::{InlineBody, RegisterState};
use bytes::Bytes;
use ringfort_ring::register::operations::RecentOperations;
use tokio::time::timeout_at;

impl<S: RegisterState> Round<'_, S> {
    /// The new value with its body, or `None` if the body to keep cannot be fetched.
    pub(super) async fn complete(&self, (state, body): (S, InlineBody)) -> Option<EncodedValue> {
        let body = match body {
            InlineBody::None => Bytes::new(),
            InlineBody::New(body) => body,
            InlineBody::Keep => {
                // `decide` checked that the kept body has the new value's length. The empty register has no body.
                self.body_of_view(state.inline_len()).await?
            }
        };
        Some(EncodedValue {
            state: state.encode_state(),
            body,
        })
    }

    /// The value seen, unchanged. For the empty register this is an empty state, which is a tombstone.
    pub(super) async fn unchanged_value(&self) -> Option<EncodedValue> {
        let shown = self.shown.clone()?;
        let Some(bytes) = shown.state else {
            let mut state = S::default();
            *state.operations_mut() = RecentOperations::after_empty(shown.floor);
            return Some(EncodedValue {
                state: state.encode_state(),
                body: Bytes::new(),
            });
        };
        let state = S::decode_state(&bytes).ok()?;
        let body = self.body_of_view(state.inline_len()).await?;
        Some(EncodedValue { state: bytes, body })
    }

    /// Fetches the inline body that belongs to the view's value from a replica that showed it.
    pub(super) async fn body_of_view(&self, len: u64) -> Option<Bytes> {
        if len == 0 {
            return Some(Bytes::new());
        }
        if let Some(body) = &self.lookups.body {
            return Some(body.clone());
        }
        let shown = self.shown.clone()?;
        let found = self.coordinator.fetch_inline(
            self.bucket,
            self.row,
            &self.place,
            (shown.accepted, len),
            &shown.holders,
        );
        timeout_at(self.attempt_deadline(), found).await.ok()?
    }
}
