//! Describes the types of a build, so that members notice a change even if `VERSION` stays the same.
//!
//! The description comes from what each type asks of a deserializer. Types with `untagged`, `tag` or `flatten` ask for
//! nothing specific, so only `VERSION` shows a change inside them.

use crate::encoding::SliceError as Error;
use crate::hash::mix;
use crate::protocol::Protocol;
use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};
use serde::{Deserialize, Serialize};
use std::any::type_name;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

type Result<T> = std::result::Result<T, Error>;

/// Ends an attempt of a [`Trace`]. Nobody reads the error, so any will do.
const STOP: Error = Error::UnsupportedDeserAny;

/// A build with a command for deadlines lists this name among its commands. Earlier releases can thus read its schema,
/// and the schema of any other build is as they have recorded it.
const DEADLINES: &str = "holdfast deadlines";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Schema {
    /// `NAME`, or else the name of the state's type.
    pub(crate) name: String,
    pub(crate) has_explicit_name: bool,
    /// A hash of the version and of all types.
    pub(crate) fingerprint: u64,
    /// The fields, variants and scalars of the command type, each as the checksum of its [`Parents`] and its own.
    commands: BTreeSet<(u32, u32)>,
}

fn checksum(name: &str) -> u32 {
    crc32c::crc32c(name.as_bytes())
}

/// The two nearest enclosing fields or variants.
type Parents<'a> = [&'a str; 2];

impl Schema {
    pub(crate) fn of<A: Protocol>() -> Self {
        let state = Trace::of::<A>();
        let mut command = Trace::of::<A::Command>();
        let reply = Trace::of::<A::Reply>();
        if A::deadline_command().is_some() {
            command.names.insert(Self::deadlines());
            command.hash = mix(command.hash, checksum(DEADLINES).into());
        }
        let rust_name = || type_name::<A>().split('<').next()?.rsplit(':').next();
        let has_explicit_name = !A::NAME.is_empty();
        let name = has_explicit_name.then_some(A::NAME).or(state.type_name).or_else(rust_name);
        Self {
            name: name.unwrap_or_default().to_owned(),
            has_explicit_name,
            fingerprint: [state.hash, command.hash, reply.hash]
                .into_iter()
                .fold(A::VERSION.into(), mix),
            commands: command.names,
        }
    }

    fn deadlines() -> (u32, u32) {
        (checksum(DEADLINES), checksum(DEADLINES))
    }

    /// True if the build has a command for deadlines.
    pub(crate) fn has_deadlines(&self) -> bool {
        self.commands.contains(&Self::deadlines())
    }

    /// What a member announces: the checksum of the name, and the fingerprint.
    pub(crate) fn label(&self) -> (u32, u64) {
        (checksum(&self.name), self.fingerprint)
    }

    /// True if the command type is known to have a field or a variant with this name.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        let wanted = checksum(name);
        self.commands.iter().any(|(_, known)| *known == wanted)
    }

    /// Checks that data with the `stored` schema belongs to this application. Without `NAME`, the state's type may be
    /// renamed as long as the commands have something in common.
    pub(crate) fn check_application(&self, stored: &Self) -> std::result::Result<(), String> {
        let is_renamed = !stored.has_explicit_name
            && self.commands.intersection(&stored.commands).any(|(parent, _)| *parent == 0);
        if self.name == stored.name || is_renamed {
            return Ok(());
        }
        Err(format!(
            "it belongs to the application {0:?}, but this is {1:?}; if they are the same, set `NAME` to {0:?}",
            stored.name, self.name
        ))
    }
}

/// Explores a type. Each attempt follows one path of choices to a new part, notes that part, and fails.
#[derive(Default)]
struct Trace {
    type_name: Option<&'static str>,
    names: BTreeSet<(u32, u32)>,
    hash: u64,
    unexplored: Vec<Vec<usize>>,
    /// Ends the exploration of a recursive type.
    seen: BTreeSet<(Parents<'static>, &'static str)>,
    path: Vec<usize>,
    depth: usize,
    parents: Parents<'static>,
}

type Names = &'static [&'static str];

impl Trace {
    fn of<T: DeserializeOwned>() -> Self {
        let mut trace = Self { unexplored: vec![Vec::new()], ..Self::default() };
        while let Some(path) = trace.unexplored.pop() {
            (trace.path, trace.depth, trace.parents) = (path, 0, [""; 2]);
            // An element of a tuple may panic at its made-up value. The later ones then stay unknown.
            drop(catch_unwind(AssertUnwindSafe(|| T::deserialize(&mut trace).is_ok())));
        }
        trace
    }

    fn note<T>(&mut self, names: &[&str]) -> Result<T> {
        for name in names {
            self.names.insert((checksum(&self.parents.concat()), checksum(name)));
            self.hash = mix(self.hash, checksum(name).into());
        }
        Err(STOP)
    }

