//! Reads a part's stored bytes from its shards, and verifies each block before it passes it on.
//!
//! ```text
//! shard := (HighwayHash 32, this drive's share of a block)…
//! ```
//!
//! Parity is read only for a block that lacks a data shard. Each block tries every drive anew, so scattered rot does not add up.

use crate::error::{at, damaged, ensure};
use crate::stream::{Stream, from_blocks, read_vec};
use crate::xl_meta::{InlineShard, Layout, uuid};
use crate::{Drive, Part, Version};
use bytes::Bytes;
use highway::{HighwayHash as _, HighwayHasher, Key};
use ringfort_ring::code::Code;
use std::collections::BTreeMap;
use std::io::Result;
use std::sync::Arc;

pub(crate) const HASH_BYTES: u64 = 32;
/// The same in every deployment.
const HASH_KEY: Key = Key([
    0xcd8a_238e_fa34_e74b,
    0x5285_96bb_e683_3e26,
    0x1444_9fa3_5d93_0f04,
    0xa036_de22_139d_e097,
]);

/// Where one shard of a version lies.
#[derive(Clone, Debug)]
pub(crate) struct Shard {
    pub(crate) drive: Arc<dyn Drive>,
    pub(crate) inline: Option<InlineShard>,
}

impl Version {
    /// The paths of the body's files within a drive. An inline body has none.
    pub fn files(&self) -> Vec<String> {
        let has_files = self.shards.values().any(|it| it.inline.is_none());
        let parts = self.parts.iter().filter(|_| has_files);
        parts.map(|part| self.part_file(part)).collect()
    }

    fn part_file(&self, part: &Part) -> String {
        let data_folder = uuid(&self.layout.d_dir);
        format!("{}/{data_folder}/part.{}", self.folder, part.number)
    }
}

/// The version must have data shards and a block size.
pub(crate) fn read_part(version: Arc<Version>, part: Part) -> Stream {
    let block_size = u64::from(version.layout.ec_b_size);
    let data_shards = u64::from(version.layout.ec_m);
    let stride = HASH_BYTES + block_size.div_ceil(data_shards);
    let mut open_files = BTreeMap::new();
    from_blocks(part.stored_size, move |left| {
        let offset = (part.stored_size - left) / block_size * stride;
        let length = left.min(block_size);
        // Only the files that served the previous block stand at this one.
        let mut in_position = std::mem::take(&mut open_files);
        let mut intact = BTreeMap::new();
        let mut failure = damaged("a drive holds another drive's files");
        for (&index, shard) in &version.shards {
            let inline = shard.inline.as_ref();
            let (path, start) = match inline {
                Some(inline) => (format!("{}/xl.meta", version.folder), inline.offset),
                None => (version.part_file(&part), 0),
            };
            let mut read = || -> Result<Vec<u8>> {
                let reopen = || shard.drive.open(&path, start + offset);
                let mut file = in_position.remove(&index).map_or_else(reopen, Ok)?;
                let hash = read_vec(&mut file, HASH_BYTES)?;
                let is_same = offset > 0 || inline.is_none_or(|it| it.first_hash == hash);
                ensure(is_same, "the file has changed: stop MinIO")?;
                let bytes = read_vec(&mut file, length.div_ceil(data_shards))?;
                ensure(hash == highway_hash(&bytes), "a block's hash differs")?;
                open_files.insert(index, file);
                Ok(bytes)
            };
            match read() {
                Ok(bytes) => drop(intact.insert(index, bytes)),
                Err(error) => failure = at(format!("{:?}/{path}", shard.drive), error),
            }
            if intact.len() == version.data_shards {
                let mut block = join(&version.layout, intact)?;
                block.truncate(usize::try_from(length).map_err(damaged)?);
                return Ok(block);
            }
        }
        Err(at("too few intact shards", failure))
    })
}

fn highway_hash(bytes: &[u8]) -> Vec<u8> {
    let words = HighwayHasher::new(HASH_KEY).hash256(bytes);
    words.map(u64::to_le_bytes).concat()
}

/// Decodes a block, with its padding, from as many shards as it has data shards. MinIO's code is the same as ours.
fn join(layout: &Layout, mut shards: BTreeMap<u8, Vec<u8>>) -> Result<Vec<u8>> {
    let data = 0..layout.ec_m;
    let missing: Vec<u8> = data.filter(|it| !shards.contains_key(it)).collect();
    // With one data shard, parity is a copy.
    if layout.ec_m > 1 && !missing.is_empty() {
        let code = Code::new(layout.ec_m, layout.ec_n).map_err(damaged)?;
        let sources = shards.iter().map(|it| (*it.0, Bytes::from(it.1.clone())));
        let rebuilt = ringfort_erasure::reconstruct(code, &Vec::from_iter(sources), &missing);
        let rebuilt = rebuilt.map_err(damaged)?.into_iter().map(Vec::from);
        shards.extend(missing.into_iter().zip(rebuilt));
    }
    let mut data = shards.into_values().take(layout.ec_m.into());
    let mut block = data.next().unwrap_or_default();
    data.for_each(|shard| block.extend(shard));
    Ok(block)
}
