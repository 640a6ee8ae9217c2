//! CRC-32C over data that may be long.

use crc_fast::{CrcAlgorithm, Digest};

/// From this length on, carry-less multiplication repays its set-up.
const LONG_BYTES: usize = 256;

/// Continues the CRC-32C `crc` over `bytes`.
pub fn append(crc: u32, bytes: &[u8]) -> u32 {
    if bytes.len() < LONG_BYTES {
        return crc32c::crc32c_append(crc, bytes);
    }
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    u32::try_from(digest.finalize()).expect("a CRC-32 has 32 bits")
}

/// The CRC-32C of each frame of a payload, as a disk stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FrameSums {
    sums: Vec<u32>,
    len: usize,
}

impl FrameSums {
    /// How many bytes one checksum covers.
    pub const FRAME_BYTES: usize = 64 << 10;

    /// The checksums of a payload that consists of `parts`.
    pub fn of(parts: &[&[u8]]) -> Self {
        let mut sums = Self::default();
        parts.iter().for_each(|part| sums.push(part));
        sums
    }

    /// Covers the payload's next bytes.
    pub fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let filled = self.len % Self::FRAME_BYTES;
            let (now, later) = bytes.split_at(bytes.len().min(Self::FRAME_BYTES - filled));
            let begun = self.sums.pop_if(|_| filled > 0).unwrap_or(0);
            self.sums.push(append(begun, now));
            self.len += now.len();
            bytes = later;
        }
    }

    /// The payload's length.
    pub const fn covered_bytes(&self) -> usize {
        self.len
    }

    /// One checksum for each frame.
    pub fn as_slice(&self) -> &[u32] {
        &self.sums
    }
}

#[cfg(test)]
mod tests {
    use super::FrameSums;

    #[test]
    fn the_sums_of_frames_do_not_depend_on_how_the_bytes_arrive() {
        let mut bytes = vec![0; 2 * FrameSums::FRAME_BYTES + 7];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        let frames = bytes.chunks(FrameSums::FRAME_BYTES);
        let wanted = Vec::from_iter(frames.map(crc32c::crc32c));
        for len in [1_000, FrameSums::FRAME_BYTES, 70_000, bytes.len()] {
            let sums = FrameSums::of(&Vec::from_iter(bytes.chunks(len)));
            assert_eq!(sums.as_slice(), wanted, "{len}");
        }
    }

    #[test]
    fn both_implementations_agree() {
        let bytes: Vec<u8> = (0..70_000_u32)
            .map(|n| (n.wrapping_mul(n) / 7).to_le_bytes()[0])
            .collect();
        for len in (0..1_100).chain([4_096, 65_536, 69_990]) {
            let (first, rest) = bytes[..len + 7].split_at(len % 7);
            let whole = crc32c::crc32c(&bytes[..len + 7]);
            assert_eq!(super::append(crc32c::crc32c(first), rest), whole, "{len}");
        }
    }
}
