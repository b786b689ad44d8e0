//! Lets a program that embeds a node be its engine's process too.

use models::{ENGINE_MARKER, HAS_LLAMA};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

/// Without the call, an engine would run the program's own `main`.
static WAS_CALLED: AtomicBool = AtomicBool::new(false);

#[derive(Debug, thiserror::Error)]
pub(crate) enum NoEngine {
    /// It has no llama.cpp.
    #[error("this program cannot serve model files: enable the feature `llama` of crate `node`")]
    NotBuilt,
    /// It would not know that it is started as one.
    #[error("to serve a model, call `node::run_engine_if_asked()` in the first line of `main`")]
    NotCalled,
    /// Its file cannot be named.
    #[error("the path of this program is unknown or is not UTF-8")]
    NoPath,
}

/// Runs the engine's process until its parent closes the pipe or dies. A program calls it first
/// when its first argument is [`ENGINE_MARKER`], before it starts threads.
#[must_use]
pub fn engine_main() -> ExitCode {
    #[cfg(feature = "llama")]
    return llama::engine_main();
    #[cfg(not(feature = "llama"))]
    ExitCode::FAILURE
}

/// The first line of `main` in a program that serves models. The node runs llama.cpp in a sandboxed
/// second process of the same program. In that process this call does not return.
///
/// Call it before any thread starts, so not inside `#[tokio::main]`.
pub fn run_engine_if_asked() {
    let first = std::env::args_os().nth(1);
    if first.is_some_and(|first| first == ENGINE_MARKER) {
        std::process::exit(i32::from(engine_main() != ExitCode::SUCCESS));
    }
    WAS_CALLED.store(true, Ordering::Relaxed);
}

/// The command that starts this program as an engine.
///
/// # Errors
/// [`NoEngine`].
pub(crate) fn own_engine_command() -> Result<Vec<String>, NoEngine> {
    if !HAS_LLAMA {
        return Err(NoEngine::NotBuilt);
    }
    if !WAS_CALLED.load(Ordering::Relaxed) {
        return Err(NoEngine::NotCalled);
    }
    let path = std::env::current_exe().ok();
    let path = path.and_then(|it| it.into_os_string().into_string().ok());
    Ok(vec![path.ok_or(NoEngine::NoPath)?])
}
