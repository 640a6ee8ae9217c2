//! Finds the fields of every record and file of a store. They come from the formats page and from the engine's decoder, so a new
//! kind of record or file fails the sweep until the store has one.

use super::store::Image;
use ringfort_engine::disk::Disk;
use ringfort_engine::salvage::{Entry, LogReader, LogRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

const FORMATS: &str = include_str!("../../../../../docs/internals/formats.md");
pub(super) const HEAD_LEN: u64 = 64;
pub(super) const SECTOR_LEN: u64 = 4_096;
/// The files of a disk that are empty, are never read by a node, or belong to a real server.
const UNSWEPT: [&str; 12] = [
    "restore-holes",
    "restore-lost-rows",
    "member/running",
    "index-doubt",
    "index-renewed",
    "unpinned-segment-…",
    "stale-segment-…",
    "probe",
    "reserve",
    "new-disk",
    "lock",
    "store/",
];

/// A flipped bit or a failed sector.
#[derive(Clone, Debug)]
pub(super) struct Damage {
    pub(super) field: String,
    /// The name of a file on the simulated disk, or a path in the node's folder.
    pub(super) file: String,
    pub(super) offset: u64,
    pub(super) is_sector: bool,
}

impl Damage {
    pub(super) fn bytes(&self) -> Range<u64> {
        let len = if self.is_sector { SECTOR_LEN } else { 1 };
        let start = self.offset / len * len;
        start..start + len
    }

    pub(super) fn hits(&self, segment: u64, range: Range<u64>) -> bool {
        let own = self.bytes();
        own.start < range.end && range.start < own.end && self.file == LogReader::file_name(segment)
    }
}

/// The names of some fields, by their offsets.
type Fields = BTreeMap<u64, String>;

/// Returns a flipped bit for each field, and a failure for each sector in which a field begins.
fn damage_to(file: &str, what: &str, start: u64, fields: Fields) -> Vec<Damage> {
    let mut sectors = BTreeSet::new();
    let mut all = Vec::new();
    for (offset, name) in fields {
        let damage = |is_sector| Damage {
            field: format!("{what}: {name}"),
            file: file.to_owned(),
            offset: start + offset,
            is_sector,
        };
        all.push(damage(false));
        if sectors.insert((start + offset) / SECTOR_LEN) {
            all.push(damage(true));
        }
    }
    all
}

/// Returns the fields of the drawing that begins with `magic`.
fn drawn(magic: &str) -> Fields {
    let first = format!("  magic \"{magic}\"");
    let lines = FORMATS.lines().skip_while(|it| !it.ends_with(&first));
    let fields = Fields::from_iter(lines.map_while(|line| {
        let offset: u64 = line.split_whitespace().next()?.parse().ok()?;
        Some((offset, line[9..].split([':', ',']).next()?.to_owned()))
    }));
    assert!(fields.len() > 5, "the formats page does not draw {magic}");
    fields
}

/// Flips each byte of a record's fields, and sees which part of the decoded entry changes.
fn decoded(kind: u8, bytes: &[u8]) -> Fields {
    let describe = |bytes: &[u8]| Entry::decode(kind, bytes).map(|it| format!("{it:?}"));
    let whole = describe(bytes).unwrap();
    let mut seen = BTreeSet::new();
    let mut fields = Fields::new();
    for at in 0..bytes.len() {
        let mut flipped = bytes.to_vec();
        flipped[at] ^= 1;
        let before = describe(&flipped).map(|other| {
            let equal = whole.bytes().zip(other.bytes()).take_while(|(a, b)| a == b);
            let equal = String::from_utf8_lossy(&whole.as_bytes()[..equal.count()]);
            equal.rsplit_once(": ").unwrap_or_default().0.to_owned()
        });
        let before = before.unwrap_or_else(|| "length".to_owned());
        let name = before.rsplit(' ').next().unwrap().to_owned();
        if seen.insert(before) {
            fields.insert(HEAD_LEN + at as u64, name);
        }
    }
    fields
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap()
}

/// Returns a record's kind and its fields.
fn of_record(image: &Image, record: &LogRecord) -> (u8, Fields) {
    let at = record.location;
    let bytes = image.disk.bytes(&LogReader::file_name(at.position.segment));
    let bytes = &bytes.unwrap()[to_usize(at.position.offset)..];
    let kind = bytes[4];
    let payload_at = HEAD_LEN + u64::from(at.meta_len);
    let end = payload_at + u64::from(at.payload_len);

    let mut fields = drawn("RFr1");
    fields.extend(decoded(
        kind,
        &bytes[to_usize(HEAD_LEN)..to_usize(payload_at)],
    ));
    if at.payload_len > 0 {
        fields.insert(payload_at - 1, "frame sum".to_owned());
        fields.insert(payload_at, "payload's start".to_owned());
        fields.insert(end - 1, "payload's end".to_owned());
    }
    (kind, fields)
}

/// Says what a record is. The sweep damages the last record of each sort.
fn sort_of(record: &LogRecord) -> String {
    let name = |text: String| text.split([' ', '(']).next().unwrap().to_owned();
    match &*record.entry {
        Entry::Row { key, .. } => format!("Row of {}", super::store::subject(key)),
        Entry::Fact { key, .. } => name(format!("{key:?}")),
        other => name(format!("{other:?}")),
    }
}

fn in_log(image: &Image) -> Vec<Damage> {
    let sorts = BTreeMap::from_iter(image.records.iter().map(|it| (sort_of(it), it)));
    let mut kinds = BTreeSet::new();
    let mut all = Vec::new();
    for (sort, record) in &sorts {
        let (kind, mut fields) = of_record(image, record);
        if !kinds.insert(kind) {
            // One checksum covers a whole header, so further rows vary only whether it is hit.
            fields.retain(|at, name| *at == 0 || name.starts_with("payload's"));
        }
        let at = record.location.position;
        let file = LogReader::file_name(at.segment);
        all.extend(damage_to(&file, sort, at.offset, fields));
    }

    let file = LogReader::file_name(sorts["Link"].location.position.segment);
    let bytes = image.disk.bytes(&file).unwrap();
    let marker = bytes.len() as u64 - HEAD_LEN;
    kinds.insert(bytes[to_usize(marker) + 4]);
    all.extend(damage_to(&file, "segment", 0, drawn("RFSEGMNT")));
    all.extend(damage_to(&file, "EndMarker", marker, drawn("RFr1")));
    let padding = Fields::from([(0, "padding".to_owned())]);
    all.extend(damage_to(&file, "commit", marker - 1, padding));

    // With ones throughout, every tag is valid, and every key is 257 bytes long.
    let known = (0..=u8::MAX).filter(|kind| Entry::decode(*kind, &[1; 1_024]).is_some());
    assert_eq!(kinds, BTreeSet::from_iter(known), "the kinds of records");
    all
}

/// Returns the offsets among `wanted` that a file has, and its last byte that is not zero.
fn at_offsets(bytes: &[u8], wanted: impl IntoIterator<Item = usize>) -> Fields {
    let last = bytes.iter().rposition(|it| *it != 0);
    let offsets = wanted.into_iter().filter(|at| Some(*at) < last).chain(last);
    Fields::from_iter(offsets.map(|at| (at as u64, format!("byte {at}"))))
}

fn in_small_files(image: &Image) -> Vec<Damage> {
    let mut all = Vec::new();
    for name in image.disk.list().unwrap() {
        let bytes = image.disk.bytes(&name).unwrap();
        let fields = match name.as_str() {
            _ if name.starts_with("segment-") => continue,
            "anchor" => {
                all.extend(damage_to(&name, "anchor", SECTOR_LEN, drawn("RFANCHOR")));
                drawn("RFANCHOR")
            }
            "index.redb" | "catalog" => {
                let pages = (0..bytes.len()).step_by(to_usize(SECTOR_LEN));
                at_offsets(&bytes, pages.filter(|at| bytes[*at] != 0))
            }
            _ => at_offsets(&bytes, (0..60).step_by(4)),
        };
        all.extend(damage_to(&name, &name, 0, fields));
    }
    all
}

fn in_folder(root: &Path, folder: &Path, all: &mut Vec<Damage>) {
    let entries = std::fs::read_dir(folder).unwrap();
    for path in BTreeSet::from_iter(entries.map(|it| it.unwrap().path())) {
        let name = path.strip_prefix(root).unwrap().to_str().unwrap();
        if path.is_dir() {
            in_folder(root, &path, all);
        } else if !name.starts_with("authority.") {
            // Only a real process keeps copies of the authority's files: compat-tests/faults/test_small_files.py damages those.
            // These are the magic, kind, version, length, checksum and body of a checksummed file.
            let fields = at_offsets(&std::fs::read(&path).unwrap(), [0, 4, 5, 9, 10]);
            all.extend(damage_to(name, name, 0, fields));
        }
    }
}

/// Returns all the damage that the sweep does to one machine. `is_alone` says whether the store has no other.
pub(super) fn all_damage(image: &Image, is_alone: bool) -> Vec<Damage> {
    let mut all = in_log(image);
    all.extend(in_small_files(image));
    in_folder(image.folder.path(), image.folder.path(), &mut all);

    let lines = FORMATS.lines().skip_while(|it| !it.starts_with("  disk1/"));
    for line in lines.skip(1).take_while(|it| it.starts_with("    ")) {
        let name = line.trim().split([' ', ',', '<']).next().unwrap();
        let is_swept = all.iter().any(|it| it.file.contains(name));
        let is_absent = name == "catalog" && !is_alone;
        assert!(
            is_swept || is_absent || UNSWEPT.contains(&name),
            "no file {name}"
        );
    }
    all
}
