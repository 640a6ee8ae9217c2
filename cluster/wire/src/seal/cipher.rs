//! AES-256-GCM for the frames of one sealing, from the library that is faster on this processor. Both give the same bytes.

use super::{FRAME, OpenError, TAG};
use crate::buffers::Buffer;
use aws_lc_rs::aead as aws_lc;
use bytes::Bytes;
use ring::{aead, hkdf};
use ringfort_os::cpu::is_ring_faster;
use ringfort_types::data_key::DataKey;
use ringfort_types::sealed::Salt;

const HKDF_INFO: &[u8] = b"ringfort frames";
const KEY_BYTES: usize = 32;

pub(super) enum FrameCipher {
    Ring(Box<aead::LessSafeKey>),
    AwsLc(aws_lc::LessSafeKey),
}

impl FrameCipher {
    pub(super) fn new(key: &DataKey, salt: &Salt) -> Self {
        Self::with_library(key, salt, is_ring_faster())
    }

    fn with_library(key: &DataKey, salt: &Salt, is_ring: bool) -> Self {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(key.as_bytes());
        let derived = secret
            .expand(&[HKDF_INFO], &aead::AES_256_GCM)
            .expect("one key is within HKDF's limit");
        if is_ring {
            return Self::Ring(Box::new(aead::LessSafeKey::new(derived.into())));
        }
        let mut bytes = [0; KEY_BYTES];
        derived.fill(&mut bytes).expect("that is a key's length");
        let key = aws_lc::UnboundKey::new(&aws_lc::AES_256_GCM, &bytes);
        Self::AwsLc(aws_lc::LessSafeKey::new(
            key.expect("that is a key's length"),
        ))
    }

    /// `frame` holds plaintext, followed by room for the tag.
    pub(super) fn seal(&self, number: usize, frame: &mut [u8]) {
        let (text, room) = frame.split_at_mut(frame.len() - TAG);
        let is_sealed = match self {
            Self::Ring(key) => {
                let nonce = aead::Nonce::assume_unique_for_key(nonce(number));
                let tag = key.seal_in_place_separate_tag(nonce, aead::Aad::empty(), text);
                tag.map(|tag| room.copy_from_slice(tag.as_ref())).ok()
            }
            Self::AwsLc(key) => {
                let nonce = aws_lc::Nonce::assume_unique_for_key(nonce(number));
                let tag = key.seal_in_place_separate_tag(nonce, aws_lc::Aad::empty(), text);
                tag.map(|tag| room.copy_from_slice(tag.as_ref())).ok()
            }
        };
        is_sealed.expect("a frame is within GCM's limits");
    }

    /// Opens consecutive frames in place, starting with number `first`.
    pub(super) fn open(&self, first: usize, frames: Bytes) -> Result<Bytes, OpenError> {
        let mut buffer = Buffer::from(frames);
        let mut len = 0;
        for (number, start) in (first..).zip((0..buffer.len()).step_by(FRAME + TAG)) {
            let end = buffer.len().min(start + FRAME + TAG);
            // The plaintext moves left, over the tags of the earlier frames.
            let (room, frame) = (&mut buffer[len..end], start - len..);
            let opened = match self {
                Self::Ring(key) => {
                    let nonce = aead::Nonce::assume_unique_for_key(nonce(number));
                    key.open_within(nonce, aead::Aad::empty(), room, frame).ok()
                }
                Self::AwsLc(key) => {
                    let nonce = aws_lc::Nonce::assume_unique_for_key(nonce(number));
                    key.open_within(nonce, aws_lc::Aad::empty(), room, frame)
                        .ok()
                }
            };
            len += opened.ok_or(OpenError)?.len();
        }
        Ok(buffer.freeze().slice(..len))
    }
}

fn nonce(number: usize) -> [u8; aead::NONCE_LEN] {
    let mut nonce = [0; aead::NONCE_LEN];
    nonce[aead::NONCE_LEN - size_of::<u64>()..].copy_from_slice(&(number as u64).to_be_bytes());
    nonce
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_libraries_store_the_same_bytes_and_refuse_a_flipped_bit() {
        let key = DataKey::new([7; 32]);
        let ciphers = [true, false].map(|it| FrameCipher::with_library(&key, &[1; 16], it));
        for len in [
            1,
            15,
            16,
            17,
            255,
            256,
            769,
            FRAME - 1,
            FRAME,
            FRAME + 1,
            3 * FRAME + 999,
        ] {
            let mut plain = vec![0; len];
            blake3::Hasher::new().finalize_xof().fill(&mut plain);
            let [by_ring, by_aws_lc] = ciphers.each_ref().map(|cipher| {
                let frames = (5..).zip(plain.chunks(FRAME)).flat_map(|(number, text)| {
                    let mut frame = [text, &[0; TAG]].concat();
                    cipher.seal(number, &mut frame);
                    frame
                });
                Vec::from_iter(frames)
            });
            assert!(by_ring == by_aws_lc, "{len}");
            let mut flipped = by_ring.clone();
            flipped[len - 1] ^= 1;
            for cipher in &ciphers {
                assert!(
                    cipher.open(5, by_ring.clone().into()).unwrap() == plain,
                    "{len}"
                );
                assert!(cipher.open(4, by_ring.clone().into()).is_err(), "{len}");
                assert!(cipher.open(5, flipped.clone().into()).is_err(), "{len}");
            }
        }
    }
}
