//! Checks that erasure coding is correct on this processor, for which the library picks its own SIMD code. Wrong parity would get
//! a valid MAC, and would be noticed only after a disk is lost.

use crate::matrix::{parity_decodes, reconstruct};
use bytes::Bytes;
use ringfort_ring::code::Code;

/// The codes to test, as (data, parity) fragments. The library has separate code for each number of parity fragments.
const CODES: [(u8, u8); 8] = [
    (2, 1),
    (4, 2),
    (8, 3),
    (12, 4),
    (5, 5),
    (7, 6),
    (9, 7),
    (8, 8),
];
/// The length of a test fragment. It spans many SIMD vectors of any width, and leaves a remainder.
const FRAGMENT_BYTES: usize = 66_003;
/// BLAKE3 of all parity fragments, as a separate implementation of the format computes them.
const PARITY_HASH: &str = "5cf38dba841420038ede8d8958bf0ecf00f4514ab3b0393c37cabb46b7d5dd09";

/// The erasure coding library gives wrong results on this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the self-test of erasure codes gave wrong results, so this process would store parity that restores nothing. Test this \
     machine's memory and processor, and report the processor's model to Ringfort's maintainers"
)]
pub struct SelfTestFailed;

/// Encodes and decodes known data. Takes milliseconds.
///
/// # Errors
/// If any result is wrong.
pub fn self_test() -> Result<(), SelfTestFailed> {
    let mut noise = vec![0; FRAGMENT_BYTES + usize::from(Code::WIDTH_MAX)];
    blake3::Hasher::new().finalize_xof().fill(&mut noise);
    let noise = Bytes::from(noise);
    let mut hasher = blake3::Hasher::new();
    for (k, m) in CODES {
        let code = Code::new(k, m).map_err(|_| SelfTestFailed)?;
        let data = |index: u8| noise.slice(usize::from(index)..).slice(..FRAGMENT_BYTES);
        let mut fragments: Vec<(u8, Bytes)> = (0..k).map(|index| (index, data(index))).collect();
        let wanted: Vec<u8> = (k..k + m).collect();
        let parity = reconstruct(code, &fragments, &wanted).map_err(|_| SelfTestFailed)?;
        for fragment in &parity {
            hasher.update(fragment);
        }
        fragments.extend(wanted.into_iter().zip(parity));
        if parity_decodes(code, &fragments) != Some(true) {
            return Err(SelfTestFailed);
        }
    }
    let is_known = hasher.finalize().to_hex().as_str() == PARITY_HASH;
    is_known.then_some(()).ok_or(SelfTestFailed)
}
