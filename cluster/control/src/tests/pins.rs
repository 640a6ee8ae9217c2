//! Pins the changes of a layout, and the frame of each checksummed file.

use crate::file::{self, Kind};
use ringfort_pins::Pins;
use ringfort_ring::change::LayoutChange;
use ringfort_ring::layout::Layout;

ringfort_pins::pin!("file-layout", types: [Layout, LayoutChange]);

#[test]
fn the_frames_of_checksummed_files_are_pinned() {
    let mut pins = Pins::default();
    for kind in [
        Kind::Layout,
        Kind::Authority,
        Kind::Control,
        Kind::Boot,
        Kind::Horizons,
        Kind::Recovery,
        Kind::Term,
        Kind::Keyring,
    ] {
        let bytes = file::frame(kind, 2, b"body");
        assert_eq!(file::unframe(kind, &bytes), Ok((2, &b"body"[..])));
        pins.add_bytes("version 2 of a file", &format!("{kind:?}"), &bytes);
    }
    pins.check("file-frames");
}

#[test]
fn a_layout_with_a_deletion_hold_is_pinned() {
    let mut layout = Layout::new(ringfort_ring::id::ClusterId([7; 16]), 3);
    layout.level = ringfort_ring::level::Level(6);
    layout.hold_deletions(3_600_000);
    let bytes = postcard::to_vec(&layout).expect("a layout is plain data");
    assert_eq!(postcard::from_bytes(&bytes), Ok(layout));
    let mut pins = Pins::default();
    pins.add_bytes("an empty layout", "held since 3600000", &bytes);
    pins.check("file-layout-hold");
}
