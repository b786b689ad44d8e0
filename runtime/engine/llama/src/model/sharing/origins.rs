//! The builds and back ends whose results a provider uses without computing them again. Pure.

use crate::layers::Head;
use messages::Digest;
use std::collections::VecDeque;

#[derive(Debug)]
pub(crate) struct Origins {
    own: u64,
    /// Results that agreed with this computer's, oldest first.
    verified: VecDeque<Head>,
}

impl Origins {
    pub(crate) fn new(build: &str) -> Self {
        Self {
            own: Digest::of("mesh-node origin", &[build.as_bytes()]).short(),
            verified: VecDeque::new(),
        }
    }

    /// The origin of a helper's results, which include those of the helper before it.
    pub(super) fn after(&self, input: Option<Head>) -> u64 {
        let other = input.map(|it| it.origin).filter(|it| *it != self.own);
        other.map_or(self.own, |other| {
            let both = [other, self.own].map(u64::to_le_bytes).concat();
            Digest::of("mesh-node origins", &[&both]).short()
        })
    }

    pub(super) fn trusts(&self, head: Head) -> bool {
        // Later layers may have other operations.
        let covers = |it: &Head| it.origin == head.origin && it.layers >= head.layers;
        head.origin == self.own || self.verified.iter().any(covers)
    }

    pub(super) fn verify(&mut self, head: Head) {
        if self.verified.len() == VERIFIED_MAX {
            self.verified.pop_front();
        }
        self.verified.push_back(head);
    }
}

const VERIFIED_MAX: usize = 64;
