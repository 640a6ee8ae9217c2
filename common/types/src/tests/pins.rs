//! Pins the extensions that are not postcard.

use crate::labels::{set_storage_class, storage_class};
use crate::manifest::KeyState;
use ringfort_pins::{Pins, extension_label};

#[test]
fn the_bytes_are_pinned() {
    let mut state = KeyState::default();
    set_storage_class(&mut state.extensions, "GLACIER");
    state.set_original_id(Some("id"));
    assert_eq!(storage_class(&state.extensions), Some("GLACIER"));
    assert_eq!(state.original_id(), Some("id"));
    let mut pins = Pins::default();
    for ((tag, bytes), value) in state.extensions.iter().zip(["GLACIER", "id"]) {
        pins.add_bytes(&extension_label(*tag), value, bytes);
    }
    pins.check("labels-texts");
}
