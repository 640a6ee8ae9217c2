//! Both modules keep one contract: a call does its job, or declines and changes nothing.

#![allow(clippy::unwrap_used, reason = "test code")]

use std::io::{ErrorKind, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;

macro_rules! contract {
    ($system:ident, $sent:expr) => {
        #[test]
        fn $system() {
            use crate::$system::*;
            let named = tempfile::NamedTempFile::new().unwrap();
            let file = named.as_file();
            preallocate(file, 8192).unwrap();
            file.write_all_at(b"ringfort", 4096).unwrap();
            sync_file_system(file).unwrap();
            drop(prefetch(file, 4096, 1 << 20));
            assert!(!is_rotational(named.path(), 0));
            assert!(time_in_run_queue() <= time_in_run_queue());
            drop(open_direct(named.path()));
            drop(allocate(file, 8192, 8192));
            assert_eq!(file.metadata().unwrap().len(), 8192);

            let mut read = [1; 6];
            assert!(!read_cached_at(file, 4094, &mut read) || &read == b"\0\0ring");
            assert!(!read_cached_at(file, 8190, &mut read));
            drop(reopen_direct(file));
            drop(keep_access_time(file));
            evict_and_read_at(file, 4098, &mut read).unwrap();
            assert_eq!(&read, b"ngfort");
            assert!(may_be_medium_error(&rustix::io::Errno::IO.into()));
            assert!(!may_be_medium_error(&rustix::io::Errno::NODEV.into()));

            let (socket, mut peer) = UnixStream::pair().unwrap();
            let (mut offset, mut received) = (4100, String::new());
            let count = send_file(socket.as_fd(), file, &mut offset, 4);
            drop(socket);
            peer.read_to_string(&mut received).unwrap();
            assert_eq!(offset, 4100 + received.len() as u64);
            assert_eq!((count.map_err(|it| it.kind()), &*received), $sent);

            let mut memory = memmap2::MmapMut::map_anon(4 << 20).unwrap();
            memory[0] = 7;
            drop(allow_huge_pages());
            drop(use_huge_pages(&memory, 0, 2 << 20));
            assert_eq!(memory[0], 7);
        }
    };
}

#[cfg(target_os = "linux")]
contract!(linux, (Ok(4), "fort"));
contract!(portable, (Err(ErrorKind::Unsupported), ""));

#[cfg(target_os = "linux")]
#[allow(clippy::disallowed_methods, reason = "it builds a sysfs")]
#[test]
fn a_partition_is_of_its_devices_kind() {
    let devices = tempfile::tempdir().unwrap();
    let at = |name: &str| devices.path().join(name);
    for folder in ["8:0/queue", "8:0/sda1", "259:0/queue"] {
        std::fs::create_dir_all(at(folder)).unwrap();
    }
    std::fs::write(at("8:0/queue/rotational"), "1\n").unwrap();
    std::fs::write(at("259:0/queue/rotational"), "0\n").unwrap();
    std::os::unix::fs::symlink(at("8:0/sda1"), at("8:1")).unwrap();
    let kinds = [(8, 0), (8, 1), (259, 0), (0, 40)].map(|(major, minor)| {
        crate::is_rotational(devices.path(), rustix::fs::makedev(major, minor))
    });
    assert_eq!(kinds, [true, true, false, false]);
}
