//! Cleans the values of settings before clap parses them, whether they come from flags or from variables.
//!
//! A first pass finds the command and its flags. Each variable that no flag overrides then becomes a flag itself. How a value is
//! cleaned follows from the argument's declaration, so a new setting needs nothing here.

use super::paths;
use super::text::{boolean, comment_warning, items, trim, unquote, unwrap_list};
use crate::commands::admin_args::is_variable_overridden;
use crate::failure::{Failure, USAGE};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, value_parser};
use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

/// An empty variable counts as unset, except these: their defaults would open another store, or turn all clients away.
const NEVER_EMPTY: [&str; 6] = [
    "data",
    "disk",
    "config",
    "region",
    "profile",
    "admin_endpoint",
];

/// The process's environment.
pub(crate) type Variables = BTreeMap<OsString, OsString>;

/// What cleaning has found out.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// To be logged once logging has started.
    pub(crate) warnings: Vec<String>,
    /// The flags that variables stand for, and those variables.
    origins: Vec<(String, String)>,
}

impl Notes {
    /// Names the variables behind the flags that a refusal mentions.
    pub(crate) fn explain(&self, mut failure: Failure) -> Failure {
        for (flag, variable) in &self.origins {
            let mut words = failure
                .message
                .split(|c: char| !c.is_alphanumeric() && c != '-');
            if failure.code == USAGE
                && words.any(|word| word == flag)
                && !failure.message.contains(variable)
            {
                failure.message += &format!(" ({variable} sets {flag})");
            }
        }
        failure
    }
}

/// Parses the words of a command line, the program's name included.
pub(crate) fn parse(
    declared: &Command,
    mut words: Vec<OsString>,
    variables: &Variables,
) -> Result<(ArgMatches, Notes), clap::Error> {
    move_profile_behind_command(&mut words);
    let untyped = map_settings(declared.clone(), |arg| {
        arg.env(None)
            .required(false)
            .value_delimiter(None)
            .value_parser(value_parser!(OsString))
    });
    let typed_in = untyped.try_get_matches_from(&words).map_err(|error| {
        // Only the declared command has the variables and the possible values in its help.
        let full = declared.clone().try_get_matches_from(&words).err();
        full.filter(|full| full.kind() == error.kind())
            .unwrap_or(error)
    })?;
    check_names(variables)?;
    let mut notes = Notes::default();
    let (mut flags, mut left_out) = (Vec::new(), Vec::new());
    for (arg, matches) in settings(declared, &typed_in) {
        let id = arg.get_id().as_str();
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            left_out.push(arg);
            continue;
        }
        flags.push(id);
        for written in matches.get_raw(id).into_iter().flatten() {
            let value = clean(arg, written, &mut notes.warnings)
                .map_err(|why| refusal(&flag(arg), &why))?;
            rewrite(&mut words, arg, written, &value);
        }
    }
    let mut command = map_settings(declared.clone(), |arg| arg.env(None).required(false));
    // Parsing after each step tells which variable is at fault.
    command.try_get_matches_from_mut(&words)?;
    left_out.retain(|arg| !is_variable_overridden(arg.get_id().as_str(), &flags));
    for arg in left_out {
        let Some((name, written)) = arg.get_env().and_then(|name| variables.get_key_value(name))
        else {
            continue;
        };
        let name = name.to_string_lossy();
        let origin = format!("{name} (for {})", flag(arg));
        let value =
            clean(arg, written, &mut notes.warnings).map_err(|why| refusal(&origin, &why))?;
        if value.is_empty() && !is_secret(arg) {
            if NEVER_EMPTY.contains(&arg.get_id().as_str()) {
                return Err(refusal(
                    &origin,
                    "the variable is set but empty: give it a value, or unset it",
                ));
            }
            notes
                .warnings
                .push(format!("ignoring {name}, because it is empty"));
            continue;
        }
        let end = end_of_options(&words);
        words.insert(end, assignment(arg, &value));
        command.try_get_matches_from_mut(&words).map_err(|error| {
            refusal(
                &name,
                error.to_string().trim_start_matches("error: ").trim_end(),
            )
        })?;
        notes.origins.push((flag(arg), name.into_owned()));
    }
    let complete = map_settings(declared.clone(), |arg| arg.env(None));
    Ok((complete.try_get_matches_from(words)?, notes))
}

