//! Generates values that cover a type, by acting as the input of its `Deserialize` implementation.
//!
//! Each run makes pseudo-random choices: a variant for each enum, and for each struct whether its
//! fields are filled or empty. A value is kept if it has a choice that no earlier value had, and
//! generation ends when every choice that was offered has been taken.
//!
//! serde does not reveal the fields of internally tagged enums, or of structs with a flattened
//! field. Their values come from `tests/recordings/examples.json`.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};

use serde::de::{self, DeserializeSeed, Expected, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Error, Result, Value};

const MAX_RUNS: usize = 300_000;
/// Nesting depth from which structs are empty, which ends recursive types.
const MAX_DEPTH: usize = 16;
/// Strings to try in turn for a field that parses its text.
const TEXTS: [&str; 5] = ["text", "1s", "2026-01-02T03:04:05Z", "127.0.0.1", "127.0.0.1:1"];
/// serde's description of an untagged enum.
const UNTAGGED: &str = "any value";

/// A type's name, with the name of a variant if the subject is that variant's fields.
type Subject = (&'static str, &'static str);

/// The field that is being generated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Site {
    subject: Subject,
    position: usize,
    is_empty: bool,
}

#[derive(Default)]
struct Generator {
    /// Values by the type's description in serde's errors, such as `struct Role`.
    examples: BTreeMap<String, Vec<Value>>,
    random: u64,
    /// The choices that no kept value has taken yet.
    untaken: BTreeMap<Subject, BTreeSet<usize>>,
    /// The choices of the current run.
    taken: Vec<(Subject, usize)>,
    /// The choices of the last value that was kept.
    path: Vec<(Subject, usize)>,
    follows_path: bool,
    /// Number of values that each field has rejected.
    rejections: BTreeMap<Site, usize>,
    site: Site,
    depth: usize,
}

/// Returns values of `T` that hold every variant, and every struct both filled and empty.
pub(crate) fn samples<T: Deserialize<'static>>() -> Vec<T> {
    let examples = std::fs::read(project::path("tests/recordings/examples.json"));
    let examples = serde_json::from_slice(&examples.unwrap()).unwrap();
    let mut generator = Generator { examples, ..Generator::default() };
    let mut samples = Vec::new();
    for run in 0..MAX_RUNS {
        generator.follows_path = run % 2 == 1;
        generator.site = Site::default();
        generator.depth = 0;
        generator.taken.clear();
        match T::deserialize(&mut generator) {
            Ok(value) if generator.mark_taken() || samples.is_empty() => samples.push(value),
            Ok(_) => continue,
            Err(error) => generator.reject(&error),
        }
        if !samples.is_empty() && generator.untaken.values().all(BTreeSet::is_empty) {
            return samples;
        }
    }
    generator.untaken.retain(|_, choices| !choices.is_empty());
    panic!("no sample of {} has the choices {:?}", type_name::<T>(), generator.untaken);
}

impl Generator {
    /// Returns an untaken choice below `count`, if there is one.
    fn choose(&mut self, subject: Subject, count: usize) -> usize {
        // Knuth's linear congruential generator, whose high bits are the random ones.
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let untaken = self.untaken.entry(subject).or_insert_with(|| (0..count).collect());
        let fresh = untaken.iter().find(|choice| !self.taken.contains(&(subject, **choice)));
        // Some choices lie deep in a type, so half of the runs follow the path to the last value
        // that was kept, where more are likely.
        let previous = self.path.get(self.taken.len()).filter(|(other, _)| *other == subject);
        let previous = previous.filter(|_| self.follows_path).map(|(_, choice)| choice);
        let choice = fresh.or(previous).copied().unwrap_or((self.random >> 33) as usize % count);
        self.taken.push((subject, choice));
        choice
    }

    /// Marks the run's choices as taken. Returns `true` if any of them was new.
    fn mark_taken(&mut self) -> bool {
        let mut is_new = false;
        for (subject, choice) in &self.taken {
            is_new |= self.untaken.entry(*subject).or_default().remove(choice);
        }
        if is_new {
            self.path.clone_from(&self.taken);
        }
        is_new
    }

    fn reject(&mut self, error: &Error) {
        let count = self.rejections.entry(self.site).or_default();
        *count += 1;
        assert!(*count <= TEXTS.len(), "{:?}: {error}; add it to examples.json", self.site);
    }

    /// Returns the first value that the current field has not rejected.
    fn scalar<T: Copy + Default>(&self, filled: &[T]) -> T {
        let rejected = self.rejections.get(&self.site).copied().unwrap_or_default();
        let index = rejected.checked_sub(self.site.is_empty.into());
        index.and_then(|index| filled.get(index).copied()).unwrap_or_default()
    }

    fn example(&mut self, name: &'static str, description: &dyn Expected) -> Option<Value> {
        let description = description.to_string();
        let choice = self.choose((name, ""), self.examples.get(&description)?.len());
        Some(self.examples[&description][choice].clone())
    }

    /// Runs `visit` on the fields of a struct or a variant.
    fn within<T>(
        &mut self,
        subject: Subject,
        visit: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let outer = self.site;
        let is_empty = self.depth >= MAX_DEPTH || self.choose(subject, 2) == 0;
        self.site = Site { subject, position: 0, is_empty };
        self.depth += 1;
        // After an error, `site` remains the field that caused it.
        let value = visit(self)?;
        self.depth -= 1;
        self.site = outer;
        Ok(value)
    }