    fn named(&mut self, name: &'static str) -> &mut Self {
        self.type_name = self.type_name.or((self.depth == 0).then_some(name));
        self
    }

    /// Enters one of the `count` parts that the visitor `V` expects.
    fn choose<V>(&mut self, count: usize, names: Names) -> Result<Part<'_>> {
        let Some(&choice) = self.path.get(self.depth) else {
            if self.seen.insert((self.parents, type_name::<V>())) {
                self.unexplored.extend(
                    (0..count.min(4096)).map(|choice| [&self.path[..], &[choice]].concat()),
                );
            }
            self.hash = mix(self.hash, count as u64);
            return self.note(names);
        };
        let name = names.get(choice).copied();
        self.depth += 1;
        self.parents = name.map_or(self.parents, |name| [self.parents[1], name]);
        Ok(Part { trace: self, choice, name })
    }
}

macro_rules! methods {
    ($self:ident, $visitor:tt; $($method:ident($($name:tt: $type:ty),*) => $value:expr;)*) => {$(
        fn $method<V: Visitor<'static>>($self, $($name: $type,)* $visitor: V) -> Result<V::Value> {
            $value
        }
    )*};
    ($($method:ident)*) => {
        methods! { self, _; $($method() => self.note(&[stringify!($method)]);)* }
    };
}

impl Deserializer<'static> for &mut Trace {
    type Error = Error;

    methods! {
        deserialize_any deserialize_ignored_any deserialize_identifier deserialize_unit deserialize_bool
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128 deserialize_f32
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128 deserialize_f64
        deserialize_char deserialize_str deserialize_string deserialize_bytes deserialize_byte_buf
    }

    methods! { self, visitor;
        deserialize_option() => {
            self.names.insert((checksum(&self.parents.concat()), checksum("deserialize_option")));
            visitor.visit_some(self.choose::<V>(1, &[])?.trace)
        };
        deserialize_seq() => self.deserialize_tuple(1, visitor);
        deserialize_map() => visitor.visit_map(self.choose::<V>(2, &[])?);
        deserialize_tuple(len: usize) => visitor.visit_seq(self.choose::<V>(len, &[])?);
        deserialize_unit_struct(name: &'static str) => self.named(name).deserialize_unit(visitor);
        deserialize_tuple_struct(name: &'static str, len: usize) => self.named(name).deserialize_tuple(len, visitor);
        deserialize_newtype_struct(name: &'static str) =>
            visitor.visit_newtype_struct(self.named(name).choose::<V>(1, &[])?.trace);
        deserialize_struct(name: &'static str, fields: Names) =>
            visitor.visit_map(self.named(name).choose::<V>(fields.len(), fields)?);
        deserialize_enum(name: &'static str, variants: Names) =>
            visitor.visit_enum(self.named(name).choose::<V>(variants.len(), variants)?);
    }
}

/// The chosen field, variant or element. In a map, the choices are the key and the value.
struct Part<'a> {
    trace: &'a mut Trace,
    choice: usize,
    name: Option<&'static str>,
}

impl de::SeqAccess<'static> for Part<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'static>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>> {
        let Some(remaining) = self.choice.checked_sub(1) else {
            return de::MapAccess::next_value_seed(self, seed).map(Some);
        };
        self.choice = remaining;
        // Zeros decode to an empty value of most types.
        seed.deserialize(&mut postcard::Deserializer::from_bytes(&[0; 128])).map(Some)
    }
}

impl de::MapAccess<'static> for Part<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        match self.name {
            Some(name) => seed.deserialize(StrDeserializer::new(name)).map(Some),
            None => de::SeqAccess::next_element_seed(self, seed),
        }
    }

    fn next_value_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.trace).and(Err(STOP))
    }

    fn next_entry<K: Deserialize<'static>, V: Deserialize<'static>>(
        &mut self,
    ) -> Result<Option<(K, V)>> {
        if self.choice == 0 {
            self.next_value::<K>().map(|_| None)
        } else {
            self.next_value::<V>().map(|_| None)
        }
    }
}

impl de::EnumAccess<'static> for Part<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<(S::Value, Self)> {
        seed.deserialize(StrDeserializer::new(self.trace.parents[1])).map(|variant| (variant, self))
    }
}

impl de::VariantAccess<'static> for Part<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Err(STOP)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'static>>(mut self, seed: S) -> Result<S::Value> {
        de::MapAccess::next_value_seed(&mut self, seed)
    }

    methods! { self, visitor;
        tuple_variant(len: usize) => self.trace.deserialize_tuple(len, visitor);
        struct_variant(fields: Names) => self.trace.deserialize_struct("", fields, visitor);
    }
}
