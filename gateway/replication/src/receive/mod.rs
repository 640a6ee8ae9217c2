//! Answers another Ringfort's requests.

pub(crate) mod answer;
pub(crate) mod request;
mod survey;
