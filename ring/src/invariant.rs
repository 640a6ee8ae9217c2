//! Assertions about internal state, which only tests and simulations evaluate.
//!
//! A server must not panic, and some of these checks are slow. `debug_assert!` cannot tell a test from a server, because
//! `./run-server` and `./run-tests` share their build. So a test harness turns the checks on when it starts.

use core::sync::atomic::{AtomicBool, Ordering};

static ARE_ENABLED: AtomicBool = AtomicBool::new(false);

/// Makes every [`invariant!`](crate::invariant!) in this process panic if its condition is false. Only test harnesses call this.
pub fn enable() {
    ARE_ENABLED.store(true, Ordering::Relaxed);
}

/// Whether a test harness has called [`enable`].
#[inline]
pub fn are_enabled() -> bool {
    ARE_ENABLED.load(Ordering::Relaxed)
}

/// Like `assert!` with a message, but evaluated only in the calling crate's unit tests, and after [`invariant::enable`](enable).
///
/// Assert only what our own code guarantees. Bad input and damaged disks need an error instead.
#[macro_export]
macro_rules! invariant {
    ($condition:expr, $($message:tt)+) => {
        if cfg!(test) || $crate::invariant::are_enabled() {
            assert!($condition, "invariant violated: {}", format_args!($($message)+));
        }
    };
}
