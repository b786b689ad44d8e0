//! JSON schemas of the types that wrap a string or a number.

use crate::{Label, Name, Wall};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use std::borrow::Cow;

macro_rules! same_as {
    ($inner:ty: $($outer:tt)*) => {
        impl $($outer)* {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                <$inner>::schema_name()
            }

            fn json_schema(generator: &mut SchemaGenerator) -> Schema {
                <$inner>::json_schema(generator)
            }
        }
    };
}

same_as!(String: <const MAX: usize> JsonSchema for Label<MAX>);
same_as!(String: JsonSchema for Name);
same_as!(u64: JsonSchema for Wall);
