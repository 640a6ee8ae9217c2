//! Plans the read of a range of an erasure-coded chunk, and assembles the result. No IO.
//!
//! The plan tries these sources in order:
//!
//! 1. The data fragments that hold the range.
//! 2. Any k other fragments, to decode a data fragment that has failed or is late.
//! 3. A whole copy of the chunk.
//!
//! Disks that seem down or slow are the last resort.
//!
//! To save traffic between zones, the plan may also decode from nearby parity instead of fetching distant data fragments.

use bytes::Bytes;
use ringfort_erasure::{CodingError, reconstruct};
use ringfort_ring::code::Code;
use ringfort_ring::placement::read_rank;
use ringfort_ring::quorum::Replica;
use ringfort_ring::slots::Held;
use ringfort_types::fragment::Geometry;
use ringfort_types::id::ChunkId;
use std::ops::Range;

/// A place to read from: one disk of the partition, and what that disk may hold of the chunk (a fragment or a whole copy).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) replica: Replica,
    pub(crate) held: Held,
    pub(crate) is_suspect: bool,
}

/// A request for a byte range of the fragment or whole copy on one disk.
pub(crate) type Request = (Source, Range<u32>);
/// A fragment's index, and a byte range within that fragment.
type Segment = (u8, Range<u32>);

#[derive(PartialEq)]
enum State {
    Pending,
    Late,
    Received(Bytes),
    Failed,
}

pub(crate) struct ReadPlan {
    chunk: ChunkId,
    code: Code,
    geometry: Geometry,
    /// The wanted range, as offsets in the whole chunk.
    range: Range<u32>,
    /// The wanted range, split among the data fragments that hold it.
    segments: Vec<Segment>,
    /// Where the chunk's fragments and whole copies can be fetched. If a fragment has several sources, the best comes first.
    sources: Vec<Source>,
    /// The indexes of fragments that the read skips in favour of nearer ones. Cleared as soon as a request fails or is late.
    avoided: Vec<u8>,
    requests: Vec<(Request, State)>,
}

impl ReadPlan {
    pub(crate) fn new(
        chunk: ChunkId,
        code: Code,
        geometry: Geometry,
        range: Range<u32>,
        sources: Vec<Source>,
    ) -> Self {
        let segments = geometry.locate(range.clone()).collect();
        Self {
            chunk,
            code,
            geometry,
            range,
            segments,
            sources,
            avoided: Vec::new(),
            requests: Vec::new(),
        }
    }

    /// Changes the plan to read only one byte of each data fragment. That needs as many fragments as reading the whole chunk, so
    /// it shows cheaply that the chunk is available.
    pub(crate) fn probe(&mut self) {
        self.segments = (0..self.geometry.k()).map(|index| (index, 0..1)).collect();
    }

    /// Switches the plan to decoding from the k nearest fragments, if that is cheaper. It must send fewer bytes between zones,
    /// and may add at most 25% to the bytes read from disk.
    pub(crate) fn prefer_near(&mut self, is_far: impl Fn(Replica) -> bool) {
        if !self.sources.iter().any(|it| is_far(it.replica)) {
            return;
        }

        let cost = |plan: &Self| {
            let requests = plan.plan_fragments(false)?;
            let far = requests.iter().filter(|it| is_far(it.0.replica));
            let len = |request: &Request| request.1.len();
            Some((
                far.map(len).sum::<usize>(),
                requests.iter().map(len).sum::<usize>(),
            ))
        };
        let direct = cost(self);

        let mut indexes: Vec<u8> = self.code.indexes().collect();
        indexes.sort_by_key(|index| {
            let source = self.source(Held::Fragment(*index), false);
            (source.is_none(), source.map(|it| is_far(it.replica)))
        });
        self.avoided = indexes.split_off(self.code.k());
        match direct.zip(cost(self)) {
            Some(((far, all), (new_far, new_all))) if new_far < far && new_all <= all + all / 4 => {
            }
            _ => self.avoided.clear(),
        }
    }

    /// Returns the requests to send now. If there are none, and all earlier requests have been answered, the read has failed.
    pub(crate) fn poll(&mut self) -> Vec<Request> {
        let awaits_whole = |((source, _), state): &(Request, State)| {
            source.held == Held::Whole && *state == State::Pending
        };
        if self.requests.iter().any(awaits_whole) {
            return Vec::new();
        }
        let plan = |allows_suspects| {
            let whole = || {
                Some(vec![(
                    self.source(Held::Whole, allows_suspects)?,
                    self.range.clone(),
                )])
            };
            self.plan_fragments(allows_suspects).or_else(whole)
        };
        let requests = plan(false).or_else(|| plan(true)).unwrap_or_default();
        self.requests
            .extend(requests.iter().map(|it| (it.clone(), State::Pending)));
        requests
    }

