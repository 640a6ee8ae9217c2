//! What the server and the operations hand each other: bodies that arrive, answers, and why there is none.
//!
//! Promises: a body counts once it is verified whole; an answer whose bytes end early never looks whole.

mod answer;
mod body;
mod failure;
mod form;
mod lasting;
mod throttle;
mod work;

pub(crate) use answer::{Answer, AnswerBody, empty, xml};
pub(crate) use body::{Copied, Incoming, Progress, Stored, pump};
pub(crate) use failure::{Failure, refusal};
pub(crate) use lasting::Lasting;
pub(crate) use throttle::throttle;
pub(crate) use work::{Made, Waiting, Work, WorkRegistry, caught, outcome};
