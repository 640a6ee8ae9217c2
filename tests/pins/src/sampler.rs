//! A deserializer that makes up whatever a type asks for, and records it as text and as postcard.
//!
//! Every option is filled, and every list has one element. Numbers and texts count up within each struct or variant, and a number
//! needs the full width of its type. Every byte is 7, which all validated types accept.

use serde::Serialize;
use serde::de::value::Error;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer as _, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};
use std::any::type_name;
use std::mem::{replace, take};

/// A longer tuple is an array: its elements are all alike.
const TUPLE_MAX: usize = 11;

/// The Rust name of an enum, and a number of variants or the index of one.
pub(crate) type Variant = (&'static str, usize);

#[derive(Default)]
pub(crate) struct Sample {
    pub(crate) bytes: Vec<u8>,
    /// The value. Structs and enums appear by name.
    pub(crate) text: String,
    /// The pins of those structs and enums.
    pub(crate) lines: Vec<String>,
    /// The enums in it, and how many variants they have.
    pub(crate) enums: Vec<Variant>,
}

#[derive(Default)]
pub(crate) struct Sampler {
    sample: Sample,
    /// Other enums take their first variant.
    choices: Vec<Variant>,
    count: u16,
    /// Whether the current struct or variant contains one of `choices`. Another sample then has its pin.
    contains_choice: bool,
    /// Whether an enum without variants has just failed. A list of those is empty.
    is_uninhabited: bool,
}

impl Sampler {
    pub(crate) fn new(choices: &[Variant]) -> Self {
        Self {
            choices: choices.to_vec(),
            ..Self::default()
        }
    }

    pub(crate) fn finish(self) -> Sample {
        self.sample
    }

    fn next_number(&mut self) -> u16 {
        self.count += 1;
        self.count
    }

    fn write(&mut self, text: &str) {
        self.sample.text.push_str(text);
    }

    fn encode(&mut self, value: &impl Serialize) {
        let bytes = postcard::to_vec(value).expect("plain data can be encoded");
        self.sample.bytes.extend(bytes);
    }

    fn record<T: Serialize + std::fmt::Debug>(&mut self, value: T) -> T {
        self.write(&format!("{value:?}"));
        self.encode(&value);
        value
    }

    fn enclose<T>(
        &mut self,
        [open, close]: [&str; 2],
        content: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.write(open);
        let value = content(self)?;
        self.write(close);
        Ok(value)
    }

    /// Samples a struct or a variant, which is the same wherever it occurs.
    fn define<T>(
        &mut self,
        name: &str,
        content: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let start = self.sample.bytes.len();
        let outer_text = replace(&mut self.sample.text, name.to_owned());
        let outer_count = take(&mut self.count);
        let outer_choice = take(&mut self.contains_choice);
        let value = content(self)?;
        let text = replace(&mut self.sample.text, outer_text + name);
        if !self.contains_choice {
            let line = crate::line(&text, &self.sample.bytes[start..]);
            self.sample.lines.push(line);
        }
        self.count = outer_count;
        self.contains_choice |= outer_choice;
        Ok(value)
    }

    fn visit_fields<'de, V: Visitor<'de>>(
        &mut self,
        brackets: [&str; 2],
        shape: Shape,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.enclose(brackets, |sampler| {
            visitor.visit_seq(Elements {
                sampler,
                shape,
                index: 0,
            })
        })
    }
}

macro_rules! leaves {
    ($($method:ident => $visit:ident($number:ident => $value:expr);)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let $number = self.next_number();
            visitor.$visit(self.record($value))
        }
    )+};
}

impl<'de> Deserializer<'de> for &mut Sampler {
    type Error = Error;

    leaves! {
        deserialize_bool => visit_bool(number => number % 2 == 1);
        deserialize_u16 => visit_u16(number => 1_000 + number);
        deserialize_u32 => visit_u32(number => 100_000 + u32::from(number));
        deserialize_u64 => visit_u64(number => 5_000_000_000 + u64::from(number));
        deserialize_i32 => visit_i32(number => -100_000 - i32::from(number));
        deserialize_i64 => visit_i64(number => -5_000_000_000 - i64::from(number));
        deserialize_f32 => visit_f32(number => 0.5 + f32::from(number));
        deserialize_f64 => visit_f64(number => 0.5 + f64::from(number));
        deserialize_str => visit_string(number => format!("t{number}"));
        deserialize_string => visit_string(number => format!("t{number}"));
        deserialize_bytes => visit_byte_buf(_number => vec![7_u8]);
        deserialize_byte_buf => visit_byte_buf(_number => vec![7_u8]);
    }

