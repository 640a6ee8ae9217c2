//! The simulated disk's implementations of `Disk` and `DiskFile`.

use super::{
    BLOCK_LEN, DiskOperation, FileContent, Inode, SimulatedDisk, SimulatedState, power_loss,
};
use crate::disk::{Disk, DiskFile};
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

fn io_error() -> io::Error {
    const EIO: i32 = 5;
    io::Error::from_raw_os_error(EIO)
}

impl SimulatedDisk {
    fn handle(&self, name: &str, inode: Inode, life: u64) -> Arc<dyn DiskFile> {
        Arc::new(SimulatedFile {
            disk: self.clone(),
            name: name.to_owned(),
            inode,
            life,
        })
    }
}

fn to_usize(number: u64) -> io::Result<usize> {
    usize::try_from(number).map_err(|_| io::ErrorKind::InvalidInput.into())
}

impl Disk for SimulatedDisk {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut world = self.world.lock();
        let is_last = world.begin()?;
        if world.fails() {
            return Err(io_error());
        }
        if world.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let len = to_usize(len_bytes)?;
        world.check_room(len)?;
        world.take_handle()?;
        let inode = world.next_inode;
        world.next_inode += 1;
        let content = FileContent {
            current: vec![0; len],
            ..FileContent::default()
        };
        world.inodes.insert(inode, content);
        world.set_name(name, Some(inode), false);
        let life = world.life;
        drop(world);
        let file = self.handle(name, inode, life);
        if is_last { Err(power_loss()) } else { Ok(file) }
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut world = self.world.lock();
        if world.is_down {
            return Err(power_loss());
        }
        let inode = *world.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        world.take_handle()?;
        let life = world.life;
        drop(world);
        Ok(self.handle(name, inode, life))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let world = self.world.lock();
        if world.is_down {
            return Err(power_loss());
        }
        Ok(world.names.keys().cloned().collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut world = self.world.lock();
        let is_last = world.begin()?;
        if world.fails() {
            return Err(io_error());
        }
        world.admit(DiskOperation::Remove)?;
        world.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        world.set_name(name, None, false);
        if is_last { Err(power_loss()) } else { Ok(()) }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut world = self.world.lock();
        let is_last = world.begin()?;
        if world.fails() {
            return Err(io_error());
        }
        let inode = *world.names.get(from).ok_or(io::ErrorKind::NotFound)?;
        world.set_name(from, None, false);
        world.set_name(to, Some(inode), false);
        if is_last { Err(power_loss()) } else { Ok(()) }
    }

    fn sync_directory(&self) -> io::Result<()> {
        let mut world = self.world.lock();
        if world.begin()? {
            return Err(power_loss());
        }
        if world.fails() {
            return Err(io_error());
        }
        world.admit(DiskOperation::SyncFolder)?;
        for name in std::mem::take(&mut world.dirty_names) {
            let inode = world.names.get(&name).copied();
            world.set_name(&name, inode, true);
        }
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let world = self.world.lock();
        let capacity = world.capacity.unwrap_or(u64::MAX / 2);
        Ok(capacity.saturating_sub(world.used))
    }

    fn total_bytes(&self) -> io::Result<u64> {
        Ok(self.world.lock().capacity.unwrap_or(u64::MAX / 2))
    }

    fn is_rotational(&self) -> bool {
        !self.world.lock().arm.seek_time.is_zero()
    }

    fn simulated_time(&self) -> Duration {
        self.world.lock().arm.busy
    }
}

/// A file handle. The file exists as long as it has a handle or a name.
#[derive(Debug)]
struct SimulatedFile {
    disk: SimulatedDisk,
    name: String,
    inode: Inode,
    life: u64,
}

impl SimulatedFile {
    fn with<T>(
        &self,
        run: impl FnOnce(&mut SimulatedState, Inode) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut world = self.disk.world.lock();
        if world.life != self.life || world.is_down {
            return Err(power_loss());
        }
        run(&mut world, self.inode)
    }
}

impl Drop for SimulatedFile {
    fn drop(&mut self) {
        let mut world = self.disk.world.lock();
        if world.life == self.life {
            world.files_open = world.files_open.saturating_sub(1);
        }
    }
}

