//! Which computers share a model, and with what context.

use crate::cuts::{self, ABOUT, Division, Seat};
use crate::memory::{Sizes, sum};
use messages::Micros;
use messages::splitter::{Costs, HELPERS_MAX, Requirements, SplitPlan};
use messages::wire::stage::{Offer, Span, Stage};

/// The arithmetic of a model with these costs.
#[derive(Clone, Copy, Debug)]
pub struct Planner<'a>(pub &'a Costs);

/// A computer that offers memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Helper {
    /// What it has.
    pub offer: Offer,
    /// The time that a row takes from it, with the way there.
    pub trip: Micros,
}

/// The part of one helper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// Its index among the helpers that were given.
    pub helper: usize,
    /// What it loads. The length of the file is not filled in.
    pub stage: Stage,
    /// Bytes of memory that this takes when the context is full.
    pub bytes: u64,
}

/// Why the computers cannot hold a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The owner has no room even for the fewest layers, which take so many bytes.
    Owner(u64),
    /// The helpers need at least so many bytes, for what the owner has no room for.
    Helpers(u64),
}

impl Helper {
    const fn has_model(&self) -> bool {
        self.offer.holdings.has_model
    }

    /// Whether it has the file of a stage with these layers.
    #[must_use]
    pub fn holds(&self, span: Span) -> bool {
        self.has_model() || self.offer.holdings.fetched == Some(span)
    }
}

impl Planner<'_> {
    /// Bytes that a helper takes for a stage when its context is full.
    #[must_use]
    pub fn helper(&self, stage: Stage, is_gpu: bool) -> u64 {
        let sizes = Sizes::new(self.0, stage);
        sum([sizes.layers(stage.span), sizes.helper(is_gpu)])
    }

    /// The plan with the fewest helpers. It takes the fastest of them that hold a useful context,
    /// and then the longest context that they hold. Earlier helpers win a tie.
    ///
    /// # Errors
    /// Who lacks memory.
    pub fn plan(
        &self,
        wanted: Requirements,
        owner: Offer,
        helpers: &[Helper],
    ) -> Result<(SplitPlan, Vec<Share>), Shortage> {
        let all = Vec::from_iter(settings(wanted).map(|stage| Sizes::new(self.0, stage)));
        let task = |sizes| Task {
            sizes,
            range: Span::between(0, self.count()),
            owner: Some(owner),
            helpers,
            may_fetch: true,
        };
        let is_floor = |it: &&Sizes<'_>| {
            it.stage.snapshots == 0 && (wanted.keeps_context || it.stage.context <= CONTEXT_USEFUL)
        };
        let team = (1..=HELPERS_MAX).find_map(|count| {
            let mut floors = all.iter().filter(is_floor);
            floors.find_map(|sizes| task(sizes).best_team(count))
        });
        let planned = team.and_then(|team| {
            let mut tasks = all.iter().map(task);
            tasks.find_map(|task| Some((task.sizes, task.divide(&team)?)))
        });
        let Some((sizes, (shares, token))) = planned else {
            return Err(self.shortage(all.last(), owner, helpers));
        };
        let cut = shares.last().map_or(0, |last| last.stage.span.end());
        let own = sizes.layers(Span::between(cut, self.count()));
        let plan = SplitPlan {
            stage: Stage {
                span: Span::between(0, cut),
                ..sizes.stage
            },
            owner: sum([own, sizes.owner(owner.is_gpu)]),
            network: None,
            helpers: u32::try_from(shares.len()).unwrap_or(u32::MAX),
            token,
        };
        Ok((plan, shares))
    }

    /// Divides the layers of a stage among the fewest helpers that hold them, `most` at most.
    #[must_use]
    pub fn cover(
        &self,
        stage: Stage,
        helpers: &[Helper],
        most: usize,
        may_fetch: bool,
    ) -> Option<Vec<Share>> {
        let task = Task {
            sizes: &Sizes::new(self.0, stage),
            range: stage.span,
            owner: None,
            helpers,
            may_fetch,
        };
        let team = (1..=most).find_map(|count| task.best_team(count))?;
        task.divide(&team).map(|(shares, _)| shares)
    }

    fn count(&self) -> u32 {
        u32::try_from(self.0.layers.len()).unwrap_or(u32::MAX)
    }

    fn shortage(&self, least: Option<&Sizes<'_>>, owner: Offer, helpers: &[Helper]) -> Shortage {
        let (period, mut own) = (self.0.period.max(1), u64::MAX);
        let Some(sizes) = least else {
            return Shortage::Owner(own);
        };
        for cut in (period..self.count()).step_by(period as usize) {
            let layers = sizes.layers(Span::between(cut, self.count()));
            own = sum([layers, sizes.owner(owner.is_gpu)]);
            if own <= owner.room {
                let overheads = helpers.iter().map(|it| sizes.helper(it.offer.is_gpu));
                let layers = sizes.layers(Span::between(0, cut));
                return Shortage::Helpers(sum(overheads.chain([layers])));
            }
        }
        Shortage::Owner(own)
    }
}

