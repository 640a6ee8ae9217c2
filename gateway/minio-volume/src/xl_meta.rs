//! Parses `xl.meta`, in which one drive keeps all versions of one key. All but the first 8 bytes is MessagePack.
//!
//! ```text
//! file   := "XL2 ", 1, 3 (16 bits each), block, low half of the block's XXH64, [1, {version id: inline shard}]
//! block  := header format, entry format, count, (header, entry)…
//! header := [id, time, signature, type, flags, …]
//! entry  := {Type, V2Obj or DelObj, v}
//! ```

use crate::error::{damaged, ensure, unsupported};
use crate::shards::HASH_BYTES;
use crate::stream::{read_vec, unpack};
use bytes::Bytes;
use rmp::decode::{read_array_len, read_bin_len, read_int, read_map_len, read_str_len};
use serde::{Deserialize, de::IgnoredAny};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Result, Take};
use twox_hash::XxHash64;

const OBJECT: u8 = 1;
const MARKER: u8 = 2;
/// The entry is only a reminder to delete a body from a tier.
const FLAG_FREED: u8 = 1;

/// What one drive says of one version.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) id: String,
    pub(crate) is_marker: bool,
    /// All drives that hold the same write have the same layout.
    pub(crate) layout: Layout,
    pub(crate) metadata: BTreeMap<String, Vec<u8>>,
    pub(crate) internal: BTreeMap<String, Vec<u8>>,
    /// The shard that the drive claims to hold, counted from 1.
    pub(crate) shard_number: u8,
    pub(crate) inline: Option<InlineShard>,
}

/// Where a shard lies within `xl.meta`.
#[derive(Clone, Debug)]
pub(crate) struct InlineShard {
    pub(crate) offset: u64,
    /// If MinIO rewrites the file, another version's shard can move to this offset. The hash tells them apart.
    pub(crate) first_hash: Vec<u8>,
}

/// When a version was written, and how its body is stored. A marker has only the time. The fields have MinIO's names.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Layout {
    pub(crate) m_time: i64,
    /// The folder of the parts.
    pub(crate) d_dir: Bytes,
    pub(crate) ec_algo: u8,
    pub(crate) c_sum_algo: u8,
    /// Data shards.
    pub(crate) ec_m: u8,
    /// Parity shards.
    pub(crate) ec_n: u8,
    /// The size of a block, before it is cut into shards.
    pub(crate) ec_b_size: u32,
    /// The number of each drive's shard, by the drive's position in the set.
    pub(crate) ec_dist: Vec<u8>,
    pub(crate) part_nums: Vec<u32>,
    /// After compression and encryption.
    pub(crate) part_sizes: Vec<u64>,
    /// Before them.
    pub(crate) part_a_sizes: Option<Vec<i64>>,
}

