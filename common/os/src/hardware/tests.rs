use super::*;
use std::os::unix::fs::symlink;

/// Each line is a folder, the number of its device, and the end of its line in `mountinfo`.
const MOUNTS: &str = "\
part1 8:1 ext4 /dev/sda1 rw
part2 8:2 xfs /dev/sda2 rw
part2/inner 8:16 ext4 /dev/sdb rw
with\\040space 8:16 ext4 /dev/sdb rw
volume 253:0 ext4 /dev/mapper/group-one rw
crypt 253:1 ext4 /dev/mapper/crypt rw
raid 9:0 ext4 /dev/md0 rw
loop 7:0 ext4 /dev/loop0 rw
cycle 7:1 ext4 /dev/loop1 rw
hosts-loop 7:2 ext4 /dev/loop2 rw
subvolume 0:901 btrfs /dev/sdb rw,subvol=/one
mapped 0:901 btrfs /dev/mapper/group-one rw,subvol=/two
overlay 0:902 overlay overlay rw,lowerdir=/lower,upperdir=ROOT/with\\040space,workdir=/work
container 0:903 overlay overlay rw,lowerdir=/lower,upperdir=/of/the/host,workdir=/work
dataset 0:904 zfs tank/one rw
export 0:905 nfs4 nas:/one rw,clientaddr=192.0.2.1,addr=192.0.2.9
fuse 0:906 fuse.other other rw";

/// Each line is the number of a block device, its folder in sysfs, and the devices below it.
const BLOCKS: &str = "\
8:0 sda
8:1 sda/sda1
8:2 sda/sda2
8:16 sdb
253:0 dm-0 sda/sda2
253:1 dm-1 dm-0
9:0 md0 sda/sda1 sdb
7:0 loop0
7:1 loop1
7:2 loop2";

fn machine() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().canonicalize().unwrap();
    let made = |path: &str| {
        std::fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        root.join(path)
    };
    let write = |path: &str, text: &str| {
        std::fs::write(made(path), text.replace("ROOT", root.to_str().unwrap())).unwrap();
    };
    let link = |block: &str, at: &str| symlink(root.join("sys/all").join(block), made(at)).unwrap();

    let mut table = Vec::new();
    for line in MOUNTS.lines() {
        let [point, number, rest] = Vec::from_iter(line.splitn(3, ' '))[..] else {
            panic!("{line}")
        };
        std::fs::create_dir_all(root.join(point.replace("\\040", " "))).unwrap();
        table.push(format!("2 1 {number} / ROOT/{point} rw shared:1 - {rest}"));
    }
    write("proc/self/mountinfo", &table.join("\n"));
    write("proc/sys/kernel/random/boot_id", "the-boot\n");

    for line in BLOCKS.lines() {
        let words = Vec::from_iter(line.split(' '));
        let block = words[1];
        let flag = if block.contains('/') {
            "partition"
        } else {
            "size"
        };
        write(&format!("sys/all/{block}/{flag}"), "1\n");
        link(block, &format!("sys/dev/block/{}", words[0]));
        for (at, below) in words[2..].iter().enumerate() {
            link(below, &format!("sys/all/{block}/slaves/{at}"));
        }
    }
    write("sys/all/dm-0/dm/name", "group-one\n");
    link("sdb", "sys/fs/btrfs/id/devices/sdb");
    link("dm-0", "sys/fs/btrfs/id/devices/dm-0");
    for (block, image) in [("loop0", "part1/image"), ("loop1", "cycle/image")] {
        write(image, "");
        let file = format!("sys/all/{block}/loop/backing_file");
        write(&file, &format!("ROOT/{image}\n"));
    }
    write("sys/all/loop2/loop/backing_file", "/of/the/host\n");
    folder
}

#[test]
fn each_kind_of_mount_leads_to_its_drives() {
    let root = machine();
    symlink("part2/inner", root.path().join("link")).unwrap();
    for (folder, drives) in [
        ("part1", "sda"),
        ("part2", "sda"),
        ("part2/inner", "sdb"),
        ("link", "sdb"),
        ("with space", "sdb"),
        ("volume", "sda"),
        ("crypt", "sda"),
        ("raid", "sda sdb"),
        ("loop", "sda"),
        ("subvolume", "sda sdb"),
        ("mapped", "sda sdb"),
        ("overlay", "sdb"),
        ("dataset", "zfs:tank"),
        ("export", "//192.0.2.9"),
        ("cycle", ""),
        ("hosts-loop", ""),
        ("container", ""),
        ("fuse", ""),
        ("missing", ""),
    ] {
        let found = Hardware::seen_from(root.path(), &root.path().join(folder));
        assert_eq!(Vec::from_iter(found.devices).join(" "), drives, "{folder}");
        assert_eq!(found.machine, "the-boot");
    }
}

#[test]
fn without_the_kernels_tables_nothing_is_known() {
    let root = tempfile::tempdir().unwrap();
    let found = Hardware::seen_from(root.path(), root.path());
    assert_eq!(found, Hardware::default());
}