    serde::forward_to_deserialize_any! { i8 i16 char identifier ignored_any }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        let name = type_name::<V::Value>();
        Err(Error::custom(format!("there is no sample of {name}")))
    }

    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u8(self.record(7))
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.write("()");
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.encode(&1_u8);
        self.enclose(["Some(", ")"], |sampler| visitor.visit_some(sampler))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.encode(&1_u8);
        self.visit_fields(["[", "]"], Shape::List, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.encode(&1_u8);
        self.enclose(["{", "}"], |sampler| {
            visitor.visit_map(Elements {
                sampler,
                shape: Shape::List,
                index: 0,
            })
        })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        if len > TUPLE_MAX {
            self.visit_fields(["[", &format!("; {len}]")], Shape::Array(len), visitor)
        } else {
            self.visit_fields(["(", ")"], Shape::Tuple(len), visitor)
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.define(name, |_| visitor.visit_unit())
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.write(name);
        self.enclose(["(", ")"], |sampler| visitor.visit_newtype_struct(sampler))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.define(name, |sampler| sampler.tuple_variant(len, visitor))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.define(name, |sampler| sampler.struct_variant(fields, visitor))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let rust_name = type_name::<V::Value>();
        let choice = self.choices.iter().find(|(it, _)| *it == rust_name);
        let index = choice.map_or(0, |(_, index)| *index);
        let Some(variant) = variants.get(index) else {
            self.is_uninhabited = true;
            return Err(Error::custom(format!("{name} has no variants")));
        };
        self.sample.enums.push((rust_name, variants.len()));
        let value = self.define(name, |sampler| {
            sampler.write(&format!("::{variant}"));
            sampler.encode(&index);
            visitor.visit_enum(ChosenVariant { sampler, index })
        })?;
        self.contains_choice |= index > 0;
        Ok(value)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

#[derive(Clone, Copy)]
enum Shape {
    List,
    Tuple(usize),
    Array(usize),
    Struct(&'static [&'static str]),
}

struct Elements<'a> {
    sampler: &'a mut Sampler,
    shape: Shape,
    index: usize,
}

impl Elements<'_> {
    /// Begins the next element, if there is one.
    fn advance(&mut self) -> bool {
        let (len, field) = match self.shape {
            Shape::List => (1, None),
            Shape::Tuple(len) | Shape::Array(len) => (len, None),
            Shape::Struct(fields) => (fields.len(), fields.get(self.index)),
        };
        if self.index == len {
            return false;
        }
        if self.index > 0 {
            self.sampler.write(", ");
        }
        if let Some(field) = field {
            self.sampler.write(&format!("{field}: "));
        }
        self.index += 1;
        true
    }
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let (text_len, count) = (self.sampler.sample.text.len(), self.sampler.count);
        if !self.advance() {
            return Ok(None);
        }
        let value = seed.deserialize(&mut *self.sampler);
        match self.shape {
            Shape::List if take(&mut self.sampler.is_uninhabited) => {
                self.sampler.sample.bytes.pop();
                self.sampler.encode(&0_u8);
                return Ok(None);
            }
            // Only the last element counts, and stays in the text.
            Shape::Array(len) => {
                let text = self.sampler.sample.text.split_off(text_len);
                if self.index == len {
                    self.sampler.write(text.trim_start_matches(", "));
                } else {
                    self.sampler.count = count;
                }
            }
            _ => {}
        }
        value.map(Some)
    }
}

impl<'de> MapAccess<'de> for Elements<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.sampler.write(": ");
        seed.deserialize(&mut *self.sampler)
    }
}

struct ChosenVariant<'a> {
    sampler: &'a mut Sampler,
    index: usize,
}

impl<'a, 'de> EnumAccess<'de> for ChosenVariant<'a> {
    type Error = Error;
    type Variant = &'a mut Sampler;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), Error> {
        let variant: Result<_, Error> = seed.deserialize(self.index.into_deserializer());
        Ok((variant?, self.sampler))
    }
}

impl<'de> VariantAccess<'de> for &mut Sampler {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.enclose(["(", ")"], |sampler| seed.deserialize(sampler))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.visit_fields(["(", ")"], Shape::Tuple(len), visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.visit_fields([" { ", " }"], Shape::Struct(fields), visitor)
    }
}
