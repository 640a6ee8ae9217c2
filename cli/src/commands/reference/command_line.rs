//! The pages on settings and commands. Options that several commands share are listed once.

use crate::commands::admin_args::AdminArgs;
use clap::{Arg, Args, Command};
use std::collections::BTreeMap;

const PROCESSES: [&str; 3] = ["server", "node", "gateway"];

const SETTINGS: &str = "# Settings

The settings of `ringfort server`, `node` and `gateway`. A flag wins over its variable, which wins over the TOML file of `--config`.
In the file, a key is the flag without `--`, and a repeatable one takes a value or a list. [Configure](../guide/configure.md) has examples, and the variables that hold secrets.
A node takes the settings for S3 together with `--s3-listen`. [Logging](commands.md#options-of-all-commands) has no keys in the file.
";

const COMMANDS: &str = "# Commands

`ringfort COMMAND --help` explains a command and its options. [Settings](settings.md) lists those of `server`, `node` and `gateway`.

| Exit code | Meaning |
|---|---|
| 0 | done |
| 1 | failed, or found a problem |
| 2 | the command line, a setting or a folder is invalid; nothing was started |
| 3 | stopped without waiting for every request |
| 4 | an [import](import.md#the-report) or a takeover has left something out or needs consent, or a [restore](backups.md#restoring-files) may be incomplete |

The verbs are `create`, `list`, `show`, `set`, `enable`, `disable` and `delete`. `add`, `ls`, `status`, `info`, `on`, `off`, `remove` and `rm`
work too.
";

/// The settings, grouped by the processes that have them.
pub(super) fn settings(root: &Command) -> String {
    let processes = PROCESSES
        .iter()
        .filter_map(|name| root.find_subcommand(name));
    let processes: Vec<_> = processes.map(|it| (it.get_name(), rows(it))).collect();
    let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for row in processes.iter().flat_map(|(_, rows)| rows) {
        let owners = processes.iter().filter(|(_, rows)| rows.contains(row));
        let owners: Vec<_> = owners.map(|(name, _)| *name).collect();
        let group = groups.entry((owners.len(), owners.join(", "))).or_default();
        if !group.contains(row) {
            group.push(row.clone());
        }
    }
    let mut page = SETTINGS.to_owned();
    for ((_, owners), rows) in groups {
        page += &format!("\n## {owners}\n{}", table(&rows));
    }
    page
}

/// One line for each command. Its own options are left to `--help`.
pub(super) fn commands(root: &Command) -> String {
    let admin = rows(&AdminArgs::augment_args(Command::new("admin")));
    let mut page = format!(
        "{COMMANDS}\n## Options of all commands\n{}\n## Admin options\n\nCommands that call a running process take these. [Profiles](../guide/configure.md#profiles) explains which options win.\n{}",
        table(&rows(root)),
        table(&admin)
    );
    for command in root.get_subcommands().filter(|it| !it.is_hide_set()) {
        page += &format!("\n## {}\n\n{}", command.get_name(), lines("", command));
    }
    page
}

/// The lines of a command and of its subcommands. `parents` is empty, or ends in a space.
fn lines(parents: &str, command: &Command) -> String {
    let name = format!("{parents}{}", command.get_name());
    let mut text = String::new();
    if !command.is_subcommand_required_set() {
        let mut usage = name.clone();
        for arg in command.get_arguments().filter(|it| !it.is_hide_set()) {
            if arg.is_required_set() {
                usage += &format!(" {}", spelling(arg));
            } else if arg.is_positional() {
                usage += &format!(" [{}]", spelling(arg));
            }
        }
        let about = command.get_about().map(ToString::to_string);
        let about = about.unwrap_or_default();
        text += &format!("- `{usage}`: {}.\n", about.trim_end_matches('.'));
    }

    for inner in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        text += &lines(&format!("{name} "), inner);
    }
    text
}

fn table(rows: &[String]) -> String {
    format!("\n| Option | Meaning |\n|---|---|\n{}", rows.concat())
}

fn rows(command: &Command) -> Vec<String> {
    command
        .get_arguments()
        .filter(|arg| !arg.is_hide_set())
        .map(row)
        .collect()
}

fn row(arg: &Arg) -> String {
    let mut names = format!("`{}`", spelling(arg));
    if let Some(short) = arg.get_short() {
        names += &format!(", `-{short}`");
    }
    if let Some(variable) = arg.get_env() {
        names += &format!(", `{}`", variable.display());
    }
    let mut help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    if needs_value(arg) {
        if let Some(values) = arg.get_value_parser().possible_values() {
            let values: Vec<_> = values.map(|it| it.get_name().to_owned()).collect();
            help += &format!(" [one of: {}]", values.join(", "));
        }
        for default in arg.get_default_values().iter().filter(|it| !it.is_empty()) {
            help += &format!(" [default: {}]", default.display());
        }
    }
    format!(
        "| {} | {} |\n",
        names.replace('|', "\\|"),
        help.replace('|', "\\|")
    )
}

fn needs_value(arg: &Arg) -> bool {
    arg.get_action().takes_values() && !arg.is_require_equals_set()
}

fn spelling(arg: &Arg) -> String {
    let value = arg
        .get_value_names()
        .and_then(<[_]>::first)
        .map_or("VALUE", |it| it.as_str());
    match arg.get_long() {
        None => value.to_owned(),
        Some(long) if !needs_value(arg) => format!("--{long}"),
        Some(long) if value.eq_ignore_ascii_case(arg.get_id().as_str()) => {
            format!("--{long} VALUE")
        }
        Some(long) => format!("--{long} {value}"),
    }
}
