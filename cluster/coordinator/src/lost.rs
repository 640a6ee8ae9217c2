//! Tells a value that is damaged on every replica from one that is only unreachable for now, and gives up the former
//! (docs/internals/design/lost-rows.md).

use crate::view::Place;
use crate::{
    BodyNeed, BucketRef, Change, Coordinator, InlineBody, OperationContext, ReadError,
    RegisterState, Seen, WriteError,
};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::restore::ANY_EPOCH;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::{KeyState, PartState};
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::message::ReadReply;
use ringfort_wire::task::boxed;
use ringfort_wire::transport::Lane;

/// How often a read tries a value that is damaged on all replicas that answer. Each try may hit a bad sector.
pub(crate) const DAMAGED_TRIES_MAX: u32 = 3;

/// What no replica of a row can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The inline body. The metadata is intact.
    Body,
    /// The whole value.
    Value,
}

impl Loss {
    /// Describes the loss to an operator.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Body => "the body is damaged on every replica",
            Self::Value => "the metadata is damaged on every replica",
        }
    }
}

impl From<Loss> for ReadError {
    fn from(loss: Loss) -> Self {
        Self::Corrupt(loss.reason().to_owned())
    }
}

/// The most that any replica has of the value at one ballot.
#[derive(Clone, Default)]
pub(crate) struct BestCopy {
    pub(crate) ballot: Ballot,
    /// Empty if no replica has sent the state.
    pub(crate) state: Bytes,
    /// `None` if no replica has sent the whole value.
    pub(crate) body: Option<Bytes>,
    /// Whether a replica may have more: it has not answered, or it has a newer value.
    pub(crate) is_uncertain: bool,
    /// Whether a replica that votes has a newer value. The caller has then raced with a write, and should start again.
    pub(crate) is_superseded: bool,
}

impl BestCopy {
    /// Returns what is certainly lost.
    pub(crate) fn loss(&self) -> Option<Loss> {
        let loss = if is_lost(&self.state) {
            Loss::Value
        } else {
            Loss::Body
        };
        (self.body.is_none() && !self.is_uncertain).then_some(loss)
    }
}

impl Coordinator {
    /// Asks all replicas for the value at `ballot`, until one sends all of it.
    #[boxed]
    pub(crate) async fn best_copy<S: RegisterState>(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        place: &Place,
        ballot: Ballot,
    ) -> BestCopy {
        let mut answers = self.fan_out(Lane::Metadata, &place.recipients(), |to| {
            (place.read_request(to, bucket, row, true), Bytes::new())
        });
        let mut best = BestCopy {
            ballot,
            ..BestCopy::default()
        };
        while best.body.is_none()
            && let Some((from, mut reply)) = answers.next().await
        {
            best.is_superseded |=
                matches!(&reply, Ok((ReadReply::Row { accepted, .. }, _)) if *accepted > ballot);
            // A disk that does not vote may hold the only intact copy. Its word is enough, because a ballot identifies its value.
            if matches!(&reply, Err(CallError::Refused(it)) if it.code == NodeErrorCode::NotMember)
                && let Some(node) = place.view.node(from)
            {
                let mut request = place.read_request(from, bucket, row, true);
                request.to.joined = ANY_EPOCH;
                reply = self.call(node, Lane::Metadata, request, Bytes::new()).await;
            }
            let is_gone = self.inner.health.is_gone(&place.view, from);
            match reply {
                Ok((ReadReply::Row { accepted, state }, body)) => {
                    best.is_uncertain |= accepted > ballot && !is_gone;
                    if let Some(state) = state.filter(|it| accepted == ballot && !is_lost(it)) {
                        let len = S::decode_state(&state).map(|it| it.inline_len());
                        best.body = (len == Ok(body.len() as u64)).then_some(body);
                        best.state = state;
                    }
                }
                Ok((ReadReply::Refused(_), _)) => best.is_uncertain = true,
                Err(_) => best.is_uncertain |= !is_gone,
            }
        }
        best
    }

