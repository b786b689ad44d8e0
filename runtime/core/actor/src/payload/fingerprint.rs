//! A hash of the names and primitive types in a value, without its contents. It is part of the wire
//! format and of saved values, so it must not change.

use crate::Error;
use serde::{Serialize, ser};

/// The maximum nesting depth. It matches serde_json's limit and far exceeds hand-written types.
const DEPTH_MAX: u32 = 128;

pub(super) fn of<T: Serialize + ?Sized>(version: u32, value: &T) -> Result<u64, Error> {
    let hash = value.serialize(Shape { depth: 0 }).map_err(|it| it.0)?;
    Ok(mix(hash, version.into()))
}

#[inline]
const fn mix(hash: u64, more: u64) -> u64 {
    let product = (hash.rotate_left(23) ^ more).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 32)
}

/// FNV-1a.
#[inline]
fn name(text: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    text.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Refused(Error);

impl ser::Error for Refused {
    fn custom<T>(_: T) -> Self {
        Self(Error::Unencodable)
    }
}

type Hashed = Result<u64, Refused>;

#[derive(Clone, Copy)]
struct Shape {
    depth: u32,
}

impl Shape {
    #[inline]
    fn inner<T: Serialize + ?Sized>(self, value: &T) -> Hashed {
        let depth = self.depth + 1;
        if depth > DEPTH_MAX {
            return Err(Refused(Error::TooLarge));
        }
        value.serialize(Self { depth })
    }

    #[inline]
    const fn parts(self, hash: u64) -> Result<Parts, Refused> {
        Ok(Parts { shape: self, hash })
    }
}

#[inline]
fn variant(of: &str, index: u32, variant: &str) -> u64 {
    mix(mix(name(of), index.into()), name(variant))
}

macro_rules! primitives {
    ($($method:ident($type:ty) = $name:literal,)+) => {$(
        #[inline]
        fn $method(self, _: $type) -> Hashed {
            Ok(name($name))
        }
    )+};
}

impl ser::Serializer for Shape {
    type Ok = u64;
    type Error = Refused;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Entries;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    primitives! {
        serialize_bool(bool) = "bool",
        serialize_i8(i8) = "i8",
        serialize_i16(i16) = "i16",
        serialize_i32(i32) = "i32",
        serialize_i64(i64) = "i64",
        serialize_i128(i128) = "i128",
        serialize_u8(u8) = "u8",
        serialize_u16(u16) = "u16",
        serialize_u32(u32) = "u32",
        serialize_u64(u64) = "u64",
        serialize_u128(u128) = "u128",
        serialize_f32(f32) = "f32",
        serialize_f64(f64) = "f64",
        serialize_char(char) = "char",
        serialize_str(&str) = "str",
        serialize_bytes(&[u8]) = "[u8]",
    }

    fn serialize_none(self) -> Hashed {
        Ok(name("Option::None"))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Hashed {
        Ok(mix(name("Option::Some"), self.inner(value)?))
    }

    fn serialize_unit(self) -> Hashed {
        Ok(name("()"))
    }

    fn serialize_unit_struct(self, of: &'static str) -> Hashed {
        Ok(name(of))
    }

    fn serialize_unit_variant(self, of: &'static str, index: u32, which: &'static str) -> Hashed {
        Ok(variant(of, index, which))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, of: &'static str, it: &T) -> Hashed {
        Ok(mix(name(of), self.inner(it)?))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        of: &'static str,
        index: u32,
        which: &'static str,
        value: &T,
    ) -> Hashed {
        Ok(mix(variant(of, index, which), self.inner(value)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts, Refused> {
        self.parts(name("[]"))
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts, Refused> {
        self.parts(name("(,)"))
    }

    fn serialize_tuple_struct(self, of: &'static str, _: usize) -> Result<Parts, Refused> {
        self.parts(name(of))
    }

    fn serialize_tuple_variant(
        self,
        of: &'static str,
        index: u32,
        which: &'static str,
        _: usize,
    ) -> Result<Parts, Refused> {
        self.parts(variant(of, index, which))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Entries, Refused> {
        let parts = self.parts(name("{}"))?;
        Ok(Entries { parts, key: 0 })
    }

    fn serialize_struct(self, of: &'static str, _: usize) -> Result<Parts, Refused> {
        self.parts(name(of))
    }

    fn serialize_struct_variant(
        self,
        of: &'static str,
        index: u32,
        which: &'static str,
        _: usize,
    ) -> Result<Parts, Refused> {
        self.parts(variant(of, index, which))
    }

    /// Must match postcard, because some types serialise differently in human-readable formats.
    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The running hash of a compound value.
struct Parts {
    shape: Shape,
    hash: u64,
}

/// The running hash of a map, and the hash of the pending key.
struct Entries {
    parts: Parts,
    key: u64,
}

macro_rules! positional {
    ($($trait:ident::$method:ident),+) => {$(
        impl ser::$trait for Parts {
            type Ok = u64;
            type Error = Refused;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Refused> {
                self.hash = mix(self.hash, self.shape.inner(value)?);
                Ok(())
            }

            fn end(self) -> Hashed {
                Ok(self.hash)
            }
        }
    )+};
}

positional!(
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field
);

macro_rules! named {
    ($($trait:ident),+) => {$(
        impl ser::$trait for Parts {
            type Ok = u64;
            type Error = Refused;

            #[inline]
            fn serialize_field<T>(&mut self, key: &'static str, value: &T) -> Result<(), Refused>
            where
                T: Serialize + ?Sized,
            {
                self.hash = mix(mix(self.hash, name(key)), self.shape.inner(value)?);
                Ok(())
            }

            /// Postcard would produce output that it cannot decode.
            fn skip_field(&mut self, _: &'static str) -> Result<(), Refused> {
                Err(Refused(Error::Unencodable))
            }

            fn end(self) -> Hashed {
                Ok(self.hash)
            }
        }
    )+};
}

named!(SerializeStruct, SerializeStructVariant);

/// Element hashes are summed, because a hash set may iterate in a different order at the reader.
impl ser::SerializeSeq for Parts {
    type Ok = u64;
    type Error = Refused;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Refused> {
        self.hash = self.hash.wrapping_add(self.shape.inner(value)?);
        Ok(())
    }

    fn end(self) -> Hashed {
        Ok(mix(self.hash, 0))
    }
}

impl ser::SerializeMap for Entries {
    type Ok = u64;
    type Error = Refused;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Refused> {
        self.key = self.parts.shape.inner(key)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Refused> {
        let entry = mix(self.key, self.parts.shape.inner(value)?);
        self.parts.hash = self.parts.hash.wrapping_add(entry);
        Ok(())
    }

    fn end(self) -> Hashed {
        Ok(mix(self.parts.hash, 0))
    }
}
