//! The encryption of bodies that hold secrets, under a key that is derived from the caller's secret key.
//!
//! ```text
//! body     := salt 32, algorithm 1, nonce 8, fragment…
//! fragment := up to 16 KiB, encrypted; tag 16
//! ```
//!
//! Fragment n, counted from 1, has the nonce followed by n in four bytes, little-endian. Its associated data is a byte that marks
//! the last fragment, and the tag of an empty fragment 0. So fragments can be neither reordered nor cut off.

use super::{AdminError, AdminResult};
use argon2::{Argon2, Params, Version};
use aws_lc_rs::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2;
use ringfort_s3::error::S3Error;
use ringfort_wire::{blocking::spawn_blocking, timeline::Obstacle};
use std::num::NonZeroU32;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const SALT_BYTES: usize = 32;
const NONCE_BYTES: usize = 8;
/// The length of a body before its first fragment.
pub const HEADER_BYTES: usize = SALT_BYTES + 1 + NONCE_BYTES;
const FRAGMENT_BYTES: usize = 16 << 10;
const TAG_BYTES: usize = 16;
const LAST_FRAGMENT: u8 = 0x80;

const ARGON2_AES_GCM: u8 = 0;
const ARGON2_CHACHA20: u8 = 1;
/// Written by clients that are built for FIPS.
const PBKDF2_AES_GCM: u8 = 2;

const ARGON2_MEMORY_KIB: u32 = 64 << 10;
const ARGON2_LANES: u32 = 4;
const PBKDF2_ROUNDS: u32 = 8192;

/// How many calls may wait for their turn. Terraform sends ten at once.
const CALLS_MAX: usize = 32;

/// Derives one key at a time, because each takes 64 MiB and a core for a tenth of a second.
#[derive(Clone)]
pub(super) struct KeyDerivations {
    places: Arc<Semaphore>,
    turn: Arc<Semaphore>,
}

impl KeyDerivations {
    pub(super) fn new() -> Self {
        Self {
            places: Arc::new(Semaphore::new(CALLS_MAX)),
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    /// A place in the queue. A call keeps it to its end, so that it is never turned away after it has changed something.
    pub(super) fn enter(&self) -> AdminResult<OwnedSemaphorePermit> {
        let place = Arc::clone(&self.places).try_acquire_owned();
        place.map_err(|_| S3Error::slow_down(&Obstacle::Busy.record()).into())
    }

    /// Runs [`encrypt`] or [`decrypt`] when it is its turn.
    pub(super) async fn run(
        &self,
        work: impl FnOnce() -> Option<Vec<u8>> + Send + 'static,
    ) -> AdminResult<Option<Vec<u8>>> {
        let failed = |error: String| AdminError::new(500, "InternalError", error);
        let turn = Arc::clone(&self.turn).acquire_owned().await;
        let turn = turn.map_err(|error| failed(error.to_string()))?;
        let done = spawn_blocking(move || {
            let _turn = turn;
            work()
        });
        done.await.map_err(|error| failed(error.to_string()))
    }
}

/// Encrypts with the algorithm that every client reads. `random` supplies the salt and the nonce.
pub fn encrypt(secret: &str, random: [u8; HEADER_BYTES], plain: &[u8]) -> Option<Vec<u8>> {
    let mut header = random;
    header[SALT_BYTES] = ARGON2_AES_GCM;
    let stream = Stream::new(secret, &header)?;
    let mut body = header.to_vec();
    let count = plain.len().div_ceil(FRAGMENT_BYTES).max(1);
    let mut pieces = plain.chunks(FRAGMENT_BYTES);
    for number in 1..=count {
        let mut fragment = pieces.next().unwrap_or_default().to_vec();
        let (nonce, data) = stream.inputs(number, number == count)?;
        let key = &stream.key;
        key.seal_in_place_append_tag(nonce, data, &mut fragment)
            .ok()?;
        body.append(&mut fragment);
    }
    Some(body)
}

/// `None`: the body is damaged, or was encrypted with another secret.
pub(super) fn decrypt(secret: &str, body: &[u8]) -> Option<Vec<u8>> {
    let (header, fragments) = body.split_first_chunk::<HEADER_BYTES>()?;
    if fragments.len() < TAG_BYTES {
        return None;
    }
    let stream = Stream::new(secret, header)?;
    let fragments = fragments.chunks(FRAGMENT_BYTES + TAG_BYTES);
    let (count, mut plain) = (fragments.len(), Vec::new());
    for (number, fragment) in (1..).zip(fragments) {
        let (nonce, data) = stream.inputs(number, number == count)?;
        let mut fragment = fragment.to_vec();
        plain.extend_from_slice(stream.key.open_in_place(nonce, data, &mut fragment).ok()?);
    }
    Some(plain)
}

struct Stream {
    key: LessSafeKey,
    nonce: [u8; NONCE_BYTES],
    first_tag: Vec<u8>,
}

impl Stream {
    fn new(secret: &str, header: &[u8; HEADER_BYTES]) -> Option<Self> {
        let (salt, algorithm) = (&header[..SALT_BYTES], header[SALT_BYTES]);
        let (secret, mut key) = (secret.as_bytes(), [0; 32]);
        match algorithm {
            ARGON2_AES_GCM | ARGON2_CHACHA20 => {
                let params = Params::new(ARGON2_MEMORY_KIB, 1, ARGON2_LANES, Some(key.len()));
                let argon2 = Argon2::new(argon2::Algorithm::Argon2id, Version::V0x13, params.ok()?);
                argon2.hash_password_into(secret, salt, &mut key).ok()?;
            }
            PBKDF2_AES_GCM => {
                let rounds = NonZeroU32::new(PBKDF2_ROUNDS)?;
                pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, salt, secret, &mut key);
            }
            _ => return None,
        }
        let cipher = match algorithm {
            ARGON2_CHACHA20 => &CHACHA20_POLY1305,
            _ => &AES_256_GCM,
        };
        let mut stream = Self {
            key: LessSafeKey::new(UnboundKey::new(cipher, &key).ok()?),
            nonce: *header.last_chunk()?,
            first_tag: Vec::new(),
        };
        let (nonce, _) = stream.inputs(0, false)?;
        let key = &stream.key;
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut stream.first_tag)
            .ok()?;
        Some(stream)
    }

