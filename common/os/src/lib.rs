//! What Ringfort needs from the operating system beyond the standard library: locks on folders, the owners of a store's files, the
//! drives below a folder, and the system calls that only Linux has. Other systems get a fallback for each of those calls.
//!
//! A call that only saves time fails with `Unsupported` elsewhere. Its callers must do without it on Linux too, where a file system
//! may refuse it. Flush files with `File::sync_data` and `File::sync_all`: unlike `fsync`, they use `F_FULLFSYNC` on macOS.

pub mod cpu;
pub mod hardware;
#[cfg(target_os = "linux")]
mod linux;
pub mod lock;
pub mod mounts;
pub mod owner;
#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(
    target_os = "linux",
    allow(unreachable_pub, reason = "only tested here")
)]
mod portable;
pub mod reserve;
#[cfg(test)]
mod tests;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use portable::*;
