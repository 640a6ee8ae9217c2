//! Encodes the value of an Accept. Promises carry no inline body, so a value that keeps its body must fetch it from a replica.

use super::{EncodedValue, Proposal};
use crate::{InlineBody, RegisterState};
use bytes::Bytes;
use ringfort_ring::register::operations::RecentOperations;
use tokio::time::timeout_at;

impl<S: RegisterState> Proposal<'_, S> {
    /// Encodes the new state together with its inline body. Returns `None` if it keeps the old body, and that cannot be fetched.
    pub(super) async fn encode_new_value(
        &self,
        state: S,
        body: InlineBody,
    ) -> Option<EncodedValue> {
        let body = match body {
            InlineBody::None => Bytes::new(),
            InlineBody::New(body) => body,
            InlineBody::Keep => {
                // `decide` checked that the kept body has the new value's length. The empty register has no body.
                self.fetch_current_body(state.inline_len()).await?
            }
        };
        Some(EncodedValue {
            state: state.encode_state(),
            body,
        })
    }

    /// Returns the register's current value, to write it again with the same meaning. The empty register yields a tombstone. Returns
    /// `None` if the value's inline body cannot be fetched.
    pub(super) async fn unchanged_value(&self) -> Option<EncodedValue> {
        let shown = self.shown.clone()?;
        let Some(mut bytes) = shown.state else {
            let mut state = S::default();
            *state.operations_mut() = RecentOperations::after_empty(shown.floor);
            return Some(EncodedValue {
                state: state.encode_state(),
                body: Bytes::new(),
            });
        };
        let mut state = self.decode_current(&bytes, shown.accepted).ok()?;
        let body = self.fetch_current_body(state.inline_len()).await?;
        // The wait of a chosen value is over. Otherwise, if fast clocks chose it, a replica that has missed it would refuse it.
        if shown.is_settled && state.not_before_ms() > 0 {
            state.end_wait();
            bytes = state.encode_state();
        }
        Some(EncodedValue { state: bytes, body })
    }

    /// Fetches the current value's inline body, of `len` bytes, from a replica whose promise reported that value.
    pub(super) async fn fetch_current_body(&self, len: u64) -> Option<Bytes> {
        if len == 0 {
            return Some(Bytes::new());
        }
        if let Some(body) = &self.lookups.body {
            return Some(body.clone());
        }
        let shown = self.shown.clone()?;
        if let Some(body) = self
            .best_copy_at(shown.accepted)
            .and_then(|it| Self::body_from(it))
        {
            return Some(body);
        }
        let found = self.coordinator.fetch_inline(
            self.bucket,
            self.row,
            &self.place,
            shown.accepted,
            len,
            &shown.holders,
        );
        let body = timeout_at(self.attempt_deadline(), found).await.ok()?;
        *self.missed_body.lock() = body.is_none().then_some(shown.accepted);
        body
    }
}
