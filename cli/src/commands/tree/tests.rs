mod operations;

use super::*;
use crate::input::command_line::{Variables, parse};

/// The names of the commands that a line runs.
fn chosen(tree: &Command, line: &str) -> String {
    let words = ["ringfort"].into_iter().chain(line.split(' '));
    let matches = tree.clone().try_get_matches_from(words);
    let matches = matches.unwrap_or_else(|error| panic!("{line}: {error}"));
    let below = std::iter::successors(matches.subcommand(), |(_, it)| it.subcommand());
    below.map(|(name, _)| name).collect::<Vec<_>>().join(" ")
}

/// clap finds an option or an alias that clashes with another only when the command is used.
#[test]
fn no_two_options_or_commands_share_a_name() {
    tree().debug_assert();
}

#[test]
fn every_command_is_in_one_group() {
    let tree = tree();
    let visible = tree.get_subcommands().filter(|it| !it.is_hide_set());
    let mut commands: Vec<_> = visible.map(Command::get_name).collect();
    let mut grouped: Vec<_> = GROUPS.iter().flat_map(|it| it.commands).copied().collect();
    commands.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(commands, grouped);
}

#[test]
fn every_group_has_an_example_and_every_example_parses() {
    let tree = tree();
    for group in GROUPS {
        let first = chosen(&tree, group.examples[0]);
        assert!(group.commands.contains(&first.split(' ').next().unwrap()));
        for example in group.examples {
            let is_todays_spelling = example.starts_with(&chosen(&tree, example));
            assert!(is_todays_spelling, "{example}");
        }
    }
}

#[test]
fn no_command_is_named_by_a_synonym() {
    fn check(noun: &Command) {
        for verb in noun.get_subcommands() {
            let mut synonyms = SYNONYMS.iter().flat_map(|(_, synonyms)| *synonyms);
            let (noun, name) = (noun.get_name(), verb.get_name());
            assert!(!synonyms.any(|it| *it == name), "{noun} {name}");
            check(verb);
        }
    }
    tree().get_subcommands().for_each(check);
}

#[test]
fn a_synonym_keeps_its_meaning() {
    let tree = tree();
    for (old, new) in [
        ("group add team ann", "group add-user"),
        ("group remove team ann", "group remove-user"),
        ("rewrite status --wait", "rewrite list"),
        ("bucket feed off photos", "bucket feed disable"),
        ("replication status", "replication show"),
    ] {
        assert_eq!(chosen(&tree, old), new);
    }
}

#[test]
fn a_profile_is_never_mixed_with_another_connection() {
    let tree = tree();
    // The options that count.
    let given = |line: &str, names: &[&str]| {
        let words = line.split(' ').map(Into::into).collect();
        let variable = |name| (format!("RINGFORT_{name}").into(), "x".into());
        let variables: Variables = names.iter().map(variable).collect();
        let (matches, _) = parse(&tree, words, &variables).ok()?;
        let (_, matches) = matches.subcommand()?;
        let ids = [
            "profile",
            "admin_endpoint",
            "admin_token",
            "data",
            "ca_file",
        ];
        let ids = ids.into_iter().filter(|id| matches.contains_id(id));
        Some(ids.collect::<Vec<_>>().join(" "))
    };
    let others = ["ADMIN_ENDPOINT", "ADMIN_TOKEN", "DATA", "CA_FILE"];
    for (line, names, expected) in [
        ("ringfort --profile a status", &others[..], Some("profile")),
        (
            "ringfort status --admin-endpoint b",
            &["PROFILE"],
            Some("admin_endpoint"),
        ),
        ("ringfort status --data b", &["PROFILE"], Some("data")),
        ("ringfort status --profile a --admin-endpoint b", &[], None),
        ("ringfort status --admin-token b", &["PROFILE"], None),
        ("ringfort status", &["PROFILE", "ADMIN_ENDPOINT"], None),
    ] {
        assert_eq!(given(line, names).as_deref(), expected, "{line} {names:?}");
    }
}