    /// Returns what is lost of a row's current value, or `None` if a replica has all of it. Reports nothing to the damage log.
    ///
    /// # Errors
    /// If a replica that may have the value does not answer.
    #[boxed]
    pub async fn find_loss(
        &self,
        bucket: BucketRef,
        row: &RowKey,
    ) -> Result<Option<Loss>, ReadError> {
        if row.part.is_some() {
            let read = self.read_or_placeholder::<PartState>(bucket, row, BodyNeed::None);
            return Ok(read.await?.is_lost.then_some(Loss::Value));
        }

        let unsure = || ReadError::NotEnoughReplicas("not every replica has answered".to_owned());
        for tries in 0..DAMAGED_TRIES_MAX {
            let read = self.read_with_placeholder(bucket, row).await?;
            if read.is_lost || read.state.is_none_or(|it| it.inline_len() == 0) {
                return Ok(read.is_lost.then_some(Loss::Value));
            }

            let place = self.view().and_then(|view| view.place_row(bucket, row));
            let place = place.ok_or_else(unsure)?;
            let best = self
                .best_copy::<KeyState>(bucket, row, &place, read.ballot)
                .await;
            if best.body.is_some() || !best.is_uncertain {
                return Ok(best.loss());
            }
            if !best.is_superseded {
                break;
            }
            self.pause(20 << (2 * tries)).await;
        }
        Err(unsure())
    }

    /// Returns the row that holds version `id` of a key, or the newest version if `id` is `None`. If the key's own row is lost,
    /// returns that row, because no version can be read without it.
    ///
    /// # Errors
    /// If the key cannot be read.
    #[boxed]
    pub async fn row_holding(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        id: Option<Ballot>,
    ) -> Result<RowKey, ReadError> {
        let mut row = RowKey::object(bucket.id, key.clone());
        let read = self.read_with_placeholder(bucket, &row).await?;
        if let Some((id, state)) = id.zip(read.state)
            && !read.is_lost
            && state.keeps_row(id)
        {
            row.key = key.row_of(id);
        }
        Ok(row)
    }

    /// Starts an operation that may overwrite a lost row.
    pub fn replacing_operation(&self) -> OperationContext {
        OperationContext {
            replaces_lost: true,
            ..self.operation(None)
        }
    }

    /// Stores the placeholder of a lost row as an ordinary version, whose body cannot be read. The key's other versions can then
    /// be read and changed again. This forgets any lock that the row held, so it needs an operator's consent.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn store_placeholder(
        &self,
        bucket: BucketRef,
        row: &RowKey,
        is_versioned: bool,
    ) -> Result<(), WriteError> {
        let has_history = is_versioned && row.key.split().1.is_none();
        let null = match has_history {
            true => self.older_null_version(bucket, &row.key).await?,
            false => None,
        };
        let decide = |seen: Seen<'_, KeyState>| {
            let mut state = KeyState::placeholder(&row.key, seen.accepted);
            if seen.state != Some(&state) {
                return Change::Refuse(());
            }
            if has_history {
                state.give_version_id(null);
            }
            Change::write(state, InlineBody::Keep)
        };
        let operation = self.replacing_operation();
        self.propose(bucket, row, &operation, decide)
            .await
            .map(drop)
    }

    /// Searches the rows of a key's older versions for its null version.
    async fn older_null_version(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
    ) -> Result<Option<Ballot>, ReadError> {
        let mut from = Ballot::last_at(Timestamp::MAX);
        loop {
            let page = self
                .older_versions(bucket, key, from, self.scan_page())
                .await?;
            let null = page.iter().find(|it| it.version.is_null && !it.is_latest);
            match page.last() {
                Some(last) if null.is_none() => from = last.version.id,
                _ => return Ok(null.map(|it| it.version.id)),
            }
        }
    }
}
