//! What stands in a disk's segment files, as far as it takes to damage them as real disks do: bits flip in files that are
//! complete, and the last write before a crash is torn. [The format page](../../../docs/internals/formats.md) draws them.

use ringfort_tests::random::Random;
use std::fs::{File, OpenOptions, read_dir};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const HEADER_BYTES: u64 = 4096;
const HEAD_BYTES: u64 = 64;
const ALIGN: u64 = 64;
const COMMIT_ALIGN: u64 = 512;
const FRAME_BYTES: u64 = 64 * 1024;
const FRAME_SUM_BYTES: u64 = 4;
const MAGIC: &[u8] = b"RFr1";

/// The segment files of a disk, oldest first.
///
/// # Errors
/// The folder cannot be read.
pub fn files(disk: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in read_dir(disk)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("segment-") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// Where the last record of a segment ends, with its padding.
///
/// # Errors
/// The file cannot be read.
pub fn written_end(file: &File) -> io::Result<u64> {
    let (length, mut at) = (file.metadata()?.len(), HEADER_BYTES);
    let mut end = HEADER_BYTES;
    let mut head = [0; 64];
    while at + HEAD_BYTES <= length {
        file.read_exact_at(&mut head, at)?;
        if &head[..4] == MAGIC {
            let number = |from: usize| {
                let bytes = [head[from], head[from + 1], head[from + 2], head[from + 3]];
                u64::from(u32::from_le_bytes(bytes))
            };
            let (fields, payload) = (number(16), number(20));
            let sums = payload.div_ceil(FRAME_BYTES) * FRAME_SUM_BYTES;
            at = (at + HEAD_BYTES + fields + sums + payload).next_multiple_of(ALIGN);
            end = at;
        } else if at.is_multiple_of(COMMIT_ALIGN) {
            break;
        } else {
            // Records of one commit stand close; the next commit begins at a block.
            at = at.next_multiple_of(COMMIT_ALIGN);
        }
    }
    Ok(end)
}

/// Flips bits at random in what is written of the files that nobody writes to any more: all but the newest. How many there
/// were to flip: none where there is no such file.
///
/// # Errors
/// The files cannot be read or written.
pub fn flip_bits(disk: &Path, count: usize, random: &mut Random) -> io::Result<usize> {
    let mut closed = Vec::new();
    for path in files(disk)?.iter().rev().skip(1) {
        let file = open(path)?;
        let end = written_end(&file)?;
        if end > HEADER_BYTES {
            closed.push((file, end));
        }
    }
    if closed.is_empty() {
        return Ok(0);
    }
    for _ in 0..count {
        let (file, end) = &closed[random.index(closed.len())];
        let at = random.between(HEADER_BYTES, end - 1);
        let mut byte = [0];
        file.read_exact_at(&mut byte, at)?;
        byte[0] ^= 1 << random.below(8);
        file.write_all_at(&byte, at)?;
    }
    Ok(count)
}

/// Behind the last record comes what a write that was torn by a crash leaves: some of its blocks, and not the first as it
/// should be. Nobody was ever told of it.
///
/// # Errors
/// The file cannot be read or written.
pub fn tear(disk: &Path, random: &mut Random) -> io::Result<()> {
    let Some(path) = files(disk)?.pop() else {
        return Ok(());
    };
    let file = open(&path)?;
    let begin = written_end(&file)?.next_multiple_of(COMMIT_ALIGN);
    let room = file.metadata()?.len().saturating_sub(begin) / COMMIT_ALIGN;
    for block in 0..random.between(1, 64).min(room) {
        if block > 0 && random.chance(300) {
            continue;
        }
        let mut bytes = Vec::from(if block == 0 { MAGIC } else { &[] });
        while bytes.len() < 512 {
            bytes.extend_from_slice(&random.bits().to_le_bytes());
        }
        bytes.truncate(512);
        file.write_all_at(&bytes, begin + block * COMMIT_ALIGN)?;
    }
    file.sync_data()
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open(path)
}
