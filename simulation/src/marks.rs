//! Tracks which coverage marks (`kernel::sometimes!`) were reached by runs on this thread.
//!
//! A campaign is a set of runs that must together reach every mark. Call [`reset`] first and
//! [`Coverage::collect`] after each world, then check [`Coverage::failures`]. The catalogue lists
//! each unreachable mark with a reason.

use std::cmp::Reverse;
use std::collections::BTreeMap;

pub use kernel::marks::{reset, seen};

/// The list of marks, checked against the sources by `cargo run -p xtask -- marks`.
const CATALOGUE: &str = include_str!("../marks.txt");

/// Returns every mark in the sources, with a reason if it is exempt from coverage.
#[must_use]
pub fn catalogue() -> BTreeMap<&'static str, Option<&'static str>> {
    let lines = CATALOGUE
        .lines()
        .filter(|line| !line.starts_with('#') && !line.is_empty());
    lines
        .map(|line| match line.split_once('\t') {
            Some((name, why)) => (name, Some(why)),
            None => (line, None),
        })
        .collect()
}

/// The marks reached by a campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    seen: BTreeMap<&'static str, Sighting>,
}

/// Hit statistics for one mark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The total number of hits.
    pub times: u64,
    /// The number of worlds that reached the mark.
    pub worlds: u64,
    /// The first such world in campaign order.
    pub first: Place,
}

/// Identifies a world within a campaign.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The campaign part and seed, which define the order.
    pub number: (usize, u64),
    /// The display name.
    pub name: String,
}

impl Coverage {
    /// Records and clears the marks that this thread has reached since [`reset`], attributing them
    /// to `world`. Worlds may be added in any order.
    pub fn collect(&mut self, world: &Place) {
        for (name, times) in seen() {
            let sighting = self.seen.entry(name).or_insert_with(|| Sighting {
                times: 0,
                worlds: 0,
                first: world.clone(),
            });
            sighting.times += times;
            sighting.worlds += 1;
            if *world < sighting.first {
                sighting.first = world.clone();
            }
        }
        reset();
    }

    /// The marks reached, with their statistics.
    #[must_use]
    pub const fn seen(&self) -> &BTreeMap<&'static str, Sighting> {
        &self.seen
    }

    /// The marks reached, rarest first: by fewest worlds, then by latest first hit.
    #[must_use]
    pub fn rarest(&self) -> Vec<(&'static str, &Sighting)> {
        let mut all: Vec<_> = self.seen.iter().map(|(name, it)| (*name, it)).collect();
        all.sort_by_key(|(_, it)| (it.worlds, Reverse(it.first.number)));
        all
    }

    /// Returns an error for each required mark that was missed and each exempt mark that was
    /// reached.
    #[must_use]
    pub fn failures(&self, catalogue: &BTreeMap<&str, Option<&str>>) -> Vec<String> {
        let wrong = |(name, why): (&&str, &Option<&str>)| match (why, self.seen.get(*name)) {
            (None, None) => Some(format!("no run came to the mark `{name}`")),
            (Some(why), Some(it)) => Some(format!(
                "the mark `{name}` was seen {} times: strike its reason, `{why}`",
                it.times
            )),
            (None, Some(_)) | (Some(_), None) => None,
        };
        catalogue.iter().filter_map(wrong).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(part: usize, seed: u64) -> Place {
        Place {
            number: (part, seed),
            name: format!("part {part}, seed {seed}"),
        }
    }

    #[test]
    fn keeps_earliest_world_and_sorts_rarest_first() {
        reset();
        let mut coverage = Coverage::default();
        for (part, seed, marks) in [
            (1, 5, &["late", "often"][..]),
            (0, 9, &["often", "often", "early"]),
            (1, 4, &["late"]),
        ] {
            for mark in marks {
                kernel::marks::reached(mark);
            }
            coverage.collect(&place(part, seed));
        }
        let rarest = coverage.rarest();
        let told = rarest
            .iter()
            .map(|(name, it)| (*name, it.worlds, it.times, it.first.number));
        assert_eq!(
            told.collect::<Vec<_>>(),
            [
                ("early", 1, 1, (0, 9)),
                ("late", 2, 2, (1, 4)),
                ("often", 2, 3, (0, 9)),
            ]
        );
    }

    #[test]
    fn reports_missed_marks_and_stale_exemptions() {
        reset();
        kernel::marks::reached("seen");
        kernel::marks::reached("seen");
        kernel::marks::reached("seen against all reason");
        let mut coverage = Coverage::default();
        coverage.collect(&place(0, 7));
        assert_eq!(seen().len(), 0, "it is counted once");
        assert_eq!(coverage.seen()["seen"].times, 2);
        let catalogue = BTreeMap::from([
            ("seen", None),
            ("not seen", None),
            ("not to be seen", Some("it is dark")),
            ("seen against all reason", Some("it is dark")),
        ]);
        let vain = "the mark `seen against all reason` was seen 1 times: strike its reason, \
                    `it is dark`";
        let said = coverage.failures(&catalogue);
        assert_eq!(said, ["no run came to the mark `not seen`", vain]);
    }
}
