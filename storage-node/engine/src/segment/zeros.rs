//! Decides when to fill the space ahead of the log with zeros. No I/O.
//!
//! A segment's blocks are preallocated, but marked as unwritten. The first write to a block clears that mark, so on most file
//! systems the next fsync must also write the journal. Zeroing many blocks at once pays that cost once, instead of in every
//! commit.

/// The size of the largest commit that counts as small.
///
/// After a run of small commits, the writer fills the space ahead of the log with zeros. Later commits then overwrite existing
/// blocks, so their syncs need not update the file system's journal. The price is that every byte is written twice, which for
/// larger commits costs more than the journal.
const SMALL_BYTES: u64 = 32 << 10;
/// Replaces [`SMALL_BYTES`] on a spinning disk. Each write to the file system's journal costs two seeks there, so writing zeros
/// ahead to avoid it pays off for larger commits too.
const SMALL_SEEKING_BYTES: u64 = 768 << 10;
/// After this many small commits in a row, more are likely to follow.
const SMALL_IN_A_ROW: u32 = 16;
const AHEAD_BYTES_MIN: u64 = 256 << 10;
/// Each run of zeros has room for at least this many more commits of the current size.
const AHEAD_COMMITS: u64 = 8;

/// Tracks the commits to one segment, to decide when to write zeros ahead of them.
#[derive(Debug, Default)]
pub(super) struct Preallocation {
    written_to: u64,
    small_commits: u32,
}

impl Preallocation {
    /// Returns how many zeros to write after the commit from `start` to `end`, in a segment that ends at `room_end`.
    pub(super) fn zeros_after(
        &mut self,
        start: u64,
        end: u64,
        room_end: u64,
        seeks: bool,
    ) -> usize {
        let is_small = end - start <= SMALL_BYTES || (seeks && end - start <= SMALL_SEEKING_BYTES);
        self.small_commits = match is_small {
            true => self.small_commits.saturating_add(1),
            false => 0,
        };
        let to = end + AHEAD_BYTES_MIN.max(AHEAD_COMMITS * (end - start));
        if self.small_commits < SMALL_IN_A_ROW || end <= self.written_to || to > room_end {
            return 0;
        }
        self.written_to = to;
        usize::try_from(to - end).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates commits of the given sizes, and returns the indexes of those after which zeros are written ahead.
    fn with_zeros(sizes: impl IntoIterator<Item = u64>, room_end: u64, seeks: bool) -> Vec<usize> {
        let (mut zeros, mut end) = (Preallocation::default(), 0);
        let commits = sizes.into_iter().enumerate().filter_map(|(number, size)| {
            end += size;
            (zeros.zeros_after(end - size, end, room_end, seeks) > 0).then_some(number)
        });
        commits.collect()
    }

    #[test]
    fn only_a_run_of_small_commits_gets_zeros_and_only_within_the_segment() {
        assert_eq!(with_zeros([4096; 150], u64::MAX, false), [15, 80, 145]);
        assert_eq!(with_zeros([4096; 150], 150 * 4096, false), [15, 80]);
        assert!(with_zeros([512, 1 << 20].repeat(50), u64::MAX, false).is_empty());
    }

    #[test]
    fn a_spinning_disk_gets_zeros_after_larger_commits_too() {
        assert_eq!(with_zeros([512 << 10; 40], u64::MAX, true), [15, 24, 33]);
        assert!(with_zeros([512 << 10; 40], u64::MAX, false).is_empty());
        assert!(with_zeros([1 << 20; 40], u64::MAX, true).is_empty());
    }
}
