//! The scenarios, and which objects each needs.

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// Keys in one DeleteObjects.
pub(crate) const KEYS_PER_DELETE: u64 = 100;

/// What a request of a scenario is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Put,
    Get,
    Head,
    /// A page of 1,000 keys; pages follow each other through the whole listing.
    List,
    /// A DeleteObjects. The scenario ends early when all its keys are deleted.
    Delete,
    /// 45 % GET, 30 % HEAD, 15 % PUT and 10 % DELETE.
    Mixed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) size_bytes: usize,
    /// How many keys it uses in turn.
    pub(crate) keys: u64,
}

const ALL: [Scenario; 10] = [
    Scenario::new("put-4k", Kind::Put, 4 * KIB, u64::MAX),
    Scenario::new("get-4k", Kind::Get, 4 * KIB, 1000),
    Scenario::new("head", Kind::Head, 4 * KIB, 1000),
    Scenario::new("put-1m", Kind::Put, MIB, 4096),
    Scenario::new("get-1m", Kind::Get, MIB, 64),
    Scenario::new("put-64m", Kind::Put, 64 * MIB, 16),
    Scenario::new("get-64m", Kind::Get, 64 * MIB, 4),
    Scenario::new("list-10k", Kind::List, 0, 10_000),
    Scenario::new("delete-100", Kind::Delete, KIB, 10_000),
    Scenario::new("mixed-64k", Kind::Mixed, 64 * KIB, 500),
];

impl Scenario {
    const fn new(name: &'static str, kind: Kind, size_bytes: usize, keys: u64) -> Self {
        Self {
            name,
            kind,
            size_bytes,
            keys,
        }
    }

    /// How many objects have to exist before it starts.
    pub(crate) fn prepared(self) -> u64 {
        if self.kind == Kind::Put { 0 } else { self.keys }
    }

    pub(crate) fn key(self, number: u64) -> String {
        format!("bench/{}/{number:010}", self.name)
    }

    pub(crate) fn parse_list(names: &[String]) -> Result<Vec<Self>, String> {
        if names.iter().any(|n| n == "all") {
            return Ok(ALL.to_vec());
        }
        names
            .iter()
            .map(|name| {
                ALL.into_iter().find(|s| s.name == name).ok_or_else(|| {
                    let known: Vec<_> = ALL.iter().map(|s| s.name).collect();
                    format!("no scenario {name:?}; there are: all, {}", known.join(", "))
                })
            })
            .collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn every_scenario_is_found_by_its_name() {
        for scenario in ALL {
            assert_eq!(
                Scenario::parse_list(&[scenario.name.to_owned()]).unwrap(),
                [scenario]
            );
        }
    }

    #[test]
    fn an_unknown_scenario_is_refused_with_the_known_ones() {
        let reason = Scenario::parse_list(&["fly".to_owned()]).unwrap_err();
        assert!(reason.contains("put-4k"), "{reason}");
    }
}
