//! Tests `cluster restore`, and pins that outlast a boot, their expiry and damage.

use super::*;

/// Restores a fresh copy, and counts the rows that have their first value.
fn first_values_after(disk: &SimulatedDisk, kind: CopyKind) -> u32 {
    let copy = disk.copy_of_synced();
    assert_eq!(restore(&copy, kind).unwrap(), [""; 0]);
    first_values(&open(&copy).unwrap())
}

fn reboot(disk: &SimulatedDisk, engine: Engine) -> Engine {
    disk.crash();
    drop(engine);
    open(disk).unwrap()
}

#[test]
fn a_held_pin_is_used_and_a_released_one_is_not() {
    let (disk, engine) = pinned();
    churn(&engine, 2);
    assert_eq!(first_values_after(&disk, AUTO), ROWS);
    assert_eq!(first_values_after(&disk, KEEP_ALL), ROWS / 4);

    let copy = disk.copy_of_synced();
    restore(&copy, AUTO).unwrap();
    assert!(matches!(select(&copy, KEEP_ALL), Err(Refusal::SetAside)));

    now(engine.unpin(2));
    assert_eq!(first_values_after(&disk, AUTO), ROWS / 4);
    assert!(matches!(select(&disk, TO_THE_PIN), Err(Refusal::NoPin)));
}

#[test]
fn holes_outlast_their_padding_and_any_interruption() {
    let (disk, engine) = pinned();
    churn(&engine, 2);
    for operations in 0.. {
        let copy = disk.copy_of_synced();
        assert!(copy.flip_bit(&segment_name(3), HEADER_LEN + 8, 0));
        copy.crash_after(operations);
        let is_finished = restore(&copy, AUTO).is_ok();
        copy.crash();

        assert!(restore(&copy, CopyKind::Pinned).is_err());
        let again = DiskCopy::check(Arc::new(copy.clone()), AUTO).unwrap();
        assert!(!again.is_whole());
        assert_eq!(again.preparation(), Preparation::AutoWithHoles);
        again.restore(&layout()).unwrap();
        let restored = open(&copy).unwrap();
        assert_eq!(first_values(&restored), ROWS - 1);

        if is_finished {
            // The next backup is whole again.
            now(restored.pin(5, UNTIL_MS, None));
            assert_eq!(first_values_after(&copy, CopyKind::Pinned), ROWS - 1);
            break;
        }
    }
}

#[test]
fn the_loss_of_any_one_file_costs_only_its_records() {
    let (disk, _engine) = pinned();
    let kept = select(&disk, AUTO).unwrap().kept;
    for name in disk.list().unwrap() {
        let copy = disk.copy_of_synced();
        copy.remove(&name).unwrap();
        let is_needed = kept.iter().any(|it| segment_name(*it) == name);
        for _ in 0..2 {
            assert_eq!(
                restore(&copy, AUTO).unwrap().len(),
                usize::from(is_needed),
                "{name}"
            );
        }
        let lost = ROWS - first_values(&open(&copy).unwrap());
        assert!(lost == 0 || (is_needed && lost < 60), "{name}: {lost}");
    }
}

#[test]
fn the_loss_of_all_later_segments_is_not_filled_by_the_restore() {
    let (disk, _engine) = pinned();
    let copy = disk.copy_of_synced();
    for number in &select(&disk, KEEP_ALL).unwrap().kept[2..] {
        copy.remove(&segment_name(*number)).unwrap();
    }
    let missing = select(&copy, AUTO).unwrap().missing;
    restore(&copy, AUTO).unwrap();
    assert_eq!(select(&copy, AUTO).unwrap().missing, missing);
    assert!(first_values(&open(&copy).unwrap()) > 0);
}

#[test]
fn a_pin_has_a_second_copy() {
    let disk = SimulatedDisk::new(1);
    let engine = testing::create(&disk);
    write_rows(&engine, 0..ROWS);
    now(engine.pin(1, UNTIL_MS, Some(layout())));
    churn(&engine, 2);
    assert!(disk.flip_bit("pin", 14, 0));
    let engine = reboot(&disk, engine);
    assert_eq!(first_values_after(&disk, AUTO), ROWS);

    now(engine.unpin(2));
    assert!(disk.flip_bit("pin", 14, 0));
    assert_eq!(first_values_after(&disk, AUTO), ROWS / 4);
}

