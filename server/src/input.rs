//! Reads what people type and save: flags, variables and text files. What an editor, a shell or an env file adds is dropped, and
//! what is ambiguous is refused with its cause.

pub mod paths;
pub(crate) mod ranges;
pub mod setup_file;
pub mod text;
