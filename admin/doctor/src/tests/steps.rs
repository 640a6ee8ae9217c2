//! What holds for the steps of every finding, and the order of the steps for a loss.

use super::{die, healthy};
use crate::rescue;
use ringfort_admin_api::damage::{CATALOG, DamageCause, DamageGroup, DamagedVersion};
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction, in_words};
use ringfort_cli::CommandLine;
use ringfort_ring::id::{ClusterId, DiskId, Epoch};
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// The commands that have passed. Building the parser is slow, and many tests meet the same commands.
static PARSED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Checks that the finding's remedy consists of steps, and that the real parser takes their commands.
pub(crate) fn check_steps(finding: &Finding) {
    assert_eq!(finding.remedy, in_words(&finding.steps));
    assert!(
        finding.steps.first().is_some_and(|it| !it.is_fallback),
        "{finding:?}"
    );
    finding.steps.iter().for_each(check_command);
}

pub(crate) fn check_command(step: &Step) {
    use StepAction::{Accept, Change, Extract, Inspect, Recover, Release, Restore, Run};
    let Some(command) = &step.command else {
        let needs_one = [
            Accept, Change, Extract, Inspect, Recover, Release, Restore, Run,
        ];
        return assert!(!needs_one.contains(&step.action), "no command in {step:?}");
    };
    let command = command.replace("DAYS", "7").replace("NUMBER", "1");
    if PARSED.lock().unwrap().contains(&command) {
        return;
    }
    if let Err(error) = CommandLine::parse(&words(&command)) {
        panic!("{command}: {error}");
    }
    PARSED.lock().unwrap().insert(command);
}

/// Splits a line as a shell does, if it has only single quotes.
fn words(line: &str) -> Vec<String> {
    let mut is_quoted = false;
    let words = line.split(|it: char| {
        is_quoted ^= it == '\'';
        it == ' ' && !is_quoted
    });
    words.map(|it| it.replace('\'', "")).collect()
}

/// The kinds of the steps for a loss; a fallback has a question mark.
fn kinds(status: &ClusterStatus, subject: &str, disks: &[DiskId]) -> String {
    let group = DamageGroup {
        cause: DamageCause::BodyLost,
        subject: subject.to_owned(),
        versions: 1,
        disks: disks.iter().map(DiskId::to_string).collect(),
        examples: vec![DamagedVersion {
            bucket: "photos".to_owned(),
            key: "-a `ringfort b`".to_owned(),
            version_id: "null".to_owned(),
            ..DamagedVersion::default()
        }],
        ..DamageGroup::default()
    };
    let kinds = rescue::steps(status, &group).into_iter().map(|step| {
        check_command(&step);
        let action = serde_json::to_value(&step.action).unwrap();
        let mark = if step.is_fallback { "?" } else { "" };
        format!("{mark}{}", action["kind"].as_str().unwrap())
    });
    Vec::from_iter(kinds).join(" ")
}

#[test]
fn a_loss_is_accepted_only_after_all_that_may_undo_it() {
    let mut status = healthy();
    assert_eq!(kinds(&status, "", &[]), "inspect run ?manual ?accept");
    assert_eq!(
        kinds(&status, CATALOG, &[]),
        "inspect run ?extract ?manual ?accept"
    );
    status.replicas = 1;
    assert_eq!(kinds(&status, "", &[]), "inspect run run ?manual ?accept");

    let mut status = healthy();
    die(&mut status, 2, "down");
    status.nodes[2].watch.standing = "out".to_owned();
    assert_eq!(
        kinds(&status, "", &[]),
        "inspect run ?restart ?extract ?manual ?accept"
    );
}

#[test]
fn only_extract_reads_a_disk_that_a_recovery_gave_up() {
    let id = DiskId::from_u128(9);
    let mut status = healthy();
    let disk = &mut status.nodes[1].disks[0];
    disk.id = id.to_string();
    disk.is_absent = true;
    assert_eq!(
        kinds(&status, "", &[id]),
        "inspect run ?reconnect ?extract ?manual ?accept"
    );

    let mut layout = Layout::new(ClusterId::from_u128(1), 3);
    layout.disks.push(DiskEntry {
        standing: DiskStanding::Out,
        // The first version of an era.
        given_up: Epoch(1_000_000_000),
        ..DiskEntry::new(id, 1, 0)
    });
    status.layout = Some(Arc::new(layout));
    assert_eq!(
        kinds(&status, "", &[id]),
        "inspect run ?extract ?manual ?accept"
    );
}

#[test]
fn a_loss_lists_the_attempts_of_the_plan_first() {
    let mut status = healthy();
    die(&mut status, 2, "down");
    status.nodes[1].disks[0].writes_closed = Some("it has failed".into());
    super::plans::add_layout(&mut status);
    let dead = DiskId::parse(&status.nodes[1].disks[0].id).unwrap();
    assert_eq!(
        kinds(&status, "", &[dead]),
        "inspect run ?restart ?reconnect ?reconnect ?extract ?manual ?accept"
    );

    status.steps = vec![crate::planner::still_planning()];
    assert_eq!(kinds(&status, "", &[dead]), "inspect inspect");
}
