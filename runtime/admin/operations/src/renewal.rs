//! New tickets for members, and the revocation of old ones: the steward's work.

use crate::error::Error;
use crate::node::Node;
use messages::ports::control::Answer;
use messages::steward::{self, Change, RENEWALS_MAX, REVOCATIONS_MAX, Renewal, Report};
use messages::{Branch, List, Message, NetworkId, TicketKey};

/// Splits a change into those that the steward takes. No revocation comes before the last renewal.
fn parts(network: NetworkId, renewals: &[Renewal], revocations: &[TicketKey]) -> Vec<Change> {
    let change = |renewals: &[Renewal], revocations: &[TicketKey]| Change {
        network,
        renewals: List::truncated(renewals.iter().cloned()),
        revocations: List::truncated(revocations.iter().copied()),
    };
    let (mut first, mut last) = (
        renewals.chunks(RENEWALS_MAX),
        revocations.chunks(REVOCATIONS_MAX),
    );
    let both = change(
        first.next_back().unwrap_or_default(),
        last.next().unwrap_or_default(),
    );
    let (first, last) = (
        first.map(|it| change(it, &[])),
        last.map(|it| change(&[], it)),
    );
    first.chain([both]).chain(last).collect()
}

/// Gives members new tickets, and then revokes these. The report has an entry for each renewal.
pub(crate) fn change_members(
    node: &Node,
    network: NetworkId,
    renewals: &[Renewal],
    revocations: &[TicketKey],
) -> Result<Report, Error> {
    let mut whole = Report::default();
    for change in parts(network, renewals, revocations) {
        let report = ask_steward(node, change)?;
        whole.renewals.extend(report.renewals);
        whole.is_unsaved |= report.is_unsaved;
    }
    Ok(whole)
}

fn ask_steward(node: &Node, change: Change) -> Result<Report, Error> {
    // The steward would wait for the roster of a network that does not exist. That of a known
    // network may be restarting.
    let mut actors = node.actors()?.port()?.directory().addresses().into_iter();
    if !actors.any(|who| who.profile().supervisor == Branch::Network(change.network)) {
        return Err(steward::Error::NoNetwork.into());
    }
    let revocations = change.revocations.clone();
    let input = |query| Message::Steward(steward::Input::Change(query, Box::new(change)));
    let Answer::Steward(answer) = node.ask(input)? else {
        return Err(Error::OtherAnswer);
    };
    let report = (*answer)?;
    for ticket in revocations.iter() {
        node.log(format_args!("revokes the invitation {ticket}"));
    }
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::roster::Offer;
    use messages::{Name, NodeId};

    #[test]
    fn a_large_change_is_split_with_all_renewals_before_the_first_revocation() {
        let renewal = Renewal {
            node: NodeId([1; 32]),
            held: Some(TicketKey([3; 32])),
            person: Name::new(&"x".repeat(Name::BYTES_MAX)),
            expires: Some(messages::Wall(u64::MAX)),
            offer: Offer::Replacement(NodeId([1; 32])),
        };
        let sizes = |renewals, revocations| {
            let renewals = vec![renewal.clone(); renewals];
            let all = parts(
                NetworkId([1; 32]),
                &renewals,
                &vec![TicketKey([2; 32]); revocations],
            );
            Vec::from_iter(
                all.iter()
                    .map(|it| (it.renewals.len(), it.revocations.len())),
            )
        };
        assert_eq!(sizes(0, 1), [(0, 1)]);
        assert_eq!(sizes(24, 64), [(24, 64)]);
        assert_eq!(sizes(50, 70), [(24, 0), (24, 0), (2, 64), (0, 6)]);
    }
}
