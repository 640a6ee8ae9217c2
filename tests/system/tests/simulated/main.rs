//! Tests on simulated clusters and models. They share one program, because each program costs a link of the whole product.

mod advice;
mod buckets;
mod catalog;
mod clones;
mod copies;
mod damage;
mod dead_runs;
mod disk_time;
mod downloads;
mod extract;
mod feed;
mod fragments;
mod histories;
mod idle;
mod imports;
mod keyring;
mod leases;
mod lifecycle;
mod lost_answers;
mod lost_rows;
mod model;
mod older_versions;
mod outages;
mod pair_routes;
mod people;
mod policies;
mod queues;
mod rebuilds;
mod relocation;
mod replication;
mod requests;
mod restores;
mod rewrites;
mod serving;
mod simulation;
mod small_damage;
mod stale_buckets;
mod stamps;
mod tiers;
mod trace;
mod verify;
mod versions;
mod zones;

/// The server's allocator, which is faster than the system's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
