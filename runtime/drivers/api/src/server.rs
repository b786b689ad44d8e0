//! What the routes of a [`Page`] are written with.

pub use crate::api::{Listener, Named, Sent, done, ok, reply};
pub use crate::body::{Holds, Whole};
pub use crate::budget::MemoryReservation;
pub use crate::caller::{Caller, revocation};
pub use crate::completion::Arrival;
pub use crate::downloads::ask_downloader;
pub use crate::error::{ApiError, ErrorObject};
pub use crate::front::Side;
pub use crate::health::{path_name, snapshot};
pub use crate::in_progress::{Gate, MANAGEMENT_MAX};
pub use crate::links::qr_code;
pub use crate::local::Principal;
pub use crate::openapi::{Acknowledgement, Api};
pub use crate::prepared::Prepared;
pub use crate::routes::{Page, Routes, document};
