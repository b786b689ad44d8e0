//! The series that name a computer, so that an operator can tell which one was slow or failed.

use super::{Counters, Family, Gauges, Histogram, Histograms, Labels, Registry};
use host::Locked;
use messages::observer::Snapshot;
use std::collections::BTreeSet;
use std::sync::Mutex;

/// As many as a node has sessions. All further computers share one name.
const COMPUTERS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Providers {
    pub(super) requests: Counters,
    pub(super) moves: Counters,
    pub(super) errors: Counters,
    pub(super) first_text: Histograms,
    pub(super) pace: Histograms,
    names: Mutex<BTreeSet<String>>,
}

impl Providers {
    pub(super) fn new(histogram: fn() -> Histogram) -> Self {
        Self {
            requests: Family::default(),
            moves: Family::default(),
            errors: Family::default(),
            first_text: Family::new_with_constructor(histogram),
            pace: Family::new_with_constructor(histogram),
            names: Mutex::default(),
        }
    }

    pub(super) fn labels(&self, computer: &str) -> Labels {
        let mut names = self.names.locked();
        let is_known = names.contains(computer) || names.len() < COMPUTERS_MAX;
        let name = if is_known { computer } else { "other" };
        names.insert(name.to_owned());
        vec![("computer", name.to_owned())]
    }

    pub(super) fn register(&self, registry: &mut Registry, snapshot: &Snapshot) {
        let help = "Requests that a computer accepted or took over";
        registry.register("mesh_provider_requests", help, self.requests.clone());
        let help = "Answers that went on elsewhere, by the computer that they left";
        registry.register("mesh_provider_moves", help, self.moves.clone());
        let help = "Requests that ended with an error, by their last computer and the reason";
        registry.register("mesh_provider_errors", help, self.errors.clone());
        let help = "Time from a request's arrival to the first text of its answer";
        registry.register(
            "mesh_provider_first_token_seconds",
            help,
            self.first_text.clone(),
        );
        let help = "An answer's time for each token after the first, if it has not moved";
        registry.register("mesh_provider_token_seconds", help, self.pace.clone());
        let (up, names) = (Gauges::default(), snapshot.names());
        for (_, fact) in snapshot.networks() {
            for away in fact.unreached.iter() {
                up.get_or_create(&self.labels(&names.node(away.peer)))
                    .set(0);
            }
        }
        for (_, peer, fact) in snapshot.peers().filter(|it| it.2.is_active()) {
            up.get_or_create(&self.labels(&names.node(peer)))
                .set(fact.fresh.into());
        }
        registry.register("mesh_peer_up", "Whether a member responds", up);
    }
}
