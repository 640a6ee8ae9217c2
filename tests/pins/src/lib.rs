//! Compares the bytes of stored and sent values with those in `tests/stored/pins`.
//!
//! postcard knows fields and variants only by their position, so almost any change to a type misreads old data. A *pin* is a line
//! with a sample of a struct or a variant, and its bytes. The samples come from the type itself, so they miss no field or variant.
//! With `RINGFORT_WRITE_PINS=1`, a test adds the pins that its file lacks. It never changes or removes one.

#![allow(clippy::disallowed_methods, reason = "the pins are files")]

mod sampler;
#[cfg(test)]
mod tests;

use sampler::Sampler;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The folder of the pins.
pub const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../stored/pins");

/// A test that pins postcard types and `Extension`s, with all that they contain, in the file of that name.
#[macro_export]
macro_rules! pin {
    ($file:literal $(, types: [$($type:ty),+ $(,)?])? $(, extensions: [$($key:expr),+ $(,)?])? $(,)?) => {
        #[test]
        fn the_bytes_are_pinned() {
            let mut pins = $crate::Pins::default();
            $($(pins.add_type::<$type>(stringify!($type));)+)?
            $($(pins.add_extension($key.tag().tag(), |bytes| $key.decode(bytes).ok());)+)?
            pins.check($file);
        }
    };
}

/// A test that pins types which are stored as JSON. Each has a list of documents in the file `TYPE.json`.
#[macro_export]
macro_rules! pin_json {
    ($($type:ident),+) => {
        #[test]
        fn the_json_is_pinned() {
            $($crate::check_json::<$type>(stringify!($type));)+
        }
    };
}

/// The pins of one file, as today's code makes them.
#[derive(Debug, Default)]
pub struct Pins {
    lines: BTreeSet<String>,
}

impl Pins {
    /// Adds a postcard type.
    ///
    /// # Panics
    /// If it refuses a sample, or encodes one differently.
    pub fn add_type<T: Serialize + DeserializeOwned>(&mut self, label: &str) {
        self.add_samples(label, |bytes| postcard::from_bytes::<T>(bytes).ok());
    }

    /// Adds an extension whose value is postcard.
    ///
    /// # Panics
    /// As [`Pins::add_type`].
    pub fn add_extension<T: Serialize + DeserializeOwned>(
        &mut self,
        tag: u16,
        decode: impl Fn(&[u8]) -> Option<T>,
    ) {
        self.add_samples(&extension_label(tag), decode);
    }

    /// Adds a value that is encoded by hand. The caller checks that it reads back.
    pub fn add_bytes(&mut self, label: &str, value: &str, bytes: &[u8]) {
        self.lines.insert(line(&format!("{label}: {value}"), bytes));
    }

    /// Takes a sample with the first variant of every enum, and then one for each other variant.
    fn add_samples<T: Serialize + DeserializeOwned>(
        &mut self,
        label: &str,
        decode: impl Fn(&[u8]) -> Option<T>,
    ) {
        let mut waiting = VecDeque::from([Vec::new()]);
        let mut known_enums = BTreeSet::new();
        while let Some(choices) = waiting.pop_front() {
            let mut sampler = Sampler::new(&choices);
            if let Err(error) = T::deserialize(&mut sampler) {
                panic!("{label} refuses its sample with {choices:?}: {error}");
            }
            let sample = sampler.finish();
            let again = decode(&sample.bytes).and_then(|it| postcard::to_vec(&it).ok());
            assert_eq!(
                again.map(hex::encode),
                Some(hex::encode(&sample.bytes)),
                "{label} with {choices:?} does not encode what it decodes"
            );
            if choices.is_empty() {
                self.add_root(label, &sample.text, &sample.bytes);
            }
            self.lines.extend(sample.lines);
            for (name, variants) in sample.enums {
                if known_enums.insert(name) {
                    let others =
                        (1..variants).map(|index| [&choices[..], &[(name, index)]].concat());
                    waiting.extend(others);
                }
            }
        }
    }

    /// A struct or an enum has its bytes in its own lines.
    fn add_root(&mut self, label: &str, text: &str, bytes: &[u8]) {
        if !text.starts_with(char::is_uppercase) || !text.chars().all(char::is_alphanumeric) {
            self.add_bytes(label, text, bytes);
        } else if label != text {
            self.lines.insert(format!("{label}: {text}"));
        }
    }

    /// Compares the pins with the file of that name.
    ///
    /// # Panics
    /// If they differ.
    pub fn check(&self, name: &str) {
        let path = Path::new(FOLDER).join(format!("{name}.txt"));
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            read => read.expect("the pins can be read"),
        };
        let pinned: BTreeSet<String> = text.lines().map(str::to_owned).collect();
        let (gone, new) = (
            join(pinned.difference(&self.lines)),
            join(self.lines.difference(&pinned)),
        );
        assert!(
            gone.is_empty(),
            "A stored or sent form has changed. Undo that, and add an extension or a message kind instead. If only a name has \
             changed, change it in tests/stored/pins/{name}.txt too.\nPinned:\n{gone}Now:\n{new}"
        );
        if new.is_empty() {
            return;
        }
        assert!(
            std::env::var_os("RINGFORT_WRITE_PINS").is_some(),
            "These forms have no pin. Make sure that older releases never meet them, describe them in \
             docs/internals/formats.md, and run this test with RINGFORT_WRITE_PINS=1.\n{new}"
        );
        fs::write(path, join(self.lines.iter())).expect("the pins can be written");
    }
}

/// How the pin of an extension begins.
#[must_use]
pub fn extension_label(tag: u16) -> String {
    format!("extension {tag:#06x}")
}

/// Checks that each document in the file of that name decodes, and encodes again with all its fields. Fields may be added.
///
/// # Panics
/// If one does not.
pub fn check_json<T: Serialize + DeserializeOwned>(name: &str) {
    let text = fs::read(Path::new(FOLDER).join(format!("{name}.json")));
    let documents: Vec<Value> = serde_json::from_slice(&text.expect("the pins can be read"))
        .expect("the pins are a list of documents");
    for document in documents {
        let value: T = serde_json::from_value(document.clone())
            .unwrap_or_else(|error| panic!("{name} refuses {document}: {error}"));
        let again = serde_json::to_value(value).expect("the value can be encoded");
        for (field, pinned) in document.as_object().expect("a document is an object") {
            assert_eq!(again.get(field), Some(pinned), "{field} of {name}");
        }
    }
}

fn line(text: &str, bytes: &[u8]) -> String {
    let line = format!("{text} = {}", hex::encode(bytes));
    line.trim_end().to_owned()
}

fn join<'a>(lines: impl Iterator<Item = &'a String>) -> String {
    lines.flat_map(|line| [line.as_str(), "\n"]).collect()
}
