//! What a snapshot may show of one client's writes, each of which began after the last had ended. Pure.

use std::collections::{BTreeMap, BTreeSet};

/// A request that changed which version of a key is current, or may have.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) key: String,
    /// The id of the key's object afterwards; `None` if it has none.
    pub(super) shown: Option<String>,
    /// By the clients' common clock.
    pub(super) called: u64,
    /// `None`: it has no definite answer, so it may take effect at any time.
    pub(super) acknowledged: Option<u64>,
}

/// When the request that took a snapshot was sent, and when it was acknowledged.
pub(super) type Taken = (u64, u64);

/// Checks that a snapshot shows the first links of a chain: all that were acknowledged before it was asked for, and none that began
/// after it was taken. `shown` maps keys to version ids.
pub(super) fn check_cut(
    chain: &[Link],
    (asked, taken): Taken,
    shown: &BTreeMap<&str, &str>,
) -> Result<(), String> {
    let begun = &chain[..chain.partition_point(|it| it.called < taken)];
    let in_doubt = begun.iter().filter(|it| it.acknowledged.is_none());
    let in_doubt: BTreeSet<&str> = in_doubt.map(|it| it.key.as_str()).collect();
    let mut shown = shown.clone();
    shown.retain(|key, _| !in_doubt.contains(key));
    let mut state = BTreeMap::new();
    for link in begun
        .iter()
        .filter(|it| !in_doubt.contains(it.key.as_str()))
    {
        if link.acknowledged > Some(asked) && state == shown {
            return Ok(());
        }
        match &link.shown {
            Some(id) => state.insert(link.key.as_str(), id.as_str()),
            None => state.remove(link.key.as_str()),
        };
    }
    match state == shown {
        true => Ok(()),
        false => Err(format!(
            "it shows {shown:?}; the last possible state is {state:?}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a`, `b` and `c` are written during 10–15, 20–25 and 30–35.
    fn allows(taken: Taken, keys: &[&'static str]) -> bool {
        let links = [("a", 10), ("b", 20), ("c", 30)].map(|(key, called)| Link {
            key: key.to_owned(),
            shown: Some("id".to_owned()),
            called,
            acknowledged: Some(called + 5),
        });
        let shown = keys.iter().map(|key| (*key, "id")).collect();
        check_cut(&links, taken, &shown).is_ok()
    }

    #[test]
    fn a_cut_has_what_came_before_it_and_no_gap() {
        assert!(allows((16, 32), &["a"]) && allows((16, 32), &["a", "b", "c"]));
        assert!(!allows((16, 32), &[]) && !allows((16, 32), &["a", "c"]));
        assert!(!allows((16, 29), &["a", "b", "c"]));
    }
}
