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
