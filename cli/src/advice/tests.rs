use super::*;
use crate::CommandLine;
use ringfort_admin_api::step::{StepAction, commands_in};
use ringfort_doctor::advice::{accept, manual};
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_ring::layout::Layout;
use ringfort_server::start_advice::*;
use ringfort_storage_node::folders::FoldersError;
use std::path::PathBuf;

#[test]
fn alternatives_are_numbered_and_losses_are_marked() {
    let steps = vec![
        manual("Start n3."),
        manual("Add a node.").only_if("it is lost"),
        accept("Accept."),
    ];
    assert_eq!(to_do(&steps[..1]), ["   To do: Start n3."]);
    let failure = Failure::failed("n3 is down").with_steps(steps);
    assert_eq!(
        Vec::from_iter(explain(&failure).lines()),
        [
            "n3 is down.",
            "   To do: try these in order. After the first that works, run `ringfort doctor` to see what is left.",
            "       1. Start n3.",
            "       2. If it is lost, add a node.",
            "          Accept. [may lose data]"
        ]
    );
    assert_eq!(explain(&Failure::failed("no")), "no");
}

#[test]
fn errors_at_the_start_lose_nothing_first_and_their_commands_parse() {
    let folders = [PathBuf::from("/a"), PathBuf::from("/b")];
    let [data, folder] = &folders;
    let needed = FoldersError::Needed {
        folder: folder.clone(),
        disk: DiskId::from_u128(1),
    };
    for steps in [
        wrong_folders(&needed, None, "--disk").steps,
        wrong_folders(
            &needed,
            Some(&Layout::new(ClusterId::from_u128(1), 1)),
            "--data",
        )
        .steps,
        missing_disk(folder, true, "--disk"),
        unusable_disk(folder, false),
        missing_majority(&folders),
        damaged_disk(data, folder, true),
        damaged_disk(data, folder, false),
        lost_node_folder(data, &folders),
        lost_server_files(data),
        expected_node(data),
    ] {
        let mut first = steps.iter().take_while(|it| !it.is_fallback);
        assert!(
            !steps[0].is_fallback && first.all(|it| !it.gives_up_data),
            "{steps:?}"
        );
        assert!(
            steps
                .iter()
                .all(|it| !matches!(it.action, StepAction::Change | StepAction::Recover))
        );
        for command in commands_in(&in_words(&steps)) {
            let words = Vec::from_iter(command.split(' ').map(str::to_owned));
            CommandLine::parse(&words).unwrap_or_else(|error| panic!("{command}: {error}"));
        }
    }
}
