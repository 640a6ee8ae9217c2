//! A payload that the kernel sends straight from the page cache, with `sendfile`.

use crate::blocking::{close_file, wait_in_place};
use rustix::fs::{Mode, OFlags};
use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::Instant;

/// After this long, the pages may have been evicted, and sending them may wait for the disk.
const CACHED_FOR: Duration = Duration::from_millis(200);

/// Sending a range here loads it into the page cache without copying it.
static DEV_NULL: LazyLock<Option<OwnedFd>> = LazyLock::new(|| {
    rustix::fs::open("/dev/null", OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty()).ok()
});

/// Bytes of a file that never change, and that were just loaded into the page cache.
#[derive(Clone, Debug)]
pub struct FileRange {
    /// Is `None` only while the range is dropped.
    file: Option<Arc<File>>,
    /// Dropped after `file`.
    _owner: Option<Arc<dyn Debug + Send + Sync>>,
    offset: u64,
    left: usize,
    loaded_at: Instant,
}

impl FileRange {
    /// Loads a range, and waits for the disk. `None` on any failure: an ordinary read then works, or reports the error.
    pub fn load(file: &Arc<File>, offset: u64, len: usize) -> Option<Self> {
        let mut range = Self {
            file: Some(Arc::clone(file)),
            _owner: None,
            offset,
            left: len,
            loaded_at: Instant::now(),
        };
        let mut unread = range.clone();
        while unread.left > 0 {
            unread.send_some(DEV_NULL.as_ref()?).ok()?;
        }
        range.loaded_at = Instant::now();
        Some(range)
    }

    /// Keeps the file's owner alive as long as this range, so that the owner closes the file.
    pub fn hold(&mut self, owner: Arc<impl Debug + Send + Sync + 'static>) {
        self._owner = Some(owner);
    }

    /// How many bytes have not been sent.
    pub(crate) fn remaining(&self) -> usize {
        self.left
    }

    /// Sends as much as the socket takes, at least one byte.
    pub(crate) fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        socket: &TcpStream,
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(socket.poll_write_ready(cx))?;
            let sent = socket.try_io(Interest::WRITABLE, || {
                if self.loaded_at.elapsed() < CACHED_FOR {
                    self.send_some(socket)
                } else {
                    wait_in_place(|| self.send_some(socket))
                }
            });
            match sent {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    fn send_some(&mut self, to: &impl AsFd) -> io::Result<()> {
        let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let count = ringfort_os::send_file(to.as_fd(), file, &mut self.offset, self.left)?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.left -= count;
        Ok(())
    }
}

impl Drop for FileRange {
    fn drop(&mut self) {
        // The owner may have evicted its own handle meanwhile.
        if let Some(last) = self.file.take().and_then(Arc::into_inner) {
            close_file(last);
        }
    }
}

impl PartialEq for FileRange {
    fn eq(&self, other: &Self) -> bool {
        self.file.as_ref().map(Arc::as_ptr) == other.file.as_ref().map(Arc::as_ptr)
            && (self.offset, self.left) == (other.offset, other.left)
    }
}
