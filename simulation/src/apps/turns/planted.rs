//! Tests that the fake drivers report unauthorised tool calls, with no false positives.

use super::{Record, TurnAction};
use crate::tests::met;
use crate::{Mesh, secs};
use turns::Rule;

/// The user approves the first call. `bug` corrupts the drivers' record after each event.
fn check(sentence: &str, bug: fn(&mut Record)) {
    for planted in [false, true] {
        let mut builder = Mesh::seed(1).nodes(2).engines(&[1]).checked();
        builder.add_turns(&[0]);
        let mut mesh = met(builder);
        let desk = mesh.world.plan.apps.desks[&0].clone();
        mesh.act_on_turns(0, &TurnAction::Ask { chat: 1, rounds: 1 });
        assert!(mesh.run_until(secs(10), |mesh| {
            let mut all = mesh.running_turns(0).into_iter();
            all.any(|it| {
                mesh.actor(0, it.1)
                    .is_some_and(|it| it.proposal().is_some())
            })
        }));
        mesh.act_on_turns(0, &TurnAction::Approve(true));
        mesh.run_until(secs(2), |_| {
            if planted {
                desk.state().turns.values_mut().for_each(bug);
            }
            false
        });
        let found = format!("{:?}", mesh.violations());
        assert_eq!(found.contains(sentence), planted, "{found}");
        if !planted {
            mesh.assert_clean();
            assert_eq!(desk.state().turns[&0].ran.len(), 1);
        }
    }
}

#[test]
fn detects_unapproved_call() {
    check("without a permission", |it| it.approved.clear());
}

#[test]
fn detects_duplicate_call() {
    check("runs twice", |it| _ = it.ran.insert(0));
}

#[test]
fn detects_call_to_disabled_tool() {
    check("its tool is off", |it| it.unticked_from = Some(0));
}

#[test]
fn detects_lost_acknowledged_draft() {
    check("not on the disk", |it| {
        it.draft = it.draft.take().map(|it| " ".repeat(it.len()));
    });
}

#[test]
fn detects_ignored_denial() {
    check("it is denied", |it| {
        it.checked
            .iter_mut()
            .for_each(|it| it.1 = Some(Rule::Refuse));
    });
}

#[test]
fn detects_call_without_permission_check() {
    check("without a check", |it| it.checked = None);
}
