//! Who belongs to the cluster and what its layout is: the register that decides it, the layout's durable copy, the
//! authority that admits members, and how everyone else learns of both.

pub mod acceptor;
pub mod admission;
pub mod announce;
pub mod arrival;
pub mod authority;
mod boots;
mod callers;
pub mod change;
pub mod checksummed;
pub mod claims;
pub mod conductor;
pub mod disk_layout;
pub mod entries;
pub mod file;
mod file_threads;
pub mod follow;
pub mod horizons;
pub mod keyring;
pub mod layout_store;
pub mod mirror;
pub mod peers;
pub mod plane;
mod push;
pub mod raise;
mod readmit;
pub mod recover;
pub mod recovery;
mod replacement;
pub mod restored;
pub mod service;
pub mod token;

#[cfg(test)]
mod tests {
    mod pins;
}
