//! Reads the command line and its variables, by the rules that also apply to settings files.

pub(crate) mod command_line;
pub(crate) mod stand_in;

use ringfort_server::input::paths;
pub(crate) use ringfort_server::input::text;
