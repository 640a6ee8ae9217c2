//! A real cluster on a real kernel, and everything done to it that a minority of its replicas may suffer, while clients
//! write down what they are told. `ringfort-chaos` runs it.
//!
//! - [`sandbox`]: namespaces that a run lives in, so that nothing of it is left however it ends;
//! - [`network`], [`late`]: a machine's place on the bridge, and what can be wrong with its wires;
//! - [`disk`], [`segments`]: a file system of its own for each node, and what can be wrong with it;
//! - [`process`], [`trace`], [`clock`]: a process, its system calls, its clock;
//! - [`machine`]: all of these together: whatever was done to one, there is one way back;
//! - [`cluster`]: machines that are a cluster;
//! - [`nemesis`]: each fault by its name;
//! - [`round`]: faults under load, and the judgement of the history;
//! - [`archive`]: what earlier rounds have left, read again at the end;
//! - [`measure`]: how available a cluster was meanwhile;
//! - [`table`]: what came out.

#![allow(
    clippy::disallowed_methods,
    reason = "real processes, real files, real time: nothing here is simulated"
)]

pub mod archive;
pub mod clock;
pub mod cluster;
pub mod disk;
mod last_checks;
pub mod late;
pub mod machine;
pub mod measure;
pub mod nemesis;
pub mod network;
pub mod process;
pub mod round;
pub mod sandbox;
pub mod segments;
mod small_files;
pub mod table;
mod tls;
pub mod tool;
pub mod trace;
mod versions;
