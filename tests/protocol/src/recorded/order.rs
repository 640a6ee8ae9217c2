//! Linearizable keys, for histories of any length: is there an order of a key's operations that agrees with real time
//! and in which every answer is right?
//!
//! Just-in-time linearization (Lowe, "Testing for linearizability", 2017): the history is gone through once, by time, and
//! a set of *states of affairs* is kept: what the key holds, and which of the operations under way have taken effect. An
//! operation need take effect only when its answer arrives, so the set stays small, time is linear, and where the set
//! becomes empty is where the history cannot be explained. It is as much as a search from each quiet moment to the next,
//! with nothing to go back over.
//!
//! What keeps the set small beside, because every value is written once:
//! - who read a value, or matched it, must do so before it is overwritten, and its write must come before them;
//! - a read, or a condition that fails, that is right now is right to take now;
//! - a write that nobody saw may stand just before any write without a condition: it is *absorbed*, and takes effect by
//!   itself only where somebody needs what it leaves behind;
//! - so may one that was never answered, and it may also not happen at all. Of several alike the first is as good as any.

mod prepare;
mod search;

use super::operation::Operation;

/// What came out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// There is an order.
    Explained,
    /// There is none.
    Unexplained(Stuck),
    /// It took too many steps to say.
    Undecided,
}

/// Where a history cannot be explained.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stuck {
    /// The operation, by its index, that no order has room for when its answer arrives, given those before.
    pub at: usize,
    /// Those under way then, and the last few before.
    pub around: Vec<usize>,
}

/// Looks for an order. `operations`: of one key, in the order of their calls. `steps_max`: how many states of affairs
/// are looked at before it is given up.
#[must_use]
pub fn check(operations: &[Operation], steps_max: usize) -> Verdict {
    let prepared = prepare::prepare(operations);
    search::Search::new(&prepared, steps_max).run(operations)
}
