//! Whose limits a member's invitees use, and how an owner gives them their own.

use crate::client::Client;
use messages::roster::Offer;
use messages::steward::{Renewal, Renewed};
use messages::{MemberFact, MembersFact, Name, NetworkId};

/// The member whose account a computer uses: the one that an owner invited.
pub(crate) fn payer<'a>(fact: &'a MembersFact, member: &'a MemberFact) -> &'a MemberFact {
    let host_of = |guest: &&MemberFact| {
        let invited = |own| guest.basis.own != Some(own) && guest.basis.depends_on(own);
        (fact.members.iter()).find(|it| it.basis.own.is_some_and(invited))
    };
    let hosts = std::iter::successors(Some(member), host_of);
    hosts.take(fact.members.len()).last().unwrap_or(member)
}

impl Client {
    /// Moves the invitee of this name to an account of their own, after the user has set a limit
    /// for them. Returns a warning if somebody of that name stays on another account.
    pub(crate) fn give_account(&self, name: &Name) -> Option<String> {
        let snapshot = self.snapshot().ok()?.snapshot;
        let all = snapshot.members();
        let warnings = all.filter_map(|(network, fact)| self.give_account_in(network, fact, name));
        Vec::from_iter(warnings).pop()
    }

    fn give_account_in(
        &self,
        network: NetworkId,
        fact: &MembersFact,
        name: &Name,
    ) -> Option<String> {
        let named = Vec::from_iter(fact.members.iter().filter(|it| it.person.folded() == *name));
        let first = named
            .iter()
            .find(|it| payer(fact, it).person.folded() != *name)?;
        let host = &payer(fact, first).person;
        let warning = format!(
            "Somebody called {name} was invited by a member, and counts against the limit of \
             {host}."
        );
        // Anybody who may invite can choose this name, so it must stand for one invitation.
        let is_one = named.iter().all(|it| it.basis.own == first.basis.own);
        if !is_one || !fact.members.first()?.rank.is_owner() {
            return Some(format!(
                "{warning} An invitation from an owner gives them their own."
            ));
        }
        let renewals = named
            .iter()
            .map(|it| Renewal::of(it, Offer::OwnAccount(it.node)));
        let report = self.change_members(network, &Vec::from_iter(renewals), &[]);
        let is_taken = report.is_ok_and(|it| it.renewals.iter().all(|it| *it == Renewed::Taken));
        (!is_taken).then(|| format!("{warning} To change that, invite them yourself."))
    }
}
