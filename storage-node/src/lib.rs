//! Stores and repairs data: the storage engine, its services and jobs.

pub mod assembly;
mod claim;
pub mod disk;
pub mod engine;
pub mod folders;
mod jobs;
pub mod node;
mod partition_map;
pub mod repair;
mod replica;
pub mod service;
