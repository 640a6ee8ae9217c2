//! Gathers what the status and the health report rest on. `ringfort_doctor` judges it.

pub(crate) mod backlog;
mod bad_disks;
pub(crate) mod deadline;
pub(crate) mod hardware;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod nodes;
pub(crate) mod planner;
pub(crate) mod status;
mod vanished;
