//! Buckets and access keys as plain values. Nothing here reads or writes a register.

pub(crate) mod bucket;
pub(crate) mod compression;
pub(crate) mod dn;
pub(crate) mod feed;
pub(crate) mod key;
pub(crate) mod leading_slash;
pub(crate) mod limits;
pub(crate) mod person;
pub(crate) mod protections;
pub(crate) mod snapshots;