/// Other tools take `--profile` before the command. Here it is an option of the commands that call a store.
fn move_profile_behind_command(words: &mut [OsString]) {
    let count = match words.get(1).and_then(|word| word.to_str()) {
        Some("--profile") => 2,
        Some(word) if word.starts_with("--profile=") => 1,
        _ => return,
    };
    let end = end_of_options(words);
    if let Some(options) = words.get_mut(1..end).filter(|it| it.len() > count) {
        options.rotate_left(count);
    }
}

fn end_of_options(words: &[OsString]) -> usize {
    let end = words.iter().position(|word| word == "--");
    end.unwrap_or(words.len())
}

/// Other arguments name things such as object keys, in which every character counts.
fn is_setting(arg: &Arg) -> bool {
    arg.get_env().is_some() || arg.get_value_delimiter().is_some()
}

/// A secret is cleaned and judged where it is used.
fn is_secret(arg: &Arg) -> bool {
    arg.is_hide_env_values_set()
}

fn map_settings(command: Command, change: fn(Arg) -> Arg) -> Command {
    command
        .mut_args(|arg| if is_setting(&arg) { change(arg) } else { arg })
        .mut_subcommands(|below| map_settings(below, change))
}

/// The global settings, and those of the chosen subcommand.
fn settings<'a>(command: &'a Command, matches: &'a ArgMatches) -> Vec<(&'a Arg, &'a ArgMatches)> {
    let below = matches
        .subcommand()
        .and_then(|(name, matches)| Some(settings(command.find_subcommand(name)?, matches)));
    let own = command
        .get_arguments()
        .filter(|arg| is_setting(arg) && (below.is_none() || arg.is_global_set()));
    let mut found: Vec<_> = own.map(|arg| (arg, matches)).collect();
    found.extend(below.unwrap_or_default());
    found
}

/// Both ignoring and using such a variable could open another store than the last start did.
fn check_names(variables: &Variables) -> Result<(), clap::Error> {
    let mut names = variables.keys().filter_map(|name| name.to_str());
    match names.find(|name| trim(name) != *name && trim(name).starts_with("RINGFORT_")) {
        None => Ok(()),
        Some(name) => Err(refusal(
            &format!("{name:?}"),
            "the variable's name has stray characters: save the env file without a byte order mark, and without spaces around `=`",
        )),
    }
}

fn clean(arg: &Arg, written: &OsStr, warnings: &mut Vec<String>) -> Result<OsString, String> {
    let Some(text) = written.to_str().filter(|_| !is_secret(arg)) else {
        return Ok(written.to_owned());
    };
    let kind = arg.get_value_parser().type_id();
    let (is_path, is_list) = (
        kind == TypeId::of::<PathBuf>(),
        arg.get_value_delimiter().is_some(),
    );
    let value = if is_path && is_list {
        paths::list(text)?
    } else if is_path {
        paths::one(text)?.to_owned()
    } else if is_list {
        items(unwrap_list(text)).collect::<Vec<_>>().join(",")
    } else if kind == TypeId::of::<bool>() {
        boolean(unquote(text)).to_owned()
    } else if arg.get_value_parser().possible_values().is_some() {
        unquote(text).to_ascii_lowercase()
    } else {
        unquote(text).to_owned()
    };
    if !is_path {
        warnings.extend(comment_warning(&flag(arg), &value));
    }
    Ok(value.into())
}

/// Replaces a value of one flag.
fn rewrite(words: &mut [OsString], arg: &Arg, written: &OsStr, value: &OsStr) {
    let mut follows_flag = false;
    for word in words {
        if *word == assignment(arg, written) {
            *word = assignment(arg, value);
        } else if word.as_encoded_bytes().starts_with(b"--") {
            follows_flag = *word == *flag(arg);
        } else if follows_flag && word.as_os_str() == written {
            value.clone_into(word);
        }
    }
}

fn flag(arg: &Arg) -> String {
    format!("--{}", arg.get_long().unwrap_or_default())
}

fn assignment(arg: &Arg, value: &OsStr) -> OsString {
    [OsStr::new(&flag(arg)), value].join(OsStr::new("="))
}

fn refusal(origin: &str, why: &str) -> clap::Error {
    clap::Error::raw(ErrorKind::ValueValidation, format!("{origin}: {why}\n"))
}

#[cfg(test)]
mod tests;
