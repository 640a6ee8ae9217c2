//! Multipart uploads.

pub(crate) mod assemble;
pub(crate) mod complete;
mod expected;
mod key;
pub(crate) mod part;
pub(crate) mod state;
mod upload;

pub use complete::{CompleteOptions, Completion};
pub use expected::ExpectedObject;
pub use part::part_algorithm;
pub use state::{ended_between, find_ended, find_open};
pub use upload::UploadOptions;