fn content(world: &mut SimulatedState, inode: Inode) -> io::Result<&mut FileContent> {
    let content = world.inodes.get_mut(&inode);
    content.ok_or_else(|| io::ErrorKind::NotFound.into())
}

impl SimulatedFile {
    fn read(&self, offset: u64, into: &mut [u8], uses_cache: bool) -> io::Result<()> {
        self.with(|world, inode| {
            world.reads += 1;
            if world.reads_to_fail.contains(&world.reads) || world.surface.is_unplugged {
                return Err(io_error());
            }
            let wanted = offset..offset + into.len() as u64;
            world.arm.read(inode, &wanted);
            let loaded = match uses_cache {
                true => world.surface.folios_of(&wanted),
                false => wanted,
            };
            let failing = world.failing_reads.get(&self.name);
            if failing.is_some_and(|bad| bad.start < loaded.end && loaded.start < bad.end)
                || world.surface.fails_read(inode, &loaded, uses_cache)
            {
                world.surface.hits += 1;
                return Err(io_error());
            }
            let start = to_usize(offset)?;
            let content = content(world, inode)?;
            let bytes = content
                .current
                .get(start..start + into.len())
                .ok_or(io::ErrorKind::UnexpectedEof)?;
            into.copy_from_slice(bytes);
            if !uses_cache {
                content.show_device(start, into);
            }
            Ok(())
        })
    }
}

impl DiskFile for SimulatedFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read(offset, into, true)
    }

    fn read_uncached_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.read(offset, into, false)
    }

    fn prefetch(&self, offset: u64, len: u64) {
        let arm = &mut self.disk.world.lock().arm;
        arm.prefetch(self.inode, offset..offset + len);
    }

    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.with(|world, inode| {
            let is_last = world.begin()?;
            let mut at = to_usize(offset)?;
            let end = at + parts.iter().map(|part| part.len()).sum::<usize>();
            if !world.surface.write(inode, &(offset..end as u64)) {
                return Err(io_error());
            }
            let len = content(world, inode)?.current.len();
            let room = world.check_room(end.saturating_sub(len));
            let room = match world.fails() {
                true => Err(io_error()),
                false => room,
            };

            // A failed write, whether from a full disk or not, may have written its first bytes.
            let limit = if room.is_ok() { end } else { len };
            world.change(Some(inode), |content| {
                for part in parts {
                    let some = &part[..part.len().min(limit.saturating_sub(at))];
                    content.write(at, some);
                    at += some.len();
                }
            });
            room?;

            let refused = world.refused_writes.iter();
            let mut refused = refused.filter(|(begins, _)| self.name.starts_with(begins.as_str()));
            if let Some((begins, why)) = refused.next().map(|(begins, why)| (begins.clone(), *why))
            {
                world.refused_writes.remove(&begins);
                return Err(why.into());
            }
            if is_last { Err(power_loss()) } else { Ok(()) }
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.with(|world, inode| {
            if world.begin()? {
                return Err(power_loss());
            }
            let fails = world.fails()
                || world
                    .failing_syncs
                    .iter()
                    .any(|begins| self.name.starts_with(begins.as_str()));
            let synced = match fails {
                true => Err(io_error()),
                false => world.admit(DiskOperation::SyncFile),
            };
            let content = content(world, inode)?;
            if let Err(error) = synced {
                // As on Linux, the pages are now marked clean but never reached the disk.
                content.dirty.clear();
                return Err(error);
            }
            content.sync();
            Ok(())
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.with(|world, inode| Ok(content(world, inode)?.current.len() as u64))
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.with(|world, inode| {
            let is_last = world.begin()?;
            let len = to_usize(len_bytes)?;
            let now = content(world, inode)?.current.len();
            if world.fails() {
                return Err(io_error());
            }
            world.check_room(len.saturating_sub(now))?;
            world.surface.truncate(inode, len_bytes);
            world.change(Some(inode), |it| super::resize(&mut it.current, len));
            let content = content(world, inode)?;
            // Mark the truncated blocks as dirty. If the file grows again, the next sync must store zeros there instead of
            // keeping the old bytes.
            if len < now {
                content
                    .dirty
                    .extend(len / BLOCK_LEN..now.div_ceil(BLOCK_LEN));
            }
            if is_last { Err(power_loss()) } else { Ok(()) }
        })
    }
}
