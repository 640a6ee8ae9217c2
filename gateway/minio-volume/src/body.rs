//! Turns a version into what clients saw. Each part is read from its shards, then decrypted, then decompressed.

use crate::encryption::{self, decrypt, decrypt_value};
use crate::error::{damaged, ensure, unsupported};
use crate::kms::derive;
use crate::stream::{Stream, from_blocks, read_vec};
use crate::{Encryption, Version, Volume, shards};
use std::io::{self, Read, Result};
use std::ops::RangeBounds;
use std::sync::Arc;

const BLOCK_BYTES_MAX: u32 = 16 << 20;
const S2_BLOCK_BYTES_MAX: usize = 4 << 20;
const MD5_BYTES: usize = 16;

/// The attributes that MinIO encrypts together with a body.
#[derive(Clone, Debug)]
pub struct Unsealed {
    /// Without quotes.
    pub etag: String,
    /// In MinIO's encoding. Empty if there is none.
    pub checksum: Vec<u8>,
}

impl Volume {
    /// Reads no file, but fails for every version whose body [`Self::read`] would refuse.
    pub fn unseal(&self, version: &Version) -> Result<Unsealed> {
        let mut etag = version.metadata.get("etag").cloned().unwrap_or_default();
        let mut checksum = version.internal.get("crc").cloned().unwrap_or_default();
        if let Some(key) = self.body_key(version)? {
            // A multipart upload's ETag is not encrypted.
            if let Some(sealed) = hex::decode(&etag).ok().filter(|it| it.len() > MD5_BYTES) {
                etag = hex::encode(match version.encryption() {
                    Some(Encryption::S3) => decrypt_value(&derive(&key, b"SSE-etag"), sealed)?,
                    _ => sealed[sealed.len() - MD5_BYTES..].to_vec(),
                });
            }
            // CopyObject keeps this field as it was, although the copy has a new key. MinIO then returns no checksum either.
            let key = derive(&key, b"object-checksum");
            checksum = decrypt_value(&key, checksum).unwrap_or_default();
        }
        Ok(Unsealed { etag, checksum })
    }

    /// Streams the parts with these indexes. The stream yields only verified bytes, and fails rather than end early.
    pub fn read(&self, version: &Version, parts: impl RangeBounds<usize>) -> Result<Stream> {
        let key = self.body_key(version)?;
        let range = (parts.start_bound().cloned(), parts.end_bound().cloned());
        let parts = version.parts.get(range).map(<[_]>::to_vec);
        let parts = parts.ok_or_else(|| damaged("the version has no such part"))?;
        let version = Arc::new(version.clone());
        let rest = parts.into_iter().map(move |part| {
            let mut stream = shards::read_part(Arc::clone(&version), part);
            if let Some(mut key) = key.clone() {
                if version.internal.contains_key("encrypted-multipart") {
                    key = derive(&key, &part.number.to_le_bytes());
                }
                stream = decrypt(key, stream, part.stored_size);
            }
            if version.internal.contains_key("compression") {
                stream = decompress(stream, part.size);
            }
            stream
        });
        let current: Option<Stream> = Some(Box::new(io::empty()));
        Ok(Box::new(Body { current, rest }))
    }

    /// Checks that we know how the body is stored, and returns its key if it is encrypted.
    fn body_key(&self, version: &Version) -> Result<Option<Vec<u8>>> {
        let layout = &version.layout;
        let coding = (layout.ec_algo, layout.c_sum_algo, layout.ec_b_size);
        let is_known = matches!(coding, (1, 1, 1..=BLOCK_BYTES_MAX)) && layout.ec_m > 0;
        if !is_known && !version.parts.is_empty() {
            return unsupported(format!("the erasure code, hash and block size {coding:?}"));
        }
        if version.note("transition-status") == "complete" {
            let tier = version.note("transition-tier");
            return unsupported(format!("a body that MinIO has moved to the tier {tier}"));
        }
        match &*version.note("compression") {
            "" | "klauspost/compress/s2" => encryption::object_key(version, self.kms.as_ref()),
            other => unsupported(format!("the compression {other}")),
        }
    }
}

struct Body<I> {
    /// `None` after an error, so that another read cannot skip the damage.
    current: Option<Stream>,
    rest: I,
}

impl<I: Iterator<Item = Stream>> Read for Body<I> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let current = self.current.take();
        let mut current = current.ok_or_else(|| damaged("an earlier read has failed"))?;
        let mut count = current.read(buffer)?;
        while count == 0 && !buffer.is_empty() {
            let Some(next) = self.rest.next() else { break };
            current = next;
            count = current.read(buffer)?;
        }
        self.current = Some(current);
        Ok(count)
    }
}

/// Decodes S2. The library's own stream reader recurses for each frame that it skips, and allocates before it checks a length.
///
/// ```text
/// frame := type 1, length 3, masked CRC-32C of the plain bytes 4, bytes
/// ```
pub(crate) fn decompress(mut input: Stream, size: u64) -> Stream {
    from_blocks(size, move |_| {
        let header = read_vec(&mut input, 4)?;
        let length = u32::from_le_bytes([header[1], header[2], header[3], 0]);
        let frame = read_vec(&mut input, length.into())?;
        let (checksum, block) = match (header[0], frame.split_first_chunk()) {
            (0, Some((checksum, packed))) => {
                let (length, _) = minlz::decode_len(packed).map_err(damaged)?;
                ensure(length <= S2_BLOCK_BYTES_MAX, "an S2 block is too long")?;
                (checksum, minlz::decode(packed).map_err(damaged)?)
            }
            (1, Some((checksum, plain))) => (checksum, plain.to_vec()),
            // The stream's name, padding or an index.
            (0x80.., _) => return Ok(Vec::new()),
            (other, _) => return unsupported(format!("an S2 frame of type {other}")),
        };
        let unmasked = u32::from_le_bytes(*checksum).wrapping_sub(0xa282_ead8);
        let is_intact = unmasked.rotate_left(15) == crc32c::crc32c(&block);
        ensure(is_intact, "an S2 block's checksum differs")?;
        Ok(block)
    })
}
