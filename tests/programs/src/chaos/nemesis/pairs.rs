//! Which faults strike together.

use super::{Nemesis, Suffers};

impl Nemesis {
    /// Whether it can strike beside another, so that both are felt. `other` strikes second.
    #[must_use]
    pub fn goes_with(self, other: Self) -> bool {
        if !self.admits(other) || !other.admits(self) {
            return false;
        }
        let is_same_machine = self.suffers() == other.suffers();
        let are_both = |what: fn(Self) -> bool| what(self) && what(other);
        // A process that has ended cannot be held up, too; nor can two look at its calls.
        let is_in_vain = self.ends_process() && other.holds_process()
            || other.ends_process() && self.holds_process()
            || are_both(Self::is_traced)
            // What is lost with the power, or cannot be written, does not change any more.
            || self.ends_disk() && other.changes_disk()
            || self == Self::BitFlips && matches!(other, Self::PowerLoss | Self::Wipe);
        !(is_same_machine && is_in_vain)
    }

    /// What it asks of its partner, whichever strikes first.
    fn admits(self, other: Self) -> bool {
        match self {
            // Where all are gone, nothing else happens.
            Self::PowerLossAll | Self::LyingDisks => false,
            // It moves every clock. And garbage that is dated ahead stays, so damage to it could not be cleared away.
            Self::ClockAll => !other.moves_clock() && !other.destroys(),
            // Two wrong clocks can agree with each other.
            Self::ClockFar | Self::ClockFarGateway => !other.jumps_clock(),
            // Every node is needed.
            Self::OneReplica => other.suffers() == Suffers::Gateway,
            // Five nodes have none to spare.
            Self::FiveReplicas => other != Self::Drain,
            _ => true,
        }
    }

    /// Whether it needs a cluster that is well, and so strikes before its partner.
    #[must_use]
    pub const fn strikes_first(self) -> bool {
        matches!(
            self,
            Self::OneReplica | Self::FiveReplicas | Self::SmallFiles
        )
    }

    /// Whether a clock is wrong beyond the bound.
    #[must_use]
    pub const fn jumps_clock(self) -> bool {
        matches!(
            self,
            Self::ClockJump
                | Self::ClockAhead
                | Self::Clock1970
                | Self::ClockGateway
                | Self::ClockAll
                | Self::ClockFar
                | Self::ClockFarGateway
        )
    }

    fn moves_clock(self) -> bool {
        self == Self::ClockSkew || self.jumps_clock()
    }

    const fn ends_process(self) -> bool {
        matches!(
            self,
            Self::Kill | Self::KillGateway | Self::PowerLoss | Self::TornTail | Self::Wipe
        )
    }

    const fn holds_process(self) -> bool {
        matches!(self, Self::Pause | Self::PauseGateway) || self.is_traced()
    }

    /// Whether it is made by strace.
    const fn is_traced(self) -> bool {
        matches!(
            self,
            Self::FsyncError
                | Self::FsyncSlow
                | Self::ReadError
                | Self::ReadSlow
                | Self::WriteError
        )
    }

    const fn ends_disk(self) -> bool {
        matches!(self, Self::PowerLoss | Self::DiskReadOnly)
    }

    const fn changes_disk(self) -> bool {
        matches!(
            self,
            Self::DiskFull | Self::DiskReadOnly | Self::TornTail | Self::Wipe
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_goes_with_slow_syncs() {
        assert!(Nemesis::FsyncSlow.goes_with(Nemesis::DiskFull));
    }

    #[test]
    fn only_gateways_suffer_beside_one_replica() {
        for other in Nemesis::ALL {
            let is_gateway = other.suffers() == Suffers::Gateway;
            assert_eq!(
                Nemesis::OneReplica.goes_with(other),
                is_gateway,
                "{other:?}"
            );
        }
    }
}