#[derive(Deserialize)]
struct Envelope {
    #[serde(rename = "V2Obj", alias = "DelObj")]
    fields: Fields,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Fields {
    ec_index: u8,
    meta_usr: Option<BTreeMap<String, Bytes>>,
    meta_sys: Option<BTreeMap<String, Bytes>>,
    #[serde(flatten)]
    layout: Layout,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

/// These repeat other fields, or only speed up ranges.
const UNUSED_FIELDS: [&str; 4] = ["ID", "Size", "PartETags", "PartIdx"];

/// The file's versions, newest first.
pub(crate) fn parse(file: impl Read) -> Result<Vec<Entry>> {
    // The limit counts the bytes that have been read.
    let mut file = BufReader::new(file).take(u64::MAX);
    match read_vec(&mut file, 8)?.strip_prefix(b"XL2 ") {
        Some([1, 0, 3, 0]) => {}
        Some([major, _, minor, _]) => return unsupported(format!("the format {major}.{minor}")),
        _ => return Err(damaged("it does not begin with XL2")),
    }
    let length = read_bin_len(&mut file).map_err(damaged)?;
    let block = read_vec(&mut file, length.into())?;
    let checksum: u64 = read_int(&mut file).map_err(damaged)?;
    let expected = XxHash64::oneshot(0, &block) & u64::from(u32::MAX);
    ensure(checksum == expected, "its checksum does not match")?;
    let mut inline = find_inline_shards(&mut file)?;

    let block = &mut &block[..];
    let formats: [u64; 2] = [unpack(block)?, unpack(block)?];
    if !matches!(formats, [2..=3, 1..=3]) {
        return unsupported(format!("the header and entry formats {formats:?}"));
    }
    let mut entries = Vec::new();
    for _ in 0..unpack::<u32>(block)? {
        if let Some(mut entry) = parse_entry(&unpack::<Bytes>(block)?, &unpack::<Bytes>(block)?)? {
            // The entry has a flag for this, but older releases lose it when they copy an object onto itself.
            entry.inline = inline.remove(entry.id.as_bytes());
            entries.push(entry);
        }
    }
    Ok(entries)
}

/// Skips over the shards, because those of a long history may not fit in memory.
fn find_inline_shards(file: &mut Take<impl BufRead>) -> Result<BTreeMap<Vec<u8>, InlineShard>> {
    let mut shards = BTreeMap::new();
    match file.by_ref().bytes().next().transpose()? {
        None => return Ok(shards),
        Some(1) => {}
        Some(other) => return unsupported(format!("inline bodies of format {other}")),
    }
    let mut unread = 0;
    for _ in 0..read_map_len(file).map_err(damaged)? {
        io::copy(&mut file.by_ref().take(unread), &mut io::sink())?;
        let length = read_str_len(file).map_err(damaged)?;
        let id = read_vec(file, length.into())?;
        let length = u64::from(read_bin_len(file).map_err(damaged)?);
        let offset = u64::MAX - file.limit();
        let first_hash = read_vec(file, length.min(HASH_BYTES))?;
        unread = length.saturating_sub(HASH_BYTES);
        shards.insert(id, InlineShard { offset, first_hash });
    }
    Ok(shards)
}

/// `None`: clients no longer see the version.
fn parse_entry(mut header: &[u8], mut entry: &[u8]) -> Result<Option<Entry>> {
    read_array_len(&mut header).map_err(damaged)?;
    let id: [u8; 16] = unpack(&mut header)?;
    let _time_and_signature: [IgnoredAny; 2] = [unpack(&mut header)?, unpack(&mut header)?];
    let kind: u8 = unpack(&mut header)?;
    let flags: u8 = unpack(&mut header)?;
    if kind != OBJECT && kind != MARKER {
        return unsupported(format!("versions of type {kind}"));
    }
    let Envelope { fields } = unpack(&mut entry)?;
    let mut others = fields.others.keys();
    if let Some(name) = others.find(|it| !UNUSED_FIELDS.contains(&it.as_str())) {
        return unsupported(format!("versions with the field {name}"));
    }

    // A deleted version stays in the file until replication has deleted it from the targets too.
    let internal = with_plain_names(fields.meta_sys);
    let purge = String::from_utf8_lossy(internal.get("purgestatus").map_or(&[], Vec::as_slice));
    let is_purged = purge.contains("PENDING") || purge.contains("FAILED");
    let is_null = id == [0; 16];
    Ok((flags & FLAG_FREED == 0 && !is_purged).then(|| Entry {
        id: if is_null { "null".into() } else { uuid(&id) },
        is_marker: kind == MARKER,
        layout: fields.layout,
        metadata: with_plain_names(fields.meta_usr),
        internal,
        shard_number: fields.ec_index,
        inline: None,
    }))
}

fn with_plain_names(map: Option<BTreeMap<String, Bytes>>) -> BTreeMap<String, Vec<u8>> {
    let pairs = map.into_iter().flatten().map(|(name, value)| {
        let name = name.to_ascii_lowercase();
        let name = name.trim_start_matches("x-minio-internal-");
        (name.to_owned(), value.into())
    });
    pairs.collect()
}

pub(crate) fn uuid(bytes: &[u8]) -> String {
    let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|it| bytes.get(it).unwrap_or_default());
    groups.map(hex::encode).join("-")
}