    /// The nonce and the associated data of a fragment.
    fn inputs(&self, number: usize, is_last: bool) -> Option<(Nonce, Aad<Vec<u8>>)> {
        let number = u32::try_from(number).ok()?.to_le_bytes();
        let nonce = Nonce::try_assume_unique_for_key(&[&self.nonce[..], &number[..]].concat());
        let mark = [if is_last { LAST_FRAGMENT } else { 0 }];
        let data = [&mark[..], &self.first_tag[..]].concat();
        Some((nonce.ok()?, Aad::from(data)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Python's cryptographic libraries have computed these fragments.
    #[test]
    fn each_algorithm_of_the_clients_is_read() {
        for (algorithm, fragment) in [
            (
                0,
                *b"\x15\xa9\x22\xf0\x27\x1d\xd8\x78\x4f\x51\x2b\xee\x9f\x9f\x31\x01\xd7\x3a",
            ),
            (
                1,
                *b"\x58\x29\x19\x55\x0f\x4a\x30\x90\xa2\x52\xbf\xdf\x33\x19\x76\xb6\x17\x20",
            ),
            (
                2,
                *b"\x82\xbb\xb2\xd1\x68\x10\xac\xdb\x4b\x89\xc1\xbe\xb6\xfc\x7e\x20\xdf\x22",
            ),
        ] {
            let body = [&[1; 32][..], &[algorithm], &[2; 8], &fragment].concat();
            assert_eq!(decrypt("secret", &body).unwrap(), b"{}");
        }
    }

    #[test]
    fn a_body_cannot_be_cut_off_between_fragments() {
        let plain = vec![7; 2 * FRAGMENT_BYTES];
        let body = encrypt("secret", [3; HEADER_BYTES], &plain).unwrap();
        assert_eq!(decrypt("secret", &body), Some(plain));
        for length in [0, HEADER_BYTES, HEADER_BYTES + FRAGMENT_BYTES + TAG_BYTES] {
            assert_eq!(decrypt("secret", &body[..length]), None);
        }
    }
}
