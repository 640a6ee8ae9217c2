//! The client's side of S3 over plain HTTP/1.1, as small as it gets: what the load generator sends, and what tests do.
//!
//! - [`connection`]: one kept-alive connection, one request at a time, none of them repeated;
//! - [`sign`]: Signature Version 4;
//! - [`payload`]: the forms of a body;
//! - [`server_cpu`]: the processor time that servers have used;
//! - [`encode`]: paths and queries as they are signed and sent.

pub mod connection;
pub mod encode;
pub mod payload;
pub mod server_cpu;
pub mod sign;
