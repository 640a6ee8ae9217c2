//! Starts, runs and stops the long-lived processes: a [`server`], a [`node`] or a [`gateway`]. All three follow the one
//! sequence in `startup.rs`.
//!
//! Commands use this crate too, to read a data [`folder`], [`secrets`] and other [`input`] as the processes do.

mod drain;
#[cfg(test)]
mod examples;
pub mod failure;
pub mod folder;
pub mod gateway;
pub mod input;
pub mod listen;
mod machine;
pub mod member;
pub mod metrics;
pub mod missing;
pub mod node;
pub mod output;
pub mod restore;
pub mod run_as;
pub mod secrets;
pub mod server;
pub mod settings;
pub mod start_advice;
mod startup;

pub use startup::setup::apply as apply_setup_at_start;
