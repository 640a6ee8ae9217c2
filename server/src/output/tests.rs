//! The queue against a sink that stalls, fills up, and takes a few bytes at a time.

use super::queue::Queue;
use parking_lot::Mutex;
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::Duration;

const FOR_EVER: Duration = Duration::from_hours(1);

#[derive(Default)]
struct Device {
    text: String,
    room: usize,
    calls: usize,
    longest_write: usize,
}

/// Stalls while the test holds the lock.
struct Sink(Arc<Mutex<Device>>);

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut device = self.0.lock();
        device.calls += 1;
        device.longest_write = device.longest_write.max(bytes.len());
        match (device.calls, bytes.len().min(device.room).min(7)) {
            (1, _) => Err(ErrorKind::WouldBlock.into()),
            (2, _) => Err(ErrorKind::Interrupted.into()),
            (_, 0) => Err(ErrorKind::StorageFull.into()),
            (_, count) => {
                device.room -= count;
                device.text += &String::from_utf8_lossy(&bytes[..count]);
                Ok(count)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn start(room: usize, bytes_max: usize) -> (Arc<Queue>, Arc<Mutex<Device>>) {
    let device = Arc::<Mutex<Device>>::default();
    device.lock().room = room;
    let queue = Queue::start(Sink(Arc::clone(&device)), bytes_max, |lines, _| {
        format!("missed {lines}\n").into_bytes()
    });
    (queue.unwrap(), device)
}

#[test]
fn each_line_of_a_burst_is_written_in_order_or_counted() {
    for (bytes_max, fits) in [(50_000, true), (1_000, false)] {
        let (queue, device) = start(usize::MAX, bytes_max);
        let stall = device.lock();
        for number in 0..10_000 {
            queue.push(format!("{number:04}\n").as_bytes());
        }
        assert!(fits || queue.status().failing_since.is_some());
        drop(stall);
        queue.wait_until_drained(FOR_EVER);
        let (status, text) = (queue.status(), device.lock().text.clone());
        let written: Vec<u64> = text.lines().filter_map(|it| it.parse().ok()).collect();
        assert!(written.is_sorted_by(|one, next| one < next));
        assert_eq!(written.len() as u64 + status.dropped, 10_000);
        assert_eq!((status.dropped == 0, status.failing_since), (fits, None));
        // As many whole lines as a pipe takes at once.
        assert!(!fits || device.lock().longest_write == 4_095);
        assert!(fits || text.ends_with(&format!("missed {}\n", status.dropped)));
    }
}

#[tokio::test]
async fn a_freed_disk_is_noticed_without_new_lines() {
    let (queue, device) = start(6, 1_000);
    for line in ["one\n", "two\n", "three\n"] {
        queue.push(line.as_bytes());
    }
    queue.wait_until_drained(FOR_EVER);
    assert!(queue.status().failing_since.is_some());
    device.lock().room = 1_000;
    while queue.status().failing_since.is_some() {
        queue.changed.notified().await;
    }
    assert_eq!(device.lock().text, "one\ntw\nmissed 2\n");
}
