//! Gives a new store the redundancy that MinIO has on the same drives, and says where it falls short. Pure.

use super::ServerArgs;
use super::manifest::{default_replicas, wanted_code, wanted_replicas};
use crate::failure::Failure;
use ringfort_admin_api::capacity::CapacityState;
use ringfort_admin_api::figures::counted;
use ringfort_ring::code::Code;
use ringfort_ring::layout::Layout;

/// The most drives in one of MinIO's erasure sets.
const SET_DRIVES_MAX: usize = 16;

/// How MinIO spreads an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ErasureSet {
    pub(super) drives: usize,
    /// MinIO serves every object after so many drives are lost.
    pub(super) parity: usize,
}

/// How many lost disks a store survives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Survival {
    /// With so many, it keeps serving, and has every acknowledged write.
    serving: usize,
    /// With so many, every object that has reached all its disks is still there.
    keeping: usize,
}

impl ErasureSet {
    /// The sets that MinIO makes of a pool of `drives`. `parity` is that of its settings.
    pub(super) fn new(drives: usize, parity: Option<usize>) -> Self {
        let drives = (2..=SET_DRIVES_MAX)
            .rfind(|size| drives.is_multiple_of(*size))
            .unwrap_or(drives);
        let parity = parity.unwrap_or(4).min(drives / 2);
        Self { drives, parity }
    }

    /// Sets the code and the replicas that come closest on so many `disks`, unless the operator has chosen either.
    pub(super) fn imitate(self, disks: usize, args: &mut ServerArgs) {
        if self.parity == 0 || args.code.is_some() || args.replicas.is_some() {
            return;
        }
        let width = self.drives.min(disks);
        let code = Code::all().find(|it| it.m() == self.parity && it.width() == width);
        args.code = code.map(|it| it.to_string());
        args.replicas = Some(default_replicas(disks, self.parity));
    }

    /// Says what the operator gives up with a store of this `survival`. `None` if it survives as much as MinIO.
    pub(super) fn shortfall(self, Survival { serving, keeping }: Survival) -> Option<String> {
        let Self { drives, parity } = self;
        let disks = |count: usize| counted(count as u64, "disk");
        let between = match keeping > serving {
            true => format!(
                "With up to {keeping} lost, it stops until you recover it, and can lose its latest writes. "
            ),
            false => String::new(),
        };
        (serving < parity).then(|| {
            format!(
                "MinIO serves every object with {parity} of its {drives} drives lost. This store serves with at most {} lost. \
                 {between}With {} lost, it loses objects",
                disks(serving),
                disks(keeping + 1)
            )
        })
    }
}

impl Survival {
    /// Of the store that a first start creates on so many `disks`.
    pub(super) fn planned(disks: usize, args: &ServerArgs) -> Result<Self, Failure> {
        let serving = usize::from(wanted_replicas(disks, args)? / 2);
        Ok(Self::with_codes(serving, wanted_code(args)?))
    }

    /// Of an existing store, as if each disk failed by itself.
    pub(super) fn of(layout: &Layout) -> Self {
        let serving = CapacityState::new(layout).weakest().disks;
        let codes = layout.pools.iter().map(|it| it.code);
        Self::with_codes(usize::try_from(serving).unwrap_or(0), codes)
    }

    /// A majority of replicas is left after `serving` losses, so one replica is left after twice as many.
    fn with_codes(serving: usize, codes: impl IntoIterator<Item = Code>) -> Self {
        let keeping = codes.into_iter().map(Code::m).fold(2 * serving, usize::min);
        Self { serving, keeping }
    }
}

#[allow(clippy::unwrap_used, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_store_matches_minio_or_names_both_numbers() {
        // MinIO's drives and its setting, and our disks. Then our code and replicas, and the losses that stop and that destroy.
        for (drives, parity, disks, code, replicas, short) in [
            (1, None, 1, None, None, None),
            (2, None, 2, None, Some(1), Some((1, 0, 1))),
            (3, None, 3, Some("2+1"), Some(3), None),
            (4, None, 4, Some("2+2"), Some(3), Some((2, 1, 3))),
            (4, None, 3, None, Some(3), Some((2, 1, 3))),
            (4, Some(1), 4, Some("3+1"), Some(3), None),
            (4, Some(0), 4, None, None, None),
            (5, None, 5, Some("3+2"), Some(5), None),
            (8, None, 8, Some("4+4"), Some(5), Some((4, 2, 5))),
            (8, None, 1, None, Some(1), Some((4, 0, 1))),
            (16, None, 16, Some("12+4"), Some(5), Some((4, 2, 5))),
            (16, Some(2), 16, Some("14+2"), Some(5), None),
            (24, None, 24, Some("8+4"), Some(5), Some((4, 2, 5))),
        ] {
            let (set, mut args) = (ErasureSet::new(drives, parity), ServerArgs::default());
            set.imitate(disks, &mut args);
            assert_eq!((args.code.as_deref(), args.replicas), (code, replicas));
            let said = set.shortfall(Survival::planned(disks, &args).unwrap());
            assert_eq!(said.is_some(), short.is_some(), "{drives}: {said:?}");
            if let Some((said, (theirs, serving, fatal))) = said.zip(short) {
                let parts = [
                    format!("with {theirs} of its"),
                    format!("at most {serving} disk"),
                    format!("With {fatal} disk"),
                ];
                assert!(parts.iter().all(|it| said.contains(it)), "{said}");
            }
        }
    }

    #[test]
    fn the_operators_choice_stays_and_is_compared_too() {
        let (set, mut args) = (ErasureSet::new(5, None), ServerArgs::default());
        args.replicas = Some(3);
        set.imitate(5, &mut args);
        assert_eq!((&args.code, args.replicas), (&None, Some(3)));
        assert!(
            set.shortfall(Survival::planned(5, &args).unwrap())
                .is_some()
        );
    }
}
