//! The pages on settings and commands. Options that several commands share are listed once.

use crate::commands::admin_args::AdminArgs;
use clap::{Arg, Args, Command};
use ringfort_server::server::ServerArgs;
use std::collections::BTreeMap;

const PROCESSES: [&str; 3] = ["server", "node", "gateway"];

const SETTINGS: &str = "# Settings

The settings of `ringfort server`, `node` and `gateway`. A flag wins over its variable, which wins over the TOML file of `--config`.
In the file, a key is the flag without `--`. [Configure](../guide/configure.md) has examples, and the variables that hold secrets.
A node takes the settings for S3 together with `--s3-listen`. [Logging](commands.md#options-of-all-commands) has no keys in the file.
";

const COMMANDS: &str = "# Commands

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

/// Every command with its own options.
pub(super) fn commands(root: &Command) -> String {
    let admin = rows(&AdminArgs::augment_args(Command::new("admin")));
    let text = format!(
        "{COMMANDS}\n## Options of all commands\n{}\n## Admin options\n\nCommands marked `[ADMIN]` call a running process. [Profiles](../guide/configure.md#profiles) explains which options win.\n{}",
        table(&rows(root)),
        table(&admin)
    );
    let mut page = CommandsPage {
        text,
        admin,
        server: rows(&ServerArgs::augment_args(Command::new("server"))),
        previous: (String::new(), Vec::new()),
    };
    for command in root.get_subcommands().filter(|it| !it.is_hide_set()) {
        page.text += &format!("\n## {}\n", command.get_name());
        page.add("ringfort", command);
    }
    page.text
}

struct CommandsPage {
    text: String,
    admin: Vec<String>,
    server: Vec<String>,
    /// The last command that has a table, and its rows.
    previous: (String, Vec<String>),
}

impl CommandsPage {
    fn add(&mut self, parent: &str, command: &Command) {
        let name = format!("{parent} {}", command.get_name());
        let about = command.get_long_about().or(command.get_about());
        let about = about
            .map(ToString::to_string)
            .unwrap_or_default()
            .replace("\n\n", ". ");
        let about = about.trim_end_matches('.');
        if PROCESSES.contains(&command.get_name()) {
            self.text += &format!("\n**`{name}`**: {about}. See [settings](settings.md).\n");
        } else if !command.is_subcommand_required_set() {
            let mut rows = rows(command);
            let mut usage = name.clone();
            for arg in command.get_arguments() {
                if arg.is_required_set() {
                    usage += &format!(" {}", spelling(arg));
                } else if arg.is_positional() {
                    usage += &format!(" [{}]", spelling(arg));
                }
            }
            if remove_all(&mut rows, &self.server) {
                usage += " [SERVER SETTINGS]";
            }
            if remove_all(&mut rows, &self.admin) {
                usage += " [ADMIN]";
            }
            self.text += &format!("\n**`{usage}`**: {about}.\n");
            self.add_options(name.clone(), rows);
        }
        for inner in command.get_subcommands().filter(|it| !it.is_hide_set()) {
            self.add(&name, inner);
        }
    }

    fn add_options(&mut self, name: String, rows: Vec<String>) {
        if rows.is_empty() {
            return;
        }
        if rows == self.previous.1 {
            self.text += &format!("Options: as for `{}`.\n", self.previous.0);
        } else {
            self.text += &table(&rows);
            self.previous = (name, rows);
        }
    }
}

/// Removes the `shared` rows, if all of them are there.
fn remove_all(rows: &mut Vec<String>, shared: &[String]) -> bool {
    let has_all = shared.iter().all(|row| rows.contains(row));
    if has_all {
        rows.retain(|row| !shared.contains(row));
    }
    has_all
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
