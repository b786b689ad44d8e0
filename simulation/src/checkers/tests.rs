//! Each checker must catch a bug injected into the simulated environment, and report nothing when
//! the same run has no bug.

mod acknowledgements;
mod apps;
mod audience;
mod caches;
mod connected;
mod downloads;
mod flows;
mod jobs;
mod lending;
mod library;
mod limits;
mod membership;
mod placement;
pub(crate) mod plant;
mod prefill;
mod processes;
mod reference;
mod removals;
mod splits;
mod supervision;
mod wasted_work;
pub(crate) mod wiring;

use crate::{Mesh, MeshBuilder, secs};
use kernel::Effect;
use messages::{Address, Message, Micros};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Builds a connected mesh with an engine on node 0.
fn met(builder: MeshBuilder) -> Mesh {
    let mut mesh = builder.engines(&[0]).checked().build();
    mesh.run_for(secs(2));
    mesh
}

/// Installs a hook that rewrites the effects of drivers and machines.
pub(crate) fn hands(
    mesh: &mut Mesh,
    hands: impl FnMut(usize, Address, Effect) -> Vec<Effect> + 'static,
) {
    mesh.world.plants.hands = Some(Box::new(hands));
}

/// Rewrites the messages of drivers and machines. A message is dropped if `change` returns false.
pub(crate) fn intercept(
    mesh: &mut Mesh,
    mut change: impl FnMut(usize, Address, &mut Message) -> bool + 'static,
) {
    hands(mesh, move |node, who, mut effect| {
        let is_kept = match &mut effect {
            Effect::Tell(message) => change(node, who, message),
            Effect::Start(_) | Effect::Stop(..) | Effect::Watch(_) | Effect::Unwatch(_) => true,
        };
        Vec::from_iter(is_kept.then_some(effect))
    });
}

/// Asserts that the checker's first violation contains `sentence`.
fn caught(mesh: &Mesh, checker: &str, sentence: &str) {
    let found = mesh.violations().iter().find(|it| it.checker == checker);
    let said = found.map(ToString::to_string).unwrap_or_default();
    assert!(
        said.contains(sentence),
        "{said:?} of {:#?}",
        mesh.violations()
    );
}

/// Runs for `span`, then asserts the violation.
fn caught_after(mesh: &mut Mesh, span: Micros, checker: &str, sentence: &str) {
    mesh.run_for(span);
    caught(mesh, checker, sentence);
}

/// Asserts the violation if the bug is planted, and a clean run otherwise.
fn caught_if(planted: bool, mesh: &Mesh, checker: &str, sentence: &str) {
    match planted {
        true => caught(mesh, checker, sentence),
        false => mesh.assert_clean(),
    }
}

#[test]
fn assert_clean_requires_checked_mesh() {
    let mesh = Mesh::seed(1).build();
    let text = catch_unwind(AssertUnwindSafe(|| mesh.assert_clean())).unwrap_err();
    let text = text.downcast_ref::<String>().unwrap();
    assert!(text.contains("build the mesh with `.checked()`"), "{text}");
}
