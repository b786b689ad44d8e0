//! The builds and back ends whose results a provider uses without computing them again. Pure.

use crate::layers::Head;
use messages::Digest;
use std::collections::VecDeque;

#[derive(Debug)]
pub(crate) struct Origins {
    own: u64,
    /// Results that agreed with this computer's, oldest first.
    verified: VecDeque<Head>,
    /// Origins that have disagreed. A faulty back end may well be right for another batch.
    faulty: VecDeque<u64>,
}

impl Origins {
    pub(crate) fn new(build: &str) -> Self {
        Self {
            own: Digest::of("mesh-node origin", &[build.as_bytes()]).short(),
            verified: VecDeque::new(),
            faulty: VecDeque::new(),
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

    /// Takes the result of a comparison. Returns whether the origin is trusted now.
    pub(super) fn judge(&mut self, head: Head, agrees: bool) -> bool {
        if self.faulty.contains(&head.origin) {
            return false;
        }
        if agrees {
            remember(&mut self.verified, head);
        } else {
            self.verified.retain(|it| it.origin != head.origin);
            remember(&mut self.faulty, head.origin);
        }
        agrees
    }
}

fn remember<T>(all: &mut VecDeque<T>, new: T) {
    if all.len() == REMEMBERED_MAX {
        all.pop_front();
    }
    all.push_back(new);
}

const REMEMBERED_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_that_has_disagreed_is_never_trusted_again() {
        let (mut origins, head) = (Origins::new("own"), |layers| Head { layers, origin: 7 });
        assert!(origins.judge(head(2), true) && origins.trusts(head(1)));
        assert!(!origins.judge(head(3), false) && !origins.judge(head(2), true));
        assert!(!origins.trusts(head(1)));
    }
}
