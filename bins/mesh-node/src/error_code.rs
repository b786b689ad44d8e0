//! The stable code by which a script tells errors apart.

use node::operations::Error;
use node::store::HomeError;

/// The code of a command line that cannot be parsed.
pub(crate) const USAGE: &str = "usage";
/// The code of any error without a more exact one.
pub(crate) const FAILED: &str = "failed";

/// A wrong command line that the parser lets through.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Usage(pub(crate) &'static str);

/// An error of the program's own, with its code.
#[derive(Debug, thiserror::Error)]
#[error("{1}")]
pub(crate) struct Coded(pub(crate) &'static str, pub(crate) String);

/// The code of the outermost cause that has one.
pub(crate) fn of(error: &anyhow::Error) -> &str {
    fn code<'a>(cause: &'a (dyn std::error::Error + 'static)) -> Option<&'a str> {
        let of_console = cause.downcast_ref().map(console::ConsoleError::code);
        // A transparent variant hides its error from the chain.
        if let Some(node::StartError::Home(why)) = cause.downcast_ref() {
            return Some(why.code());
        }
        (cause.downcast_ref().map(Error::code))
            .or_else(|| cause.downcast_ref().map(HomeError::code))
            .or(of_console)
            .or_else(|| cause.downcast_ref().map(|it: &Coded| it.0))
            .or_else(|| cause.is::<hub::HubError>().then_some("hub_error"))
            .or_else(|| cause.is::<Usage>().then_some(USAGE))
    }
    error.chain().find_map(code).unwrap_or(FAILED)
}
