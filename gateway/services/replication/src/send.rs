//! Decides which keys a link looks at, and when.

pub(crate) mod backlog;
mod earlier_writes;
mod retry_queue;
pub(crate) mod run;
mod settle;
pub(crate) mod transfer_queue;
mod transfers;
mod worker;
