//! The fixed parts of a device's reason for not serving a model.
//!
//! The reason travels as text, and askers of all releases find its cause by these parts. So they
//! are protocol, and cannot be reworded.

/// Between the model's name and the cause.
pub const NOT_SERVED: &str = " is not served: ";
/// Begins the cause if a split model lacks a helper.
pub const NO_HELPER: &str = "waiting for a helper: ";
/// Ends that cause while a helper downloads its stage.
pub const FETCHING: &str = "is still getting its part";
/// Ends that cause if a full mailbox has interrupted the model.
pub const OVERLOADED: &str = "was overloaded";
/// Precedes the name of a GPU that was listed, but is missing in the engine's process.
pub const NO_DRIVER: &str = "the driver of ";
