//! All tests start from volumes that a real MinIO has written: see fixtures/README.md.

mod agreement;
mod bodies;
mod fixture;
mod formats;
mod fuzz;
mod local;
mod walks;
