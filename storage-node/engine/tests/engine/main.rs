//! Integration tests of the storage engine. Most use a simulated disk, on which the same seed always gives the same run. Some use
//! a real folder.
#![allow(clippy::unwrap_used, reason = "test code")]

mod catalog;
mod cold_index;
mod faults;
mod folder;
mod full;
mod holes;
mod index;
mod index_folder;
mod large;
mod links;
mod model;
mod reclaim;
mod recovery;
mod scrub;
mod sectors;
mod support;
