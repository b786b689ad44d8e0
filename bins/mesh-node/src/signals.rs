//! How a user or the system asks this program to end.

#[cfg(windows)]
use platform::windows::session::{self, GRACE};
use std::io;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// There is time for what runs.
    Planned,
    /// The system ends the program itself after this time.
    #[cfg_attr(unix, expect(dead_code, reason = "Unix waits, or does not ask"))]
    Within(Duration),
}

#[cfg(unix)]
#[derive(Debug)]
pub(crate) struct StopSignals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    hangup: Option<tokio::signal::unix::Signal>,
}

#[cfg(unix)]
impl StopSignals {
    /// Listens from now on; to a closed terminal too if `hangup` says so.
    pub(crate) fn new(hangup: bool) -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: hangup.then(|| signal(SignalKind::hangup())).transpose()?,
        })
    }

    pub(crate) async fn next(&mut self) -> Stop {
        let Self {
            terminate,
            interrupt,
            hangup,
        } = self;
        let hangup = async {
            match hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            _ = hangup => {}
        }
        Stop::Planned
    }
}

#[cfg(windows)]
#[derive(Debug)]
pub(crate) struct StopSignals {
    interrupt: tokio::signal::windows::CtrlC,
    stop: tokio::signal::windows::CtrlBreak,
    close: tokio::signal::windows::CtrlClose,
    log_off: tokio::signal::windows::CtrlLogoff,
    shutdown: tokio::signal::windows::CtrlShutdown,
}

#[cfg(windows)]
impl StopSignals {
    /// Listens from now on.
    pub(crate) fn new(_hangup: bool) -> io::Result<Self> {
        use tokio::signal::windows;
        session::watch()?;
        Ok(Self {
            interrupt: windows::ctrl_c()?,
            stop: windows::ctrl_break()?,
            close: windows::ctrl_close()?,
            log_off: windows::ctrl_logoff()?,
            shutdown: windows::ctrl_shutdown()?,
        })
    }

    pub(crate) async fn next(&mut self) -> Stop {
        tokio::select! {
            _ = self.interrupt.recv() => Stop::Planned,
            _ = self.stop.recv() => Stop::Planned,
            _ = self.close.recv() => Stop::Within(GRACE),
            _ = self.log_off.recv() => Stop::Within(GRACE),
            _ = self.shutdown.recv() => Stop::Within(GRACE),
            () = session::ended() => Stop::Within(GRACE),
        }
    }
}
