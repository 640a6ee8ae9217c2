//! SHA-256 and its HMAC, for the hot path of every request and body.
//!
//! They come from `ring`, whose code is twice as fast as `sha2` on processors without SHA instructions. aws-lc has the same inner
//! loop, but spends a third of a signature on copying and wiping its contexts.

use ring::{digest, hmac};

/// An incremental hash.
#[derive(Clone, derive_more::Debug)]
#[debug("Sha256")]
pub(crate) struct Sha256(digest::Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(digest::Context::new(&digest::SHA256))
    }
}

impl Sha256 {
    pub(crate) fn digest(bytes: &[u8]) -> [u8; 32] {
        array(digest::digest(&digest::SHA256, bytes).as_ref())
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finalize(self) -> [u8; 32] {
        array(self.0.finish().as_ref())
    }
}

/// A prepared key for HMAC-SHA256. It is worth reusing, because preparing it takes about a third as long as signing a short text.
pub(crate) struct Hmac(hmac::Key);

impl Hmac {
    pub(crate) fn new(key: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key))
    }

    pub(crate) fn sign(&self, bytes: &[u8]) -> [u8; 32] {
        array(hmac::sign(&self.0, bytes).as_ref())
    }
}

/// Decodes a hash or a signature from 64 hex digits of either case. The code does not branch on the digits, because they are
/// random and the branches would be mispredicted.
pub(crate) fn from_hex(digits: &[u8]) -> Option<[u8; 32]> {
    let digits: &[u8; 64] = digits.try_into().ok()?;
    let is_valid = digits
        .iter()
        .fold(true, |all, digit| all & digit.is_ascii_hexdigit());
    // Among hex digits, only letters have bit 6 set. The low four bits of `a` and `A` are 1, so adding 9 gives a letter's value.
    let value = |at: usize| (digits[at] & 0xf) + 9 * (digits[at] >> 6);
    is_valid.then(|| std::array::from_fn(|at| value(2 * at) << 4 | value(2 * at + 1)))
}

fn array(hash: &[u8]) -> [u8; 32] {
    hash.try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_64_hex_digits_are_a_hash() {
        for byte in 0..=u8::MAX {
            for at in [0, 1, 63] {
                let mut digits = [b'7'; 64];
                digits[at] = byte;
                assert_eq!(from_hex(&digits).map(Vec::from), hex::decode(digits).ok());
            }
        }
        for length in [0, 62, 63, 65, 66] {
            assert_eq!(from_hex(&vec![b'7'; length]), None);
        }
    }
}
