//! New tickets for members, and the revocation of old ones: the steward's work.

use crate::client::Client;
use crate::error::Error;
use driver_control::{Request, Response};
use messages::roster::{AdminRequest, Offer};
use messages::steward::{Change, RENEWALS_MAX, REVOCATIONS_MAX, Renewal, Renewed, Report};
use messages::{List, MemberFact, NetworkId, Rank, Ticket, TicketKey};
use std::time::Duration;

/// Three round trips over a relay, and a report of a large network.
const RENEW_WAIT: Duration = Duration::from_secs(4);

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

impl Client {
    /// Gives members new tickets, and then revokes these. The report has an entry for each renewal.
    pub fn change_members(
        &self,
        network: NetworkId,
        renewals: &[Renewal],
        revocations: &[TicketKey],
    ) -> Result<Report, Error> {
        let mut whole = Report::default();
        for change in parts(network, renewals, revocations) {
            let report = match self.ask(&Request::ChangeMembers(Box::new(change.clone()))) {
                Ok(Response::MembersChanged(answer)) => answer?,
                Ok(_) => return Err(Error::OtherAnswer),
                // Only a node of an earlier release refuses the request itself.
                Err(Error::Refused(_)) => self.change_without_steward(&change)?,
                Err(error) => return Err(error),
            };
            whole.renewals.extend(report.renewals);
            whole.is_unsaved |= report.is_unsaved;
        }
        Ok(whole)
    }

    /// An earlier release makes no replacements, and its usual invitation may promote a member.
    fn ticket_without_steward(&self, network: NetworkId, it: &Renewal) -> Result<Ticket, Error> {
        if !matches!(it.offer, Offer::Replacement(_)) {
            return self.new_ticket(network, it.person.clone(), it.expires, it.offer);
        }
        let known = self.network(network)?;
        let is_controller = |of: &MemberFact| of.node == it.node && of.rank == Rank::Controller;
        let request = Request::TicketNew {
            network: Some(network),
            name: it.person.to_string(),
            expires: it.expires,
            controls: known.me.rank.is_owner() && known.others().iter().any(is_controller),
        };
        let Response::Ticket(text) = self.ask(&request)? else {
            return Err(Error::OtherAnswer);
        };
        Ok(Ticket::parse(&text)?)
    }

    /// The steward's steps, for a node that has not been restarted since an update.
    fn change_without_steward(&self, change: &Change) -> Result<Report, Error> {
        let (network, mut report) = (change.network, Report::default());
        for it in change.renewals.iter() {
            let made = self.ticket_without_steward(network, it)?;
            let (peer, ticket) = (it.node, made.to_string());
            let request = AdminRequest::Renew { peer, ticket };
            let has_it = |it: &MemberFact| it.node == peer && it.basis.depends_on(made.key());
            let is_taken = self.order(&Request::Roster { network, request }).is_ok() && {
                let taken = self.wait(RENEW_WAIT, |_, snapshot| {
                    let (_, fact) = snapshot.members().find(|(of, _)| *of == network)?;
                    fact.members.iter().any(has_it).then_some(())
                });
                taken?.is_some()
            };
            report.renewals.push(if is_taken {
                Renewed::Taken
            } else {
                Renewed::Away(made.to_string())
            });
        }
        for ticket in change.revocations.iter().copied() {
            let network = Some(network);
            report.is_unsaved |= !self.store(&Request::TicketRevoke { network, ticket })?;
        }
        Ok(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
            for change in &all {
                let request = Request::ChangeMembers(Box::new(change.clone()));
                driver_control::Question::new(&request).unwrap();
            }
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
