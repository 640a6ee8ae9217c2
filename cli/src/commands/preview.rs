//! What the previews of destructive commands share.

use crate::commands::output::printable;
use crate::embedded::words;
use ringfort_admin_api::effect::PartitionEffect;
use ringfort_admin_api::figures::quoted;

/// The options that a printed command leaves out: a secret, and earlier confirmations.
const NOT_REPEATED: [&str; 3] = ["--admin-token", "--confirm", "--preview"];

/// Prints how many partitions can be used before and after.
pub(super) fn print_effect(effect: &PartitionEffect) {
    let all = effect.readable_after + effect.unreadable.len() as u64;
    for (what, before, after) in [
        ("readable", effect.readable_before, effect.readable_after),
        ("writable", effect.writable_before, effect.writable_after),
    ] {
        outln!("{what}    {before} of {all} partitions now, {after} afterwards");
    }
}

/// Prints the command that does what the running one has previewed, and no more. `flags` confirm it.
pub(super) fn print_bound_command(flags: &str, id: &str) {
    let command = format!("{} {flags} --preview {id}", executing(words()));
    outln!(
        "To go ahead unless the loss has grown, run `{}`",
        printable(&command)
    );
}

/// Turns the words of a dry run into the command itself.
pub(super) fn executing(words: Vec<String>) -> String {
    let mut command = vec!["ringfort".to_owned()];
    let mut words = words.into_iter().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--dry-run" => {}
            "plan" if command.last().is_some_and(|it| it == "layout") => {
                command.push("apply".to_owned());
            }
            flag if NOT_REPEATED.contains(&flag) => drop(words.next()),
            flag if NOT_REPEATED.contains(&flag.split('=').next().unwrap_or(flag)) => {}
            word => command.push(quoted(word)),
        }
    }
    command.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_printed_command_names_the_same_store_but_no_secret() {
        let check = |line: &str| executing(line.split(' ').map(str::to_owned).collect());
        assert_eq!(
            check("./rf layout plan --out plan --admin-token secret --data a$b"),
            "ringfort layout apply --out plan --data 'a$b'"
        );
        assert_eq!(
            check(
                "rf unsafe-recover --admin-token=secret --dry-run --confirm c --admin-token-file f"
            ),
            "ringfort unsafe-recover --admin-token-file f"
        );
    }
}
