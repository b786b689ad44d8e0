//! Bug injection hooks that rewrite effects and actor views.

use crate::drivers::DriverOut;
use crate::event::NodeIndex;
use crate::world::World;
use kernel::{Effect, View};
use messages::Address;

type EffectHook = Box<dyn FnMut(NodeIndex, Address, Effect) -> Vec<Effect>>;
type ViewHook = Box<dyn Fn(NodeIndex, Address, View) -> View>;

/// The bugs injected into a world.
#[derive(Default)]
pub(crate) struct Plants {
    /// Rewrites the effects of a driver or machine.
    pub(crate) hands: Option<EffectHook>,
    /// Rewrites an actor's view.
    pub(crate) mirrors: Option<ViewHook>,
}

impl World {
    pub(crate) fn tampered_view(&self, node: NodeIndex, who: Address, view: View) -> View {
        match &self.plants.mirrors {
            Some(mirrors) => mirrors(node, who, view),
            None => view,
        }
    }

    pub(crate) fn tampered_out(&mut self, node: NodeIndex, mut out: DriverOut) -> DriverOut {
        if let Some(hands) = &mut self.plants.hands {
            let effects = std::mem::take(&mut out.effects).into_iter();
            let effects = effects.flat_map(|(from, effect)| {
                let effects = hands(node, from, effect);
                effects.into_iter().map(move |effect| (from, effect))
            });
            out.effects = effects.collect();
        }
        out
    }

    pub(crate) fn tampered_effects(
        &mut self,
        node: NodeIndex,
        who: Address,
        effects: Vec<Effect>,
    ) -> Vec<Effect> {
        match &mut self.plants.hands {
            Some(hands) => effects
                .into_iter()
                .flat_map(|effect| hands(node, who, effect))
                .collect(),
            None => effects,
        }
    }
}
