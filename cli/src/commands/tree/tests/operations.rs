//! Holds the table of admin operations against the routes, the command tree, and the sources of the commands and the console.

use super::super::tree;
use clap::Command;
use ringfort_control::file;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const TABLE: &str = "cli/src/commands/tree/operations.md";
const PREFIX: &str = "/admin/v1/";

struct Row {
    method: String,
    path: String,
    commands: Vec<String>,
    views: Vec<String>,
}

fn read(path: &Path) -> String {
    let bytes = file::read(&Path::new("..").join(path)).unwrap();
    String::from_utf8(bytes.unwrap()).unwrap()
}

/// The product's code below a folder of the repository, without white space, by its path in that folder.
fn sources(folder: &str) -> BTreeMap<String, String> {
    let (mut found, mut pending) = (BTreeMap::new(), vec![Path::new(folder).to_owned()]);
    while let Some(path) = pending.pop() {
        let name = path.strip_prefix(folder).unwrap().display().to_string();
        let Some(extension) = path.extension() else {
            let names = file::names_in(&Path::new("..").join(&path)).unwrap();
            pending.extend(names.unwrap().iter().map(|it| path.join(it)));
            continue;
        };
        let is_test = name.ends_with("tests.rs") || name.contains(".test.");
        if ["rs", "ts", "tsx"].iter().any(|it| extension == *it) && !is_test {
            found.insert(name, read(&path).split_whitespace().collect());
        }
    }
    found
}

/// The names in a cell. One without names must give a reason.
fn names(cell: &str) -> Vec<String> {
    if cell.strip_prefix("none: ").is_some_and(|why| why.len() > 9) {
        return Vec::new();
    }
    let unquote = |name: &str| Some(name.strip_prefix('`')?.strip_suffix('`')?.to_owned());
    let names: Option<_> = cell.split(", ").map(unquote).collect();
    names.unwrap_or_else(|| panic!("{TABLE}: {cell:?} is neither `names` nor \"none: REASON\""))
}

fn rows() -> Vec<Row> {
    let row = |line: &str| {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        let (method, path) = cells[1].trim_matches('`').split_once(' ').unwrap();
        Row {
            method: method.to_owned(),
            path: format!("{PREFIX}{path}"),
            commands: names(cells[2]),
            views: names(cells[3]),
        }
    };
    let table = read(TABLE.as_ref());
    table
        .lines()
        .filter(|it| it.starts_with("| `"))
        .map(row)
        .collect()
}

/// The commands that call a running process.
fn admin_commands(command: &Command, name: &str, found: &mut BTreeSet<String>) {
    if command
        .get_arguments()
        .any(|it| it.get_id() == "admin_endpoint")
    {
        found.insert(name.trim().to_owned());
    }
    for below in command.get_subcommands() {
        admin_commands(below, &format!("{name} {}", below.get_name()), found);
    }
}

fn assert_same(in_table: &BTreeSet<String>, real: &BTreeSet<String>) {
    let lacking: Vec<_> = real.difference(in_table).collect();
    let unknown: Vec<_> = in_table.difference(real).collect();
    assert!(
        in_table == real,
        "{TABLE} lacks {lacking:?}, and must not have {unknown:?}"
    );
}

/// The admin server's tests keep its description current.
#[test]
fn every_route_has_a_row() {
    let described: Value = serde_json::from_str(&read("admin/openapi.json".as_ref())).unwrap();
    let mut routes = BTreeSet::new();
    for (path, methods) in described["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().keys();
        routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let listed = rows()
        .into_iter()
        .map(|row| format!("{} {}", row.method, row.path));
    assert_same(&listed.collect(), &routes);
}

#[test]
fn every_admin_command_is_in_a_row() {
    let mut commands = BTreeSet::new();
    admin_commands(&tree(), "", &mut commands);
    let listed = rows().into_iter().flat_map(|row| row.commands);
    assert_same(&listed.collect(), &commands);
}

#[test]
fn a_row_names_a_command_exactly_if_the_command_line_calls_its_route() {
    let api: String = sources("cluster/admin-api/src").into_values().collect();
    let cli: String = sources("cli/src").into_values().collect();
    // As in `call(GetBucket { name })`. The API's client makes some calls for the commands.
    let built: BTreeSet<&str> = [&cli, &api]
        .into_iter()
        .flat_map(|code| code.split('{'))
        .filter_map(|before| before.rsplit(|c: char| !c.is_alphanumeric()).next())
        .collect();
    // As in `pub GetBucket(name): GET "/admin/v1/buckets/{name}"`.
    let called: BTreeSet<(&str, &str)> = api
        .split("pub")
        .filter_map(|declared| {
            let (endpoint, route) = declared.split_once(':')?;
            let mut route = route.split('"');
            let route = (route.next()?, route.next()?);
            built.contains(endpoint.split('(').next()?).then_some(route)
        })
        .collect();
    let mut wrong = rows();
    wrong.retain(|row| {
        called.contains(&(row.method.as_str(), row.path.as_str())) == row.commands.is_empty()
    });
    let wrong: Vec<_> = wrong.iter().map(|row| (&row.method, &row.path)).collect();
    assert!(
        wrong.is_empty(),
        "{TABLE}: correct the commands of {wrong:?}"
    );
}

#[test]
fn a_row_names_a_view_exactly_if_the_console_calls_its_route() {
    let (mut console, mut wrong) = (sources("admin/console/src"), Vec::new());
    console.retain(|_, code| code.contains(&PREFIX[1..]));
    for Row {
        method,
        path,
        views,
        ..
    } in rows()
    {
        let call = format!(".{method}(\"{path}\"");
        // A view may choose its route first, and the URLs of S3 and IAM are put together.
        let start = format!("{}$", path[1..].trim_end_matches("/{bucket}"));
        let has_route = |code: &String| {
            code.contains(&format!("\"{path}\"")) && code.contains(&format!(".{method}("))
                || code.contains(&start)
        };
        for view in &views {
            if !console.get(view).is_some_and(has_route) {
                wrong.push(format!("{view} does not call {method} {path}"));
            }
        }
        if views.is_empty() {
            let callers = console.iter().filter(|(_, code)| code.contains(&call));
            wrong.extend(callers.map(|(view, _)| format!("{view} calls {method} {path}")));
        }
    }
    assert!(wrong.is_empty(), "{TABLE}: {wrong:#?}");
}
