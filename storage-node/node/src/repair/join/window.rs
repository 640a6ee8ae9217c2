//! Decides which source disk delivers each row or chunk to a new member, and in which order. No I/O.
//!
//! The source disks are called holders. Each holder goes through the items in the order of its own log. It skips the items that
//! another holder has taken, so a faster holder delivers more. Holders start at different places, so that each reads long
//! consecutive runs.

use ringfort_ring::id::{DiskId, NodeId};
use ringfort_wire::message::RecordName;
use std::collections::{BTreeMap, VecDeque};

/// A disk to copy from.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::repair) struct Holder {
    pub(in crate::repair) disk: DiskId,
    pub(in crate::repair) node: NodeId,
}
/// Items that are fetched together from one source disk, in the order of its log. Each comes with its index in `Window::items`.
pub(in crate::repair) type Stretch<T> = VecDeque<(usize, T)>;

/// Something to copy.
pub(in crate::repair) trait Wanted {
    /// The maximum number of items that are requested from a holder together, as one stretch.
    const STRETCH: usize = 1;
    /// How many groups of up to `STRETCH` items are fetched at the same time, across all source disks. A larger memory limit
    /// multiplies this number.
    const AT_ONCE: usize = 4;

    fn name(&self) -> RecordName;
}

pub(in crate::repair) struct Window<T> {
    /// The items to copy. An entry is `None` while its item is being fetched, and after it has been delivered.
    items: Vec<Option<T>>,
    queues: BTreeMap<Holder, Queue>,
    bytes: usize,
}

#[derive(Default)]
struct Queue {
    ahead: VecDeque<usize>,
    /// The items that this source disk skipped because another disk had taken them. If an item is not delivered, this source disk
    /// tries it in the next round.
    skipped: Vec<usize>,
}

impl<T: Wanted> Window<T> {
    pub(in crate::repair) fn new() -> Self {
        Self {
            items: Vec::new(),
            queues: BTreeMap::new(),
            bytes: 0,
        }
    }

    pub(in crate::repair) fn push(&mut self, item: T, heap_bytes: usize, holders: Vec<Holder>) {
        self.bytes += size_of::<T>() + heap_bytes + 24 * holders.len();
        for holder in holders {
            let queue = self.queues.entry(holder).or_default();
            queue.ahead.push_back(self.items.len());
        }
        self.items.push(Some(item));
    }

    pub(in crate::repair) fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes >= bytes_max
    }

    /// Starts another round of fetching, and returns the source disks that have items left to try.
    ///
    /// A disk skips the items that another disk has taken. If such an item was not delivered, it now returns to the first disk's
    /// queue.
    pub(super) fn next_round(&mut self) -> Vec<Holder> {
        self.queues.retain(|_, queue| {
            queue.ahead.extend(queue.skipped.drain(..));
            queue.ahead.retain(|index| self.items[*index].is_some());
            !queue.ahead.is_empty()
        });
        self.queues.keys().copied().collect()
    }

    /// Returns the row keys or chunk ids of up to `limit` items in the queue of `holder`, after skipping the first `skip`.
    pub(super) fn names(&self, holder: Holder, skip: usize, limit: usize) -> Vec<RecordName> {
        let indexes = self.queues[&holder].ahead.iter().skip(skip).take(limit);
        let items = indexes.filter_map(|index| self.items[*index].as_ref());
        items.map(T::name).collect()
    }

    /// Sorts each holder's items by their positions in its log, and gives each holder a different starting point. `positions`
    /// has one list per holder, in the order of [`Self::names`]. Items beyond the end of a list sort last.
    pub(super) fn sort(&mut self, positions: Vec<Vec<u64>>) {
        let holders = self.queues.len();
        for (rank, (queue, positions)) in self.queues.values_mut().zip(positions).enumerate() {
            let positions = positions.into_iter().chain(std::iter::repeat(u64::MAX));
            let mut sorted: Vec<_> = positions.zip(queue.ahead.drain(..)).collect();
            sorted.sort_unstable();
            queue.ahead.extend(sorted.iter().map(|(_, index)| *index));
            queue.ahead.rotate_left(sorted.len() * rank / holders);
        }
    }

    /// Takes the next items to fetch from `holder`, if any are left. No holder is given the same item twice.
    pub(super) fn take(&mut self, holder: Holder) -> Option<Stretch<T>> {
        let queue = self.queues.get_mut(&holder)?;
        let mut stretch = Stretch::new();
        while stretch.len() < T::STRETCH
            && let Some(index) = queue.ahead.pop_front()
        {
            match self.items[index].take() {
                Some(item) => stretch.push_back((index, item)),
                None => queue.skipped.push(index),
            }
        }
        (!stretch.is_empty()).then_some(stretch)
    }

    /// Puts back the items that `holder` did not deliver, so that other holders can try. `is_silent` means that `holder` has
    /// stopped answering. A silent holder gets no more items.
    pub(super) fn give_back(&mut self, holder: Holder, items: Stretch<T>, is_silent: bool) {
        for (index, item) in items {
            self.items[index] = Some(item);
        }
        if is_silent {
            self.queues.remove(&holder);
        }
    }

    /// Returns the items that no holder has delivered.
    pub(super) fn into_rest(self) -> Vec<T> {
        self.items.into_iter().flatten().collect()
    }
}