    /// Records the answer to a request. `data` is `None` if the request failed, and must otherwise have the requested length.
    pub(crate) fn handle_answer(&mut self, request: &Request, data: Option<Bytes>) {
        if data.is_none() {
            self.avoided.clear();
        }
        if let Some((_, state)) = self.requests.iter_mut().find(|it| it.0 == *request) {
            *state = data.map_or(State::Failed, State::Received);
        }
    }

    /// Marks all pending requests as late, so that the next poll tries other sources. Call this when no answer has come for much
    /// longer than usual. A late answer is still used if it arrives.
    pub(crate) fn handle_silence(&mut self) {
        self.avoided.clear();
        for (_, state) in self.requests.iter_mut().filter(|it| it.1 == State::Pending) {
            *state = State::Late;
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.whole_copy().is_some()
            || self
                .gap()
                .is_none_or(|gap| self.received_all(&gap).len() >= self.code.k())
    }

    /// Whether a wanted data fragment was unavailable. A fragment that was skipped only in favour of a nearer one does not count.
    pub(crate) fn is_degraded(&self) -> bool {
        self.lost().any(|(index, _)| {
            !self.avoided.contains(index) || self.source(Held::Fragment(*index), false).is_none()
        })
    }

    /// Returns the replicas whose responses are overdue and have not arrived yet.
    pub(crate) fn late(&self) -> impl Iterator<Item = Replica> {
        let late = self.requests.iter().filter(|it| it.1 == State::Late);
        late.map(|((source, _), _)| source.replica)
    }

    /// The sources that have sent bytes.
    pub(crate) fn senders(&self) -> Vec<Source> {
        let has_sent = |source: &Source| {
            self.states_of(*source)
                .any(|it| matches!(it, State::Received(_)))
        };
        self.sources.iter().copied().filter(has_sent).collect()
    }

    /// Returns the wanted range as consecutive buffers, not yet verified. Copies nothing, and decodes only what has not arrived.
    pub(crate) fn into_parts(self) -> Result<Vec<Bytes>, CodingError> {
        if let Some(whole) = self.whole_copy() {
            return Ok(vec![whole]);
        }
        let gap = self.gap().unwrap_or_default();
        let lost: Vec<u8> = self.lost().map(|(index, _)| *index).collect();
        let mut decoded = reconstruct(self.code, &self.received_all(&gap), &lost)?.into_iter();
        let parts = self.segments.iter().map(|(index, range)| {
            let part = self.received(Held::Fragment(*index), range);
            part.or_else(|| cut(&decoded.next()?, &gap, range))
                .ok_or(CodingError::TooFewFragments)
        });
        parts.collect()
    }

    /// Returns the further requests that are needed to complete the read from fragments, or `None` if too few fragments are
    /// usable.
    fn plan_fragments(&self, allows_suspects: bool) -> Option<Vec<Request>> {
        let source = |index: u8| {
            self.source(Held::Fragment(index), allows_suspects)
                .filter(|_| !self.avoided.contains(&index))
        };
        let (mut wanted, lost): (Vec<Segment>, Vec<Segment>) = self
            .segments
            .iter()
            .filter(|(index, range)| !self.expects(*index, range))
            .cloned()
            .partition(|(index, _)| source(*index).is_some());

        // Some wanted ranges cannot be read directly, and must be decoded. Decoding needs the same byte range from any k
        // fragments. Fragments for which that range is already requested count towards the k.
        if let Some(gap) = lost.into_iter().map(|(_, range)| range).reduce(hull) {
            let (expected, others): (Vec<Segment>, Vec<Segment>) = self
                .code
                .indexes()
                .map(|index| (index, self.geometry.clip(index, &gap)))
                .partition(|(index, range)| self.expects(*index, range));
            let mut others = others
                .into_iter()
                .filter(|(index, _)| source(*index).is_some());
            for _ in expected.len()..self.code.k() {
                let (index, range) = others.next()?;
                match wanted.iter_mut().find(|it| it.0 == index) {
                    Some((_, own)) => *own = hull(own.clone(), range),
                    None => wanted.push((index, range)),
                }
            }
        }

        wanted
            .into_iter()
            .map(|(index, range)| Some((source(index)?, range)))
            .collect()
    }

    /// Returns the best source for the fragment or whole copy `held`, among the sources that have neither failed nor been late.
    fn source(&self, held: Held, allows_suspects: bool) -> Option<Source> {
        let mut usable = self.sources.iter().copied().filter(|source| {
            source.held == held
                && (allows_suspects || !source.is_suspect)
                && !self
                    .states_of(*source)
                    .any(|it| matches!(it, State::Late | State::Failed))
        });
        match held {
            Held::Fragment(_) => usable.next(),
            // Look first where the writer puts whole copies: on the disks with the lowest `read_rank`. Each rank costs a hash.
            // Healthy reads need no whole copy, so computing the ranks only here spares them that cost.
            Held::Whole => usable.min_by_key(|it| read_rank(self.chunk.0, it.replica.disk)),
        }
    }

    fn states_of(&self, source: Source) -> impl Iterator<Item = &State> {
        let own = self
            .requests
            .iter()
            .filter(move |((it, _), _)| *it == source);
        own.map(|(_, state)| state)
    }

    /// Whether a range of a fragment has arrived, or has been requested and is not late.
    fn expects(&self, index: u8, range: &Range<u32>) -> bool {
        range.is_empty()
            || self.requests.iter().any(|((source, asked), state)| {
                source.held == Held::Fragment(index)
                    && covers(asked, range)
                    && matches!(state, State::Pending | State::Received(_))
            })
    }

    fn received(&self, held: Held, range: &Range<u32>) -> Option<Bytes> {
        if range.is_empty() {
            return Some(Bytes::new());
        }
        self.requests
            .iter()
            .find_map(|((source, asked), state)| match state {
                State::Received(data) if source.held == held => cut(data, asked, range),
                _ => None,
            })
    }

    /// Returns the bytes in `range` of every fragment for which they have arrived, with the fragment's index.
    fn received_all(&self, range: &Range<u32>) -> Vec<(u8, Bytes)> {
        let of = |index| self.received(Held::Fragment(index), &self.geometry.clip(index, range));
        self.code
            .indexes()
            .filter_map(|index| Some((index, of(index)?)))
            .collect()
    }

    fn whole_copy(&self) -> Option<Bytes> {
        self.received(Held::Whole, &self.range)
    }

    fn lost(&self) -> impl Iterator<Item = &Segment> {
        self.segments
            .iter()
            .filter(|(index, range)| self.received(Held::Fragment(*index), range).is_none())
    }

    /// Returns the range within the fragments that has to be decoded, or `None` if all wanted data has arrived.
    fn gap(&self) -> Option<Range<u32>> {
        self.lost().map(|(_, range)| range.clone()).reduce(hull)
    }
}

fn hull(one: Range<u32>, other: Range<u32>) -> Range<u32> {
    one.start.min(other.start)..one.end.max(other.end)
}

fn covers(outer: &Range<u32>, inner: &Range<u32>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}

/// Given that `data` holds bytes `outer` of a fragment or chunk, returns bytes `inner`. Returns `None` if `outer` does not cover
/// `inner`.
fn cut(data: &Bytes, outer: &Range<u32>, inner: &Range<u32>) -> Option<Bytes> {
    covers(outer, inner).then(|| {
        data.slice((inner.start - outer.start) as usize..(inner.end - outer.start) as usize)
    })
}

#[cfg(test)]
mod tests {
    use super::Held::{Fragment, Whole};
    use super::*;
    use ringfort_ring::id::{DiskId, Epoch};

