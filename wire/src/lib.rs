//! The messages Ringfort processes exchange, and their encoding.

pub mod access_list;
pub mod authority;
pub mod blocking;
pub mod buffers;
pub mod catalog;
pub mod client;
pub mod crc;
pub mod environment;
pub mod error;
pub mod foreign;
pub mod form;
pub mod frame;
#[cfg(test)]
mod fuzz;
pub mod glance;
pub mod hello;
pub mod id;
pub mod identity;
pub mod join;
pub mod labels;
pub mod link;
pub mod local;
pub mod locks;
pub mod manifest;
pub mod message;
pub mod metrics;
mod overrides;
pub mod release;
pub mod server;
mod socket;
#[cfg(test)]
mod testing;
pub mod tls;
pub mod transport;
pub mod unstoppable;
pub mod versions;
