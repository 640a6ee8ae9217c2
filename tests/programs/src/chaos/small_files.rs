//! Damage to the small files of a node that does not run. Each is kept twice, and only one copy is damaged.

use ringfort_tests::random::Random;
use std::fs::{OpenOptions, read};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const ANCHOR_SLOTS_AT: [u64; 2] = [0, 4_096];
const ANCHOR_SLOT_BYTES: usize = 80;

/// Flips one bit of a small file or of a slot of the anchor, or overwrites all of it. Says what it did.
pub(super) fn damage(folder: &Path, disk: &Path, random: &mut Random) -> io::Result<String> {
    let slots = ANCHOR_SLOTS_AT.map(|at| (disk.join("anchor"), at, ANCHOR_SLOT_BYTES));
    let mut places: Vec<(PathBuf, u64, usize)> = slots.into();
    let of_node = ["layout", "control", "horizons"].map(|name| folder.join(name));
    for first in of_node.into_iter().chain([disk.join("boot")]) {
        let second = first.with_extension("new");
        // A node may never have written it. And if it was killed between the copies, one of them is lost already.
        if let (Ok(one), Ok(other)) = (read(&first), read(&second))
            && one == other
            && !one.is_empty()
        {
            places.extend([(first, 0, one.len()), (second, 0, one.len())]);
        }
    }
    let (path, at, length) = places.swap_remove(random.index(places.len()));
    let file = OpenOptions::new().read(true).write(true).open(&path)?;
    let mut bytes = vec![0_u8; length];
    file.read_exact_at(&mut bytes, at)?;
    let how = if random.chance(500) {
        let byte = random.index(length);
        bytes[byte] ^= 1_u8 << random.below(8);
        format!("a bit flipped in byte {byte}")
    } else {
        bytes.fill_with(|| random.bits().to_be_bytes()[0]);
        "overwritten".to_owned()
    };
    file.write_all_at(&bytes, at)?;
    file.sync_all()?;
    Ok(format!("{} from byte {at}, {how}", path.display()))
}
