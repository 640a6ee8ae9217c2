//! How a piece of a shared job ends.

/// Whether work is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The work has advanced, and there is more.
    More,
    /// Nothing is left to do for now.
    Done,
}

/// Why work did not begin, or ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interrupted {
    /// Another process has the lease, or the job or its bucket has changed. The scheduler looks again soon.
    Superseded,
    /// An error, as a sentence. The scheduler backs off, and tries again.
    Failed(String),
}