    fn items(&mut self, remaining: usize) -> Items<'_> {
        Items { generator: self, remaining }
    }

    fn collection(&mut self) -> Items<'_> {
        self.items((!self.site.is_empty).into())
    }
}

macro_rules! scalars {
    ($($method:ident => $visit:ident $values:expr,)*) => {$(
        fn $method<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.scalar(&$values))
        }
    )*};
}

impl Deserializer<'static> for &mut Generator {
    type Error = Error;

    // The first value of each integer type does not fit a narrower one.
    scalars! {
        deserialize_bool => visit_bool [true],
        deserialize_u8 => visit_u8 [1],
        deserialize_u16 => visit_u16 [1 << 10, 1],
        deserialize_u32 => visit_u32 [1 << 20, 1],
        deserialize_u64 => visit_u64 [1 << 32, 1],
        deserialize_i8 => visit_i8 [1],
        deserialize_i16 => visit_i16 [1 << 10, 1],
        deserialize_i32 => visit_i32 [1 << 20, 1],
        deserialize_i64 => visit_i64 [1 << 32, 1],
        deserialize_f32 => visit_f32 [0.5],
        deserialize_f64 => visit_f64 [0.5],
        deserialize_char => visit_char ['c'],
        deserialize_str => visit_borrowed_str TEXTS,
        deserialize_string => visit_borrowed_str TEXTS,
        deserialize_bytes => visit_borrowed_bytes [&b"\xffbytes"[..]],
        deserialize_byte_buf => visit_borrowed_bytes [&b"\xffbytes"[..]],
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        // All untagged enums have one description. Offer a number first, which a host ID needs, and
        // the examples only to a field that has rejected it.
        let description: &dyn Expected = &visitor;
        if description.to_string() == UNTAGGED && !self.rejections.contains_key(&self.site) {
            return self.deserialize_u64(visitor);
        }
        match self.example(type_name::<V>(), &visitor) {
            Some(example) => example.deserialize_any(visitor),
            None => self.deserialize_str(visitor),
        }
    }

    fn deserialize_map<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        match self.example(type_name::<V>(), &visitor) {
            Some(example) => example.deserialize_map(visitor),
            None => visitor.visit_map(self.collection()),
        }
    }

    fn deserialize_identifier<V: Visitor<'static>>(self, _: V) -> Result<V::Value> {
        Err(de::Error::custom(format!("{} belongs to a flattened struct", type_name::<V>())))
    }

    fn deserialize_option<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        if self.site.is_empty { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(self.collection())
    }

    fn deserialize_unit<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_ignored_any<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'static>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'static>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'static>>(self, length: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(self.items(length))
    }

    fn deserialize_tuple_struct<V: Visitor<'static>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.within((type_name::<V::Value>(), ""), |this| visitor.visit_seq(this.items(length)))
    }

    fn deserialize_struct<V: Visitor<'static>>(
        self,
        name: &'static str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple_struct(name, fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'static>>(
        self,
        _: &str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let name = type_name::<V::Value>();
        let variant = variants[self.choose((name, ""), variants.len())];
        visitor.visit_enum(Variant { generator: self, subject: (name, variant) })
    }
}

/// The fields of a struct, or the items of a collection.
struct Items<'g> {
    generator: &'g mut Generator,
    remaining: usize,
}

impl de::SeqAccess<'static> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'static>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>> {
        if self.remaining == 0 {
            return Ok(None);
        }
        self.remaining -= 1;
        de::MapAccess::next_value_seed(self, seed).map(Some)
    }
}

impl de::MapAccess<'static> for Items<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<S::Value> {
        self.generator.site.position += 1;
        seed.deserialize(&mut *self.generator)
    }
}

struct Variant<'g> {
    generator: &'g mut Generator,
    subject: Subject,
}

impl de::EnumAccess<'static> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<(S::Value, Self)> {
        seed.deserialize(self.subject.1.into_deserializer()).map(|variant| (variant, self))
    }
}

impl de::VariantAccess<'static> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<S::Value> {
        self.generator.within(self.subject, |generator| seed.deserialize(generator))
    }

    fn tuple_variant<V: Visitor<'static>>(self, length: usize, visitor: V) -> Result<V::Value> {
        self.generator.within(self.subject, |generator| visitor.visit_seq(generator.items(length)))
    }

    fn struct_variant<V: Visitor<'static>>(self, fields: &[&str], visitor: V) -> Result<V::Value> {
        self.tuple_variant(fields.len(), visitor)
    }
}

#[test]
fn generates_untagged_enums_of_numbers_and_of_structs_in_one_type() {
    #[derive(Deserialize, PartialEq)]
    #[serde(untagged)]
    enum Untagged<T> {
        Only(T),
    }
    let pairs = samples::<(Untagged<u64>, Untagged<BTreeMap<String, Value>>)>();
    assert_eq!(pairs.len(), 2);
    assert!(pairs.iter().all(|(number, _)| *number == Untagged::Only(1 << 32)));
}
