//! What an operation is, and how one is declared.

use crate::{Error, Node, Outcome};
use bytes::Bytes;
use messages::ports::management::{Call, Format, ProtocolError, Remarks, Reply};
use schemars::{Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Who may run an operation. This computer's user has every right up to its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Any member.
    Member,
    /// A computer that may look into this one.
    Viewer,
    /// A computer that may also act in this one's console.
    Operator,
    /// A computer that may manage this one's models.
    Manager,
    /// This computer's user, also on a phone that may manage.
    Owner,
    /// The user at this computer. A phone's right expires, so it cannot grant a lasting one.
    Local,
}

/// Something that a user has a node do. [`operations!`](crate::operations) declares one.
pub trait Operation: Serialize + DeserializeOwned {
    /// What it answers.
    type Output: Serialize;
    /// Its name on the socket, and in `POST /api/tasks`.
    const NAME: &str;
    /// The encoding of both.
    const FORMAT: Format;

    /// The least right that may run it.
    fn right(&self) -> Right;

    /// Runs it in this process. [`Node::run`] has the node run it.
    fn run(self, node: &Node) -> Result<Outcome<Self::Output>, Error>;

    /// Encodes its output.
    fn encode_output(output: Self::Output) -> Result<[Bytes; 2], Error> {
        Ok([encode(Self::FORMAT, &output)?, Bytes::new()])
    }

    /// Decodes it.
    fn decode_output(output: &Bytes) -> Result<Self::Output, Error>
    where
        Self::Output: DeserializeOwned,
    {
        decode(Self::FORMAT, output)
    }
}

/// Declares the operations of a module, and lists them in its `OPERATIONS`. Each has a kind, a
/// name, an input, an output, a right, and the code that runs it with the node and the input.
///
/// | kind | encoding | who carries it |
/// |---|---|---|
/// | `task` | JSON | the socket, other nodes, and the page's `POST /api/tasks` |
/// | `json` | JSON | the socket and other nodes |
/// | `binary` | postcard | the same |
#[macro_export]
macro_rules! operations {
    ($node:ident, $asked:ident; $(
        $(#[$meta:meta])*
        $kind:ident $wire:literal $name:ident {
            $($(#[$attribute:meta])* $field:ident: $type:ty),* $(,)?
        } -> $output:ty, $right:expr => $run:expr;
    )*) => {
        $(
            $crate::operations!(@input $kind $(#[$meta])* $name {
                $($(#[$attribute])* $field: $type),*
            });

            #[allow(unused_variables, reason = "not every operation has an input")]
            impl $crate::Operation for $name {
                type Output = $output;
                const NAME: &str = $wire;
                const FORMAT: $crate::Format = $crate::operations!(@format $kind);

                fn right(&self) -> $crate::Right {
                    use $crate::Right::*;
                    let $asked = self;
                    $right
                }

                fn run(
                    self,
                    $node: &$crate::Node,
                ) -> Result<$crate::Outcome<$output>, $crate::Error> {
                    let $asked = self;
                    let done: Result<_, $crate::Error> = $run;
                    done.map(Into::into)
                }
            }
        )*

        pub(crate) const OPERATIONS: &[$crate::Entry] =
            &[$($crate::operations!(@entry $kind $name)),*];
    };
    (@format binary) => { $crate::Format::Postcard };
    (@format $kind:ident) => { $crate::Format::Json };
    (@entry task $name:ident) => { $crate::Entry::task::<$name>() };
    (@entry $kind:ident $name:ident) => { $crate::Entry::of::<$name>() };
    (@input task $($rest:tt)*) => {
        $crate::operations!(@input json #[derive(schemars::JsonSchema)] $($rest)*);
    };
    (@input $kind:ident $(#[$meta:meta])* $name:ident {
        $($(#[$attribute:meta])* $field:ident: $type:ty),*
    }) => {
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        $(#[$meta])*
        #[serde(deny_unknown_fields)]
        #[allow(missing_docs, reason = "the operation describes its fields")]
        pub struct $name { $($(#[$attribute])* pub $field: $type),* }
    };
}

/// An operation without its type.
#[derive(Debug)]
pub struct Entry {
    pub(crate) name: &'static str,
    pub(crate) format: Format,
    pub(crate) run: fn(&Node, &[u8]) -> Result<Reply, Error>,
    pub(crate) task: Option<TaskEntry>,
}

/// What the page needs of one.
#[derive(Debug)]
pub(crate) struct TaskEntry {
    pub(crate) check: fn(&Value) -> serde_json::Result<()>,
    pub(crate) run: fn(&Node, Value) -> Result<Value, Error>,
    pub(crate) input: fn(&mut SchemaGenerator) -> Schema,
    pub(crate) output: fn(&mut SchemaGenerator) -> Schema,
}

impl Entry {
    /// One that the page cannot name.
    #[must_use]
    pub const fn of<O: Operation>() -> Self {
        Self {
            name: O::NAME,
            format: O::FORMAT,
            run: |node, input| {
                let operation = match O::FORMAT {
                    // A manager's page passes on what a user wrote.
                    Format::Json => serde_json::from_slice(input).map_err(Error::refused)?,
                    Format::Postcard => decode(O::FORMAT, input)?,
                };
                let outcome = node.run_for_caller::<O>(operation)?;
                Ok(Reply {
                    output: O::encode_output(outcome.value)?,
                    result: Ok(Remarks {
                        is_unsaved: outcome.is_unsaved,
                        warnings: outcome.warnings,
                    }),
                })
            },
            task: None,
        }
    }

    /// One that it can.
    #[must_use]
    pub const fn task<O>() -> Self
    where
        O: Operation<Output: schemars::JsonSchema> + schemars::JsonSchema,
    {
        let task = Some(TaskEntry {
            check: |input| O::deserialize(input).map(drop),
            run: |node, input| {
                let operation = O::deserialize(input).map_err(|_| ProtocolError::Malformed)?;
                Ok(node.run_for_caller(operation)?.json())
            },
            input: O::json_schema,
            output: SchemaGenerator::subschema_for::<O::Output>,
        });
        Self {
            task,
            ..Self::of::<O>()
        }
    }
}

pub(crate) fn call_of<O: Operation>(operation: &O) -> Result<Call, Error> {
    Ok(Call {
        name: O::NAME.to_owned(),
        format: O::FORMAT,
        input: encode(O::FORMAT, operation)?,
    })
}

/// The outcome in a reply, whose output `read` decodes.
pub(crate) fn outcome_of<T>(
    reply: Reply,
    read: impl FnOnce(&Bytes) -> Result<T, Error>,
) -> Result<Outcome<T>, Error> {
    let Remarks {
        is_unsaved,
        warnings,
    } = reply.result?;
    Ok(Outcome {
        value: read(&reply.output[0])?,
        is_unsaved,
        warnings,
    })
}

fn encode(format: Format, value: &impl Serialize) -> Result<Bytes, Error> {
    let bytes = match format {
        Format::Json => serde_json::to_vec(value).ok(),
        Format::Postcard => postcard::to_stdvec(value).ok(),
    };
    Ok(bytes.ok_or(ProtocolError::Malformed)?.into())
}

pub(crate) fn decode<T: DeserializeOwned>(format: Format, bytes: &[u8]) -> Result<T, Error> {
    let value = match format {
        Format::Json => serde_json::from_slice(bytes).ok(),
        Format::Postcard => messages::read_whole(bytes),
    };
    Ok(value.ok_or(ProtocolError::Malformed)?)
}
