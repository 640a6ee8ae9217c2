//! Applies lifecycle rules.

mod survey;

pub use survey::{Found, Page, Place, Survey, What};