    /// A chunk length that gives three data fragments of 64 bytes, and one of 58.
    const LEN: u32 = 250;
    const CHUNK: ChunkId = ChunkId([7; 16]);

    fn plan(range: Range<u32>, suspects: u8) -> ReadPlan {
        let sources = (0..6).flat_map(|index| {
            let replica = Replica {
                disk: DiskId([index; 16]),
                joined: Epoch::default(),
            };
            [Fragment(index), Whole].map(|held| Source {
                replica,
                held,
                is_suspect: suspects >> index & 1 == 1,
            })
        });
        ReadPlan::new(
            CHUNK,
            Code::new(4, 2).unwrap(),
            Geometry::new(LEN, 4).unwrap(),
            range,
            sources.collect(),
        )
    }

    fn asked(plan: &mut ReadPlan) -> Vec<(Held, Range<u32>)> {
        plan.poll()
            .into_iter()
            .map(|(source, range)| (source.held, range))
            .collect()
    }

    /// Runs the plan against simulated disks. A disk returns its bytes if `has` is true for it. The other disks report a failure
    /// or, with `are_silent`, never respond.
    fn run(
        mut plan: ReadPlan,
        are_silent: bool,
        has: impl Fn(u8, Held) -> bool,
    ) -> Option<Vec<u8>> {
        let chunk = Bytes::from_iter((0..=u8::MAX).take(LEN as usize));
        let mut fragments: Vec<_> = (0..)
            .zip(chunk.chunks(64).map(Bytes::copy_from_slice))
            .collect();
        fragments.extend((4..).zip(reconstruct(plan.code, &fragments, &[4, 5]).unwrap()));
        while !plan.is_complete() {
            let requests = Some(plan.poll()).filter(|it| !it.is_empty())?;
            for request @ (source, range) in &requests {
                let piece = match source.held {
                    Fragment(index) => &fragments[usize::from(index)].1,
                    Whole => &chunk,
                };
                if has(source.replica.disk.0[0], source.held) {
                    plan.handle_answer(request, cut(piece, &(0..LEN), range));
                } else if !are_silent {
                    plan.handle_answer(request, None);
                }
            }
            plan.handle_silence();
        }
        Some(plan.into_parts().unwrap().concat())
    }

