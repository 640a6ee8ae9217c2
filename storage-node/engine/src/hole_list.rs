//! The file `holes` lists the holes for which the disk has already ended its identities.
//!
//! ```text
//! holes := "RFHOLES1", (segment 8, from 8, to 8) for each hole, crc32c 4
//! ```
//!
//! An entry from 0 to 0 names a segment that went missing without leaving a hole, because the index covered it.
//!
//! If the file is lost, a start that meets the holes again ends the disk's identities once more.

use crate::disk::Disk;
use crate::pin::replace_file;
use crate::scrub::CorruptLocation;
use crate::segment::record_format::FieldReader;
use std::collections::BTreeSet;
use std::io;

pub(crate) const HOLES_NAME: &str = "holes";
const MAGIC: &[u8] = b"RFHOLES1";

/// Reads the list. A missing or damaged file lists nothing.
pub(crate) fn read(disk: &dyn Disk) -> io::Result<Vec<CorruptLocation>> {
    let bytes = crate::inventory::read_file(disk, HOLES_NAME)?;
    Ok(bytes.and_then(|it| decode(&it)).unwrap_or_default())
}

/// Returns the listed segments whose whole files went missing.
pub(crate) fn missing_segments(disk: &dyn Disk) -> io::Result<BTreeSet<u64>> {
    let files = read(disk)?.into_iter().filter(|it| it.from == 0);
    Ok(files.map(|it| it.segment).collect())
}

pub(crate) fn write(disk: &dyn Disk, holes: &[CorruptLocation]) -> io::Result<()> {
    replace_file(disk, HOLES_NAME, &encode(holes))
}

fn encode(holes: &[CorruptLocation]) -> Vec<u8> {
    let numbers = holes.iter().flat_map(|it| [it.segment, it.from, it.to]);
    let mut bytes = MAGIC.to_vec();
    bytes.extend(numbers.flat_map(u64::to_le_bytes));
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<Vec<CorruptLocation>> {
    let mut fields = FieldReader(bytes.strip_prefix(MAGIC)?);
    let holes = Vec::from_iter(std::iter::from_fn(|| {
        Some(CorruptLocation {
            segment: fields.u64()?,
            from: fields.u64()?,
            to: fields.u64()?,
        })
    }));
    (encode(&holes) == bytes).then_some(holes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_keeps_its_bytes_and_notices_any_flipped_bit() {
        let holes = [CorruptLocation {
            segment: 3,
            from: 4_096,
            to: 4_608,
        }];
        let bytes = encode(&holes);
        let mut pins = ringfort_pins::Pins::default();
        pins.add_bytes("holes", "one hole", &bytes);
        pins.check("file-holes");

        assert_eq!(decode(&bytes), Some(holes.to_vec()));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&flipped), None);
        }
    }
}
