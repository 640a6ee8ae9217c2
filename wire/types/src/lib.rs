//! The values that Ringfort stores in rows, and their encoding. No IO.

pub mod access_list;
pub mod catalog;
pub mod extensions;
pub mod form;
pub mod id;
pub mod labels;
pub mod locks;
pub mod manifest;
mod overrides;
pub mod rewrites;
pub mod versions;
