//! Whole clusters under one seed: the real code of gateways and storage nodes, on a network, disks, clocks and
//! randomness that a seed decides (ring 2 of the proof).
//!
//! A run is one thread, one tokio runtime with a paused clock, and one process: nothing else decides what comes first, so
//! the same seed gives the same trace, byte by byte.
//!
//! - [`settings`]: what a seed decides before anything runs; [`theme`]: what it concentrates on; [`limits`]: its page sizes;
//! - [`length`]: how much work it does, and how it ends;
//! - [`feature`]: which features it uses; [`part`]: how their workloads and checks join a run;
//! - [`objects`]: clients that use all of a seed's features on the same objects, and their model;
//! - `snapshots`: chains of writes, and an operator who takes snapshots meanwhile;
//! - `copies`: clients that copy and move objects;
//! - [`health`]: the health report against the truth, and the faults that really lose something;
//! - [`admin`]: the admin API of a gateway; `views`: its exports and searches against the truth;
//! - [`promise`]: what the checks hold the product to; [`exemption`]: where they do not;
//! - [`tally`], [`coverage`]: counts of both, in one seed and in many;
//! - [`trace`]: what happened, as a hash and, if asked for, in words;
//! - [`clock`]: time and randomness of a process;
//! - [`network`]: what carries requests between processes, late, or not at all; `link`: a narrow part of it;
//! - [`disk`]: disks that lose power, fill up and rot, and whoever drives their engines;
//! - [`node`], [`gateway`]: one process each, started, crashed and started again;
//! - [`cluster`]: all of them;
//! - [`workload`]: what clients do; `ballast`: a large object that is there before they begin;
//! - `versions`: clients that race for versions; `wrong_clocks`: writes after clocks were far off;
//! - [`feed`]: clients and a consumer of a change feed;
//! - [`stores`]: the other stores, for tiers, replication and imports;
//! - [`joins`]: who joins meanwhile;
//! - [`fault`], [`faults`]: what goes wrong meanwhile; `damage`: what takes away synced bytes, and whose;
//! - [`relocation`]: new addresses, and lost system disks; [`restore`]: backups of all machines;
//! - [`operator`]: what people do about it; `upgrade`: how they raise the feature level;
//! - [`mutation`]: lies that the checkers must see;
//! - [`calm`]: a cluster on which nothing goes wrong but what a test does to it;
//! - [`rest`]: what must hold when nothing goes wrong any more; [`pieces`]: the same for erasure codes;
//! - `incident`: what some themes do then; `closing`: the checks that end a run;
//! - [`run`](mod@run): one seed from its begin to its verdict;
//! - [`many`]: many seeds, each in a process of its own; [`pairs`]: what has met in them; [`shrink`]: what a failing one needs.

pub mod admin;
mod ballast;
pub mod calm;
pub mod clock;
mod closing;
pub mod cluster;
mod copies;
pub mod coverage;
mod damage;
pub mod disk;
pub mod exemption;
pub mod extraction;
pub mod fault;
pub mod faults;
pub mod feature;
pub mod feed;
pub mod gateway;
pub mod health;
mod incident;
mod index_folder;
pub mod joins;
pub mod length;
pub mod limits;
mod link;
pub mod many;
pub mod mutation;
pub mod network;
pub mod node;
pub mod objects;
pub mod operator;
pub mod pairs;
pub mod part;
pub mod pieces;
pub mod promise;
pub mod relocation;
pub mod rest;
pub mod restore;
mod rewrites;
pub mod run;
pub mod settings;
pub mod shrink;
mod snapshots;
pub mod stores;
pub mod tally;
pub mod theme;
pub mod trace;
mod upgrade;
mod versions;
mod views;
mod watcher;
pub mod workload;
mod wrong_clocks;
