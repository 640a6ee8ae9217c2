//! The coordinator's request, result and error types.

mod error;
mod listing;
mod proposal;
mod request;
mod state;

pub use error::*;
pub use listing::*;
pub use proposal::*;
pub use request::*;
pub use state::*;
