//! A storage node: the replicas on its disks, their services, and the jobs that repair them.

pub mod assembly;
mod budget;
mod claim;
pub mod folders;
pub mod node;
mod peers;
pub mod repair;
mod replica;
pub mod restore;
pub mod service;
