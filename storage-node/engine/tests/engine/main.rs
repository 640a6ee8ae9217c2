//! The storage engine on a simulated disk (one seed, one run) and on a real folder.
#![allow(clippy::unwrap_used, reason = "test code")]

mod cold_index;
mod faults;
mod folder;
mod index;
mod index_folder;
mod large;
mod links;
mod model;
mod reclaim;
mod recovery;
mod scrub;
mod support;
