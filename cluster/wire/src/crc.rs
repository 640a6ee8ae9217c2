//! CRC-32C over data that may be long.

use crc_fast::{CrcAlgorithm, Digest};

/// From this length on, carry-less multiplication repays its set-up.
const LONG_BYTES: usize = 256;

/// Continues the CRC-32C `crc` over `bytes`.
#[must_use]
pub fn append(crc: u32, bytes: &[u8]) -> u32 {
    if bytes.len() < LONG_BYTES {
        return crc32c::crc32c_append(crc, bytes);
    }
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    u32::try_from(digest.finalize()).expect("a CRC-32 has 32 bits")
}

#[cfg(test)]
mod tests {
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
