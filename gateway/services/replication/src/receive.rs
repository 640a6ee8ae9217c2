//! Answers another Ringfort's requests.

pub(crate) mod answer;
pub(crate) mod request;
pub(crate) mod survey;
