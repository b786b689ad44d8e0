//! Whether the node takes requests.

use crate::error::ApiError;
use host::Locked;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

/// Whether the node can serve, as `/readyz` reports it. Shared: the node writes, the server reads.
#[derive(Clone, Debug)]
pub struct Readiness {
    why_not: Arc<Mutex<Option<String>>>,
    is_stopping: Arc<AtomicBool>,
    probe: Arc<OnceLock<Probe>>,
    /// Each admitted request holds a clone. `None` once new ones are refused.
    admissions: Arc<Mutex<Option<Arc<()>>>>,
}

struct Probe(Box<dyn Fn() -> Option<String> + Send + Sync>);

impl fmt::Debug for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Probe")
    }
}

impl Readiness {
    /// Not ready, for this reason.
    #[must_use]
    pub fn not_yet(why: &str) -> Self {
        Self {
            why_not: Arc::new(Mutex::new(Some(why.to_owned()))),
            is_stopping: Arc::default(),
            probe: Arc::default(),
            admissions: Arc::new(Mutex::new(Some(Arc::default()))),
        }
    }

    /// From now on the node is ready whenever `probe` has no reason against it. Set it once.
    pub fn set_probe(&self, probe: impl Fn() -> Option<String> + Send + Sync + 'static) {
        let _ = self.probe.set(Probe(Box::new(probe)));
        self.set_ready();
    }

    /// The node can serve.
    pub fn set_ready(&self) {
        *self.why_not.locked() = None;
    }

    /// The node cannot serve, for this reason.
    pub fn set_not_ready(&self, why: &str) {
        *self.why_not.locked() = Some(why.to_owned());
    }

    /// The node has begun to stop.
    pub fn set_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.set_not_ready("the node is stopping");
    }

    /// Whether it has.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Admits a request for a model. A drain waits until the result is dropped.
    pub fn admit(&self) -> Result<Arc<()>, ApiError> {
        let refusal = || ApiError::overloaded("mesh-node is stopping. Try again in a moment.");
        (self.admissions.locked().clone()).ok_or_else(|| refusal().because("draining"))
    }

    /// Refuses new requests. The result's strong count is the number of admitted ones.
    #[must_use]
    pub fn stop_admitting(&self) -> Weak<()> {
        let admissions = self.admissions.locked().take();
        admissions.as_ref().map_or_else(Weak::new, Arc::downgrade)
    }

    /// Why the node cannot serve; nothing where it can.
    #[must_use]
    pub fn why_not(&self) -> Option<String> {
        let why_not = self.why_not.locked().clone();
        why_not.or_else(|| self.probe.get()?.0())
    }
}
