//! After `cluster restore`, all copies must come from one pin, or all from none. Otherwise one node's later rows would win
//! the merge, although the other nodes have set their bodies aside.

use super::copies::{Copies, pending_marks};
use crate::restored::{is_auto, short_partitions};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_wire::message::RestoreMark;
use std::collections::BTreeSet;

/// Why these copies must not be merged with each other.
pub(super) fn mismatch(base: &Layout, copies: &Copies) -> Option<String> {
    // A disk that was out has missed the pin, but has no later rows either.
    let used = base
        .disks
        .iter()
        .filter(|it| it.standing != DiskStanding::Out);
    let marks = used.filter_map(|it| {
        Some((
            base.node_of(it.id)?.name.as_str(),
            &copies.get(&it.id)?.mark,
        ))
    });
    let marks = Vec::from_iter(marks.filter(|(_, mark)| mark.is_pending));
    if !is_auto(&pending_marks(copies)) {
        return None;
    }
    mixed_pins(base, &marks)
}

fn mixed_pins(base: &Layout, marks: &[(&str, &RestoreMark)]) -> Option<String> {
    let pins = marks.iter().map(|(_, mark)| mark.pinned_at_ms);
    let common = pins
        .clone()
        .max_by_key(|pin| (pins.clone().filter(|it| it == pin).count(), *pin))?;
    let odd = marks.iter().filter(|(_, mark)| mark.pinned_at_ms != common);
    let odd = Vec::from_iter(BTreeSet::from_iter(odd.map(|(node, _)| *node)));
    if odd.is_empty() {
        return None;
    }

    let names = odd.join(", ");
    let others = marks.iter().filter(|(node, _)| !odd.contains(node));
    let fallback = match short_partitions(base, &Vec::from_iter(others.map(|(_, mark)| *mark))) {
        0 => format!(
            "leave {names} stopped, and run `ringfort unsafe-recover --restored --give-up {}`: the other nodes have a quorum of \
             every partition",
            odd.join(" --give-up ")
        ),
        short => format!(
            "put back every node's copy afresh, and run `ringfort cluster restore --pin none` on each. Giving up {names} \
             instead would leave {short} partitions without a quorum"
        ),
    };
    Some(format!(
        "the copies are not all from one pin, so the merge would lose objects. Stop {names}, put back the same backup as on the \
         other nodes, and restore it with the same flags. If you have no such copy, {fallback}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk_layout;
    use crate::restored::tests::three_nodes;
    use Preparation::{Auto, Manual};
    use ringfort_wire::message::{Preparation, SurveyCopyReply};

    /// Stores a mark for each disk, reads it back, and returns the merge's obstacle.
    fn obstacle(base: &Layout, pins: [Option<u64>; 3], preparations: [Preparation; 3]) -> String {
        let folder = tempfile::tempdir().unwrap();
        crate::file::create_folder(&folder.path().join(disk_layout::FOLDER)).unwrap();
        let copies = base.disks.iter().enumerate().map(|(at, disk)| {
            let mut mark = disk_layout::new_mark(disk.id, base, base);
            mark.pinned_at_ms = pins[at];
            mark.preparation = preparations[at];
            disk_layout::write_mark(folder.path(), &mark).unwrap();
            let mark = disk_layout::read_mark(folder.path()).unwrap();
            (
                disk.id,
                SurveyCopyReply {
                    mark,
                    ..SurveyCopyReply::default()
                },
            )
        });
        mismatch(base, &copies.collect()).unwrap_or_default()
    }

    #[test]
    fn mixed_pins_are_refused_and_only_a_spare_node_is_given_up() {
        let base = three_nodes();
        let one_odd = [Some(1), None, Some(1)];
        assert_eq!(obstacle(&base, one_odd, [Manual; 3]), "");
        assert_eq!(obstacle(&base, [None; 3], [Auto; 3]), "");
        assert_eq!(obstacle(&base, [Some(1); 3], [Auto, Manual, Auto]), "");
        assert!(
            obstacle(&base, one_odd, [Manual, Manual, Auto]).contains("--restored --give-up n2`")
        );

        let all_odd = obstacle(&base, [Some(1), Some(2), None], [Auto; 3]);
        assert!(
            all_odd.contains("--pin none") && !all_odd.contains("--give-up"),
            "{all_odd}"
        );
    }
}
