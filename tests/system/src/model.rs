//! What S3 owes a client, as a model that is obviously right, and a test that looks for differences.
//!
//! - [`operation`]: operations as values; [`condition`], [`range`]: what they demand of an object;
//! - [`store`]: the model: buckets, objects, uploads, and the answer to each operation; [`object`], [`upload`], [`listing`]:
//!   its larger parts; [`digest`]: checksums, the slow way;
//! - [`request`]: an operation as a request; [`expected`]: an answer, held against the real one;
//! - [`draw`]: random operations, close enough to each other to collide;
//! - [`drive`]: both side by side, and the shortest sequence that shows a difference; [`many`]: that for many sequences.
//!
//! Where this product answers otherwise than AWS, `docs/reference/s3.md` says so, and the model has it as it is there.

#![allow(
    clippy::result_large_err,
    reason = "a refusal is an answer like any other, and a model is in no hurry"
)]

pub mod condition;
pub mod digest;
pub mod draw;
pub mod drive;
pub mod expected;
pub mod labels;
pub mod listing;
pub mod many;
pub mod object;
pub mod operation;
pub mod range;
pub mod request;
pub mod store;
pub mod upload;
