//! The object layer: what S3 does to objects, without HTTP.

pub mod lifecycle;
pub mod metrics;
pub mod quota;
pub mod verify;
