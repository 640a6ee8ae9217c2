//! The messages Ringfort processes exchange, and their encoding.

pub mod audit;
pub mod authority;
pub mod blocking;
pub mod buffers;
pub mod cause;
pub mod client;
pub mod compression;
pub mod crc;
pub mod disk_waits;
pub mod environment;
pub mod error;
pub mod file_range;
pub mod foreign;
pub mod frame;
#[cfg(test)]
mod fuzz;
pub mod glance;
pub mod hello;
pub mod identity;
pub mod join;
pub mod link;
pub mod local;
pub mod locks;
pub mod message;
pub mod metrics;
pub mod release;
pub mod scrub_trouble;
pub mod seal;
pub mod server;
mod socket;
pub mod task;
#[cfg(test)]
mod testing;
pub mod timeline;
pub mod tls;
pub mod trace;
pub mod transport;
pub mod unstoppable;