    #[test]
    fn a_healthy_read_asks_only_for_its_own_bytes() {
        assert_eq!(asked(&mut plan(70..80, 0)), [(Fragment(1), 6..16)]);
        assert_eq!(
            asked(&mut plan(190..LEN, 0b11)),
            [(Fragment(2), 62..64), (Fragment(3), 0..58)]
        );
    }

    #[test]
    fn a_suspect_member_costs_no_round_trip() {
        assert_eq!(
            asked(&mut plan(70..80, 0b10)),
            [0, 2, 3, 4].map(|it| (Fragment(it), 6..16))
        );
        assert_eq!(asked(&mut plan(0..LEN, 0b10)).len(), 4);
    }

    #[test]
    fn near_parity_stands_in_for_far_data_only_where_that_pays() {
        let near = |range, near: [u8; 2]| {
            let mut plan = plan(range, 0);
            plan.prefer_near(|it| !near.contains(&it.disk.0[0]));
            plan
        };
        let pieces =
            |mut plan: ReadPlan| Vec::from_iter(asked(&mut plan).into_iter().map(|it| it.0));
        assert_eq!(pieces(near(0..LEN, [4, 5])), [0, 1, 4, 5].map(Fragment));
        assert_eq!(pieces(near(0..LEN, [2, 5])), [0, 1, 2, 5].map(Fragment));
        assert_eq!(pieces(near(0..LEN, [0, 1])), [0, 1, 2, 3].map(Fragment));
        assert_eq!(pieces(near(130..140, [4, 5])), [Fragment(2)]);
        for lost in (0_u8..64).filter(|it| it.count_ones() <= 2) {
            for are_silent in [false, true] {
                let has = |index: u8, held| held != Whole && lost >> index & 1 == 0;
                assert_eq!(
                    run(near(0..LEN, [4, 5]), are_silent, has),
                    Some((0..250).collect())
                );
            }
        }
    }

    #[test]
    fn whole_copies_are_sought_in_the_order_of_their_rank() {
        let mut plan = plan(0..LEN, 0);
        let mut ranks = Vec::new();
        while let Some(requests) = Some(plan.poll()).filter(|it| !it.is_empty()) {
            for request @ (source, _) in &requests {
                if source.held == Whole {
                    ranks.push(read_rank(CHUNK.0, source.replica.disk));
                }
                plan.handle_answer(request, None);
            }
        }
        assert!(ranks.len() == 6 && ranks.is_sorted(), "{ranks:?}");
    }

    #[test]
    fn every_range_survives_every_loss_of_m_and_is_never_wrong() {
        let edges = [0_u8, 1, 60, 64, 65, 128, 191, 249, 250];
        let ranges = edges.iter().flat_map(|start| edges.map(|end| *start..end));
        for range in ranges.filter(|it| !it.is_empty()) {
            for (lost, are_silent) in (0_u8..64).flat_map(|it| [(it, false), (it, true)]) {
                let plan = || plan(range.start.into()..range.end.into(), 0b1001);
                let has = |index: u8, held| held != Whole && lost >> index & 1 == 0;
                let (read, right) = (run(plan(), are_silent, has), Some(range.clone().collect()));
                assert!(
                    read == right || (read.is_none() && lost.count_ones() > 2),
                    "{range:?} without {lost:b}"
                );
                let with_copy = |index, held| has(index, held) || (index, held) == (3, Whole);
                assert_eq!(run(plan(), are_silent, with_copy), right);
            }
        }
    }
}
