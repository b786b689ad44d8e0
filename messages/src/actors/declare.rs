//! The macro that declares actors and generates their address and message types.

use crate::ports::{
    control, engine, fetcher, idle_probe, lending_store, model_store, nostr, split_store,
    stage_runner,
};
use crate::{ActorName, Class, DeviceId, NetworkId, NodeId, RequestId, StreamId};
use std::fmt::Display;

/// An id in an address.
pub(super) trait Part {
    /// The id as displayed to users.
    fn shown(&self) -> impl Display;
}

macro_rules! parts {
    ($($part:ty: |$id:ident| $shown:expr;)+) => {
        $(impl Part for $part {
            fn shown(&self) -> impl Display {
                let $id = self;
                $shown
            }
        })+
    };
}

parts! {
    NetworkId: |id| id.short();
    NodeId: |id| id.short();
    DeviceId: |id| id.0;
    StreamId: |id| id.0;
    RequestId: |id| *id;
    ActorName: |name| *name;
}

/// Commands with a single delivery class. Other types choose the class per message.
pub(super) trait Uniform {
    fn class(&self) -> Class {
        Class::Control
    }
}

impl Uniform for crate::ports::access_store::Command {}
impl Uniform for control::Command {}
impl Uniform for engine::Command {}
impl Uniform for crate::downloader::Input {}
impl Uniform for crate::placer::Input {}
impl Uniform for crate::scheduler::Input {}
impl Uniform for fetcher::Command {}
impl Uniform for idle_probe::Command {}
impl Uniform for crate::ports::lan::Command {}
impl Uniform for lending_store::Command {}
impl Uniform for model_store::Command {}
impl Uniform for nostr::Command {}
impl Uniform for split_store::Command {}
impl Uniform for stage_runner::Command {}

/// Declares actors in address order: `Name(id: Type), "name": input type => profile;`. Addresses
/// and messages are serialised, so append new actors at the end.
macro_rules! actors {
    ($(
        $(#[$doc:meta])*
        $actor:ident $(($($id:ident: $of:ty),+))?, $name:literal: $told:ty => $profile:expr;
    )+) => {
        /// The name of one actor, driver or stream of a node.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Address {
            $($(#[$doc])* $actor $(($($of),+))?,)+
        }

        /// One message to one actor of this node.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        pub enum Message {
            $($(#[$doc])* $actor($($($of,)+)? $told),)+
        }

        impl Address {
            #[must_use]
            pub const fn profile(self) -> Profile {
                match self {
                    $(Self::$actor $(($($id),+))? => {
                        $($(let _ = $id;)+)?
                        $profile
                    })+
                }
            }
        }

        impl fmt::Display for Address {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$actor $(($($id),+))? => {
                        f.write_str($name)?;
                        $($(write!(f, "/{}", $id.shown())?;)+)?
                        Ok(())
                    })+
                }
            }
        }

        impl Message {
            #[must_use]
            pub const fn to(&self) -> Address {
                match self {
                    $(Self::$actor($($($id,)+)? _) => Address::$actor $(($(*$id),+))?,)+
                }
            }

            #[must_use]
            pub fn class(&self) -> Class {
                match self {
                    $(Self::$actor($($($id,)+)? told) => {
                        $($(let _ = $id;)+)?
                        told.class()
                    })+
                }
            }
        }

        $(impl TryFrom<Message> for $told {
            type Error = WrongActor;
            fn try_from(message: Message) -> Result<Self, WrongActor> {
                let to = message.to();
                if let Message::$actor($($($id,)+)? told) = message {
                    $($(let _ = $id;)+)?
                    return Ok(told);
                }
                Err(WrongActor { to })
            }
        })+
    };
}
