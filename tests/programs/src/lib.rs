//! The programs that run simulations, inject faults and check histories. They are in `src/bin`.
//!
//! Cargo builds all of a package's programs before any of its integration tests. So they have a package of their own, and a
//! simulated test of `tests/system` does not wait for them.
//!
//! [`chaos`] starts real clusters on a real kernel, and injects every fault that they must survive.

pub mod chaos;
