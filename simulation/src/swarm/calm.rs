//! Calm seeds: a home network with one fault at a time. After each episode the mesh settles and
//! must match the reference model.

use super::episodes::{Episode, Episodes, THEMES, probe_of};
use super::plan::{Plan, Topology, index, of, one_of};
use super::stage::Stage;
use crate::builder::section;
use crate::scenario::file::fault::Fault;
use crate::scenario::file::{MeshPart, PrefillPart, SplitPart};
use crate::scenario::values::{Span, Who};
use crate::{Nat, millis};
use messages::Micros;

/// A feature area for a calm seed. Focusing on a few makes rare sequences likely.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Theme {
    #[default]
    Answers,
    Queues,
    Lending,
    Waking,
    Conversations,
    Records,
    Members,
    Addresses,
    Models,
    Split,
    Apps,
}

impl Plan {
    /// Whether faults are sparse enough for the reference model to predict the outcome.
    #[must_use]
    pub const fn is_calm(&self) -> bool {
        self.seed.is_multiple_of(2)
    }

    /// Reduces the plan to a few fully connected nodes.
    pub(super) fn calmed(self) -> Self {
        let draw = &mut section(self.seed, "calm");
        let (providers, clients) = (one_of(draw, &[1, 2, 2, 2, 3]), one_of(draw, &[1, 1, 2]));
        let (nodes, first) = (providers + clients, index(draw, providers + clients));
        let engines = Vec::from_iter((first..first + providers).map(|it| it % nodes));
        // With a relay, the last node is behind its own NAT.
        let relay = of(draw, 200).then(|| millis(20));
        let boxes = relay.map(|_| (nodes - 1, Nat::PORT_RESTRICTED));
        Self {
            nodes,
            engines,
            second: self.second.into_iter().filter(|it| *it < nodes).collect(),
            late: Vec::new(),
            clocks: Vec::new(),
            boxes: Vec::from_iter(boxes),
            housed: Vec::new(),
            outer: Vec::new(),
            reflection: false,
            relay,
            degree: None,
            one_ticket: false,
            movers: (0..nodes).collect(),
            step: millis(one_of(draw, &[10, 20, 50])),
            topology: Topology::Full,
            rounds: 20 + draw.below(21),
            core: (0..nodes).collect(),
            ..self
        }
    }

    pub(super) fn themes(&self) -> Vec<Theme> {
        let draw = &mut section(self.seed, "themes");
        (0..=draw.below(2))
            .map(|_| one_of(draw, &THEMES).0)
            .collect()
    }

    /// Enables the actors needed by the seed's themes, and occasionally others.
    pub(super) fn add_calm_features(&self, mesh: &mut MeshPart) {
        let (draw, themes) = (&mut section(self.seed, "furniture"), self.themes());
        let mut has = |theme, chance| of(draw, chance) || themes.contains(&theme);
        mesh.lan = has(Theme::Waking, 300) | has(Theme::Addresses, 0);
        // Nodes need names to list members; either the LAN or the steward provides them.
        mesh.steward = has(Theme::Members, 200) | has(Theme::Split, 0) || !mesh.lan;
        mesh.placer = of(&mut section(self.seed, "placer"), 300);
        mesh.nostr = has(Theme::Addresses, 100).then_some(Span(millis(30)));
        let apps = if has(Theme::Apps, 150) {
            self.nodes.min(3)
        } else {
            0
        };
        mesh.apps = (0..apps).collect();
        let provider = self.engines.first().copied();
        mesh.scheduled = Vec::from_iter(provider.filter(|_| has(Theme::Models, 0)));
        let is_named = of(&mut section(self.seed, "group"), 500);
        let split = provider
            .filter(|_| has(Theme::Split, 0))
            .map(|node| SplitPart {
                node,
                with: Vec::from_iter(is_named.then_some((node + 1) % self.nodes)),
                by_name: false,
                layers: None,
            });
        mesh.split = Vec::from_iter(split);
        let token = Span(Micros(200));
        let readers = self.engines.iter().map(|&node| PrefillPart { node, token });
        mesh.prefill = readers
            .filter(|_| themes.contains(&Theme::Conversations))
            .collect();
        let has_queues = themes.contains(&Theme::Queues) && mesh.prefill.is_empty();
        mesh.slots = has_queues.then(|| one_of(draw, &[1, 2]));
        mesh.stun = themes.contains(&Theme::Addresses) && of(draw, 300);
    }

    pub(super) fn play_calmly(
        &self,
        stage: &mut Stage<'_>,
        watch: &mut dyn FnMut(&mut crate::Mesh),
    ) {
        let (draw, themes) = (&mut section(self.seed, "calm rounds"), self.themes());
        let mut episodes = Episodes::new(self.seed, &themes);
        for node in 0..self.nodes {
            let (node, ago) = (Who::Node(node), Span(crate::secs(600)));
            stage.act(Fault::Input { node, ago });
        }
        stage.wait(super::run::MEETING);
        themes.iter().for_each(|it| episodes.prepare(stage, *it));
        let of_themes = THEMES.iter().filter(|(it, _)| themes.contains(it));
        let kinds = Vec::from_iter(of_themes.flat_map(|(_, all)| *all).copied());
        let mut is_well = stage.settle();
        for _ in 0..self.rounds {
            if !is_well {
                return;
            }
            let kind = match draw.below(13) {
                0 => Episode::Crash,
                1 | 2 => Episode::Crashes,
                3 => Episode::Setting,
                4 => Episode::Probe,
                5 => one_of(draw, &[Episode::Silence, Episode::Marathon, Episode::Probe]),
                6 => Episode::Reopen,
                _ => one_of(draw, &kinds),
            };
            is_well = episodes.play(stage, kind);
            watch(&mut stage.run.mesh);
        }
        // Every feature must work at the end, regardless of earlier crashes.
        episodes.is_probing = true;
        let usual = [Episode::Reopen, Episode::Probe, Episode::Commands].into_iter();
        let mut last = usual.chain(themes.into_iter().filter_map(probe_of));
        let _ = is_well && last.all(|kind| episodes.play(stage, kind));
    }
}
