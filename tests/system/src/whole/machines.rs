//! The machines of a cluster, and spare ones that an operator can add.

use super::node::Machine;
use parking_lot::Mutex;
use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};

/// More than any advice should ask for.
const SPARES: u8 = 6;

/// Dereferences to the machines that are installed.
pub struct Machines {
    all: Vec<Mutex<Machine>>,
    installed: AtomicUsize,
}

impl Machines {
    /// `machine` makes the machine with a number, counted from 1.
    pub(super) fn new(installed: u8, machine: impl Fn(u8) -> Machine) -> Self {
        Self {
            all: (1..=installed + SPARES)
                .map(machine)
                .map(Mutex::new)
                .collect(),
            installed: AtomicUsize::new(installed.into()),
        }
    }

    /// Installs a spare machine, if one is left. Its node does not run yet.
    pub(super) fn install(&self) -> Option<&Mutex<Machine>> {
        let spare = self.all.get(self.len())?;
        self.installed.fetch_add(1, Ordering::Relaxed);
        Some(spare)
    }
}

impl Deref for Machines {
    type Target = [Mutex<Machine>];

    fn deref(&self) -> &Self::Target {
        &self.all[..self.installed.load(Ordering::Relaxed)]
    }
}

impl<'a> IntoIterator for &'a Machines {
    type Item = &'a Mutex<Machine>;
    type IntoIter = std::slice::Iter<'a, Mutex<Machine>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
