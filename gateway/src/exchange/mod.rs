//! What the server and the operations pass to each other: request bodies, answers and errors.
//!
//! Guarantees: a body is used only once it is fully verified; a truncated answer never looks complete.

mod answer;
mod body;
mod form;
mod lasting;
mod throttle;
mod work;

pub(crate) use answer::{Response, ResponseBody, empty, xml};
pub(crate) use body::{Incoming, Progress};
pub(crate) use lasting::KeepAliveBody;
pub(crate) use throttle::throttle;
pub(crate) use work::{JUDGED_WITHIN, MOMENT, Made, Waiting, Work, WorkRegistry, caught};
