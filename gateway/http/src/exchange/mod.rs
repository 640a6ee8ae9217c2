//! What the server and the operations pass to each other: request bodies, answers and errors.
//!
//! Guarantees: a body is used only once it is fully verified; a truncated answer never looks complete.

mod body;
mod form;
mod keep_alive;
mod response;
mod task;
mod throttle;

pub(crate) use body::{BodyProgress, RequestBody};
pub(crate) use keep_alive::KeepAliveBody;
pub(crate) use response::{Response, ResponseBody, empty, xml};
pub(crate) use task::{
    BufferedResponse, CHECKING_WAIT, RESULT_WAIT, RequestTask, TaskRegistry, TaskWaiter,
    catch_panic,
};
pub(crate) use throttle::throttle;
