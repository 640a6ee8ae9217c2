//! The other stores of a run: a tier's, a second cluster that takes replicas, and an import's source.
//!
//! - [`tier_store`], [`wire`], [`source`]: the stores, and the ways to them; [`denial`]: what they can refuse.

pub mod denial;
pub mod source;
pub mod tier_store;
pub mod wire;