/// Layers that are to be divided. A team is a list of indexes of helpers.
struct Task<'a> {
    sizes: &'a Sizes<'a>,
    range: Span,
    /// The owner, if it takes the last of them.
    owner: Option<Offer>,
    helpers: &'a [Helper],
    may_fetch: bool,
}

impl Task<'_> {
    /// The fastest team of this size. One that must fetch has to be clearly faster.
    fn best_team(&self, size: usize) -> Option<Vec<usize>> {
        let count = self.helpers.len().min(CANDIDATES_MAX);
        let sets = (0..1_u32 << count).filter(|set| set.count_ones() as usize == size);
        let teams = sets.map(|set| Vec::from_iter((0..count).filter(|at| (set >> at) & 1 == 1)));
        let timed = teams.filter_map(|team| {
            let (seats, Division { spans, time }) = self.arrange(&team)?;
            let shares = seats.iter().zip(spans);
            let shares = shares.filter_map(|(seat, span)| Some((seat.helper?, span)));
            let fetching = shares.filter(|(at, span)| !self.helpers[*at].holds(*span));
            let penalties = fetching.map(|_| (time / ABOUT).max(1));
            Some((sum(penalties.chain([time])), team))
        });
        timed.min().map(|(_, team)| team)
    }

    /// The shares of a team in their order, and the time of a token.
    fn divide(&self, team: &[usize]) -> Option<(Vec<Share>, Micros)> {
        let (seats, fastest) = self.arrange(team)?;
        let division = cuts::balanced(self.sizes, self.range, &seats, fastest);
        let share = |(seat, span): (&Seat, Span)| {
            Some(Share {
                helper: seat.helper?,
                stage: Stage {
                    span,
                    ..self.sizes.stage
                },
                bytes: sum([self.sizes.layers(span), seat.overhead]),
            })
        };
        let shares = seats.iter().zip(division.spans).filter_map(share);
        Some((shares.collect(), Micros(division.time)))
    }

    /// Puts a team in order. Helpers keep the stages that they have fetched, if that is possible.
    fn arrange(&self, team: &[usize]) -> Option<(Vec<Seat>, Division)> {
        let mut seats = Vec::from_iter(team.iter().map(|at| self.seat(*at)));
        seats.sort_by_key(|seat| seat.pinned);
        let (pinned, free): (Vec<Seat>, Vec<Seat>) =
            seats.iter().partition(|seat| seat.pinned.is_some());
        let fetches = |seat: &Seat| seat.helper.is_some_and(|at| !self.helpers[at].has_model());
        if !self.may_fetch && free.iter().any(fetches) {
            return None;
        }
        let gaps = (0..=pinned.len()).rev().filter(|_| !pinned.is_empty());
        let keeping = gaps.map(|at| [&pinned[..at], &free, &pinned[at..]].concat());
        seats.iter_mut().for_each(|seat| seat.pinned = None);
        let anew = (self.may_fetch || pinned.is_empty()).then_some(seats);
        keeping.chain(anew).find_map(|mut seats| {
            seats.extend(self.owner.map(|offer| self.owners_seat(offer)));
            let division = cuts::fastest(self.sizes, self.range, &seats)?;
            Some((seats, division))
        })
    }

    fn seat(&self, at: usize) -> Seat {
        let helper = &self.helpers[at];
        let is_of_use = |span: &Span| self.range.contains(*span) && !helper.has_model();
        Seat {
            helper: Some(at),
            offer: helper.offer,
            overhead: self.sizes.helper(helper.offer.is_gpu),
            delay: helper.trip.0,
            pinned: helper.offer.holdings.fetched.filter(is_of_use),
        }
    }

    fn owners_seat(&self, offer: Offer) -> Seat {
        Seat {
            helper: None,
            offer,
            overhead: self.sizes.owner(offer.is_gpu),
            delay: cuts::time(self.sizes.costs.head, offer.speed),
            pinned: None,
        }
    }
}

/// The caches to try, the largest first. Snapshots never cost a part of the context.
fn settings(wanted: Requirements) -> impl Iterator<Item = Stage> {
    let longest = if wanted.keeps_context {
        wanted.context
    } else {
        wanted.context.min(CONTEXT_MOST)
    };
    let shorter = move |context: &u32| {
        let may_shrink = !wanted.keeps_context && *context > CONTEXT_LEAST;
        may_shrink.then(|| (context / 2).max(CONTEXT_LEAST))
    };
    std::iter::successors(Some(longest), shorter).flat_map(move |context| {
        let snapshots = Some(wanted.snapshots).filter(|it| *it > 0);
        snapshots
            .into_iter()
            .chain([0])
            .map(move |snapshots| Stage {
                context,
                slots: wanted.slots,
                exact: wanted.exact,
                snapshots,
                ..Stage::default()
            })
    })
}

/// The helpers that a plan chooses from. It tries every team, and these make a thousand.
pub const CANDIDATES_MAX: usize = 10;
/// The context that nobody chose. A longer one would take memory that a helper's user may need.
const CONTEXT_MOST: u32 = 32_768;
/// Faster helpers are not worth a context that is shorter than this.
const CONTEXT_USEFUL: u32 = 8_192;
/// A shorter context is of no use for chats.
pub const CONTEXT_LEAST: u32 = 2_048;
