//! The types that the HTTP server and the S3 handlers exchange: request bodies, responses and errors.
//!
//! They guarantee that a request body takes effect only once it is fully verified, and that a truncated response never looks
//! complete.

mod body;
mod form;
mod form_file;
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