#[test]
fn an_expired_pin_stays_usable_but_must_be_chosen() {
    let (disk, engine) = pinned();
    churn(&engine, 2);
    now(engine.check_pin(UNTIL_MS));
    for kind in [AUTO, CopyKind::Pinned] {
        assert!(matches!(
            select(&disk, kind),
            Err(Refusal::NeedsChoice { missing: 0, .. })
        ));
    }
    let other = select(&disk, CopyKind::Auto(PinChoice::At(1_000)));
    assert!(matches!(other, Err(Refusal::OtherPin { at_ms: 1 })));
    assert_eq!(first_values_after(&disk, TO_THE_PIN), ROWS);
    assert_eq!(first_values_after(&disk, KEEP_ALL), ROWS / 4);

    assert!(churn(&engine, 3) > 0);
    assert!(matches!(
        select(&disk, AUTO),
        Err(Refusal::NeedsChoice { missing: 1.., .. })
    ));
}

#[test]
fn a_pin_that_the_disk_has_booted_with_waits_for_the_operator() {
    let (disk, engine) = pinned();
    assert_eq!(engine.booted_pin(), None);
    let engine = reboot(&disk, engine);
    now(engine.check_pin(UNTIL_MS * 2));
    assert_eq!(churn(&engine, 2), 0);
    assert_eq!(first_values_after(&disk, AUTO), ROWS);
    assert!(engine.booted_pin().is_some());

    now(engine.unpin(UNTIL_MS * 2));
    assert_eq!(engine.booted_pin(), None);
    now(engine.pin(2, UNTIL_MS, None));
    assert_eq!(
        now(engine.check_pin(UNTIL_MS)).unwrap().state,
        PinState::Expired
    );
}

#[test]
fn a_full_disk_breaks_a_booted_pin_but_still_reports_it() {
    let disk = SimulatedDisk::new(1);
    let engine = testing::create(&disk);
    now(engine.pin(1, UNTIL_MS, None));
    drop(engine);
    let options = EngineOptions {
        reserve_bytes: 1 << 20,
        ..options()
    };
    let (engine, ..) = Engine::open(Arc::new(disk.clone()), options).unwrap();
    assert_eq!(
        now(engine.check_pin(UNTIL_MS)).unwrap().state,
        PinState::Held
    );
    disk.set_capacity(Some(disk.used_bytes() + (1 << 19)));
    assert_eq!(engine.free_bytes_now(), 1 << 19);
    now(engine.check_pin(UNTIL_MS));
    assert_eq!(
        reboot(&disk, engine).booted_pin().unwrap().state,
        PinState::Broken
    );
}

#[test]
fn writes_after_the_deadline_are_undone_only_on_request() {
    let (disk, engine) = pinned();
    let engine = reboot(&disk, engine);
    churn(&engine, 1 << 40);
    for kind in [AUTO, CopyKind::Pinned] {
        assert!(matches!(
            select(&disk, kind),
            Err(Refusal::NeedsChoice { .. })
        ));
    }
    assert_eq!(first_values_after(&disk, TO_THE_PIN), ROWS);
}

#[test]
fn a_row_that_only_the_index_names_hides_its_older_value() {
    let disk = SimulatedDisk::new(1);
    let engine = testing::create(&disk);
    write_rows(&engine, 0..ROWS);
    write(&engine, (0..3).map(|it| row(it, 2, true)));
    now(engine.pin(1, UNTIL_MS, None));
    write(&engine, [row(ROWS, 3, true)]);
    now(engine.checkpoint());
    let newest = engine.inner.store.row_of(&key(1)).unwrap().unwrap();
    let at = newest.location.position;
    let name = segment_name(at.segment);

    for (kind, harm) in [
        (AUTO, "flip"),
        (AUTO, "cut"),
        (AUTO, "remove"),
        (KEEP_ALL, "flip"),
    ] {
        for operations in 0.. {
            let copy = disk.copy_of_synced();
            match harm {
                "flip" => assert!(copy.flip_bit(&name, at.offset + 8, 0)),
                "cut" => {
                    let file = copy.open(&name).unwrap();
                    file.set_len(at.offset).and_then(|()| file.sync()).unwrap();
                }
                _ => copy
                    .remove(&name)
                    .and_then(|()| copy.sync_directory())
                    .unwrap(),
            }
            copy.crash_after(operations);
            let first = restore(&copy, kind);
            copy.crash();
            let holes = restore(&copy, kind).unwrap();

            let restored = open(&copy).unwrap();
            let found = restored.row(&key(1)).unwrap().unwrap();
            assert_eq!(found.ballot, newest.ballot, "{harm}, {operations}");
            assert!(found.state.is_empty());
            assert_eq!(
                restored.row(&key(ROWS)).unwrap().is_some(),
                kind == KEEP_ALL
            );
            assert!(copy.bytes(lost_rows::LOST_ROWS_NAME).is_none());
            if let Ok(first) = first {
                assert_eq!(first, holes);
                break;
            }
        }
    }
}
