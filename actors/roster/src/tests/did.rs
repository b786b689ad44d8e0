//! Classifies the roster's effects. Tests that need the content use `Fixture::sent`.

use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Did {
    StartChild,
    StopChild,
    Watch,
    LoadRows,
    Write,
    Attach,
    SetRelays,
    RevokeAtRelays,
    Dial,
    Close,
    TellPublisher,
    TellSignaler,
    TellLink,
    TellServes,
    TellOffers,
    TellLoad,
    Introduce,
    Revoke,
    Admit,
    Reject,
    Defer,
    Cut,
    Moved,
    Release,
    Prove,
    Refuse,
    Reply,
    ReportRemoved,
    TellRouter,
    TellMembers,
    Confirm,
    NoProof,
    Renew,
    TellCredential,
}

impl Did {
    /// `None` for observer facts, and for membership changes, which the fixture checks itself.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the messages that a roster sends"
    )]
    pub(super) fn of(effect: &Effect) -> Option<Self> {
        Some(match effect {
            Effect::Start(_) => StartChild,
            Effect::Stop(..) => StopChild,
            Effect::Watch(_) => Watch,
            Effect::Unwatch(_) => panic!("a roster ends no watch"),
            Effect::Tell(message) => match message {
                Message::Store(store::Command::Load(_)) => LoadRows,
                Message::Store(store::Command::Commit { .. }) => Write,
                Message::Transport(transport::Command::Attach(_)) => Attach,
                Message::Transport(transport::Command::Relays { .. }) => SetRelays,
                Message::Transport(transport::Command::Revoked { .. }) => RevokeAtRelays,
                Message::Transport(transport::Command::Dial { .. }) => Dial,
                Message::Transport(transport::Command::Close { .. }) => Close,
                Message::Publisher(..) => TellPublisher,
                Message::Signaler(..) => TellSignaler,
                Message::Session(_, _, input) => match input {
                    peer_session::Input::Link { .. } => TellLink,
                    peer_session::Input::Serves(..) => TellServes,
                    peer_session::Input::Offers(_) => TellOffers,
                    peer_session::Input::Load(_) => TellLoad,
                    peer_session::Input::Introduce(_) => Introduce,
                    peer_session::Input::Revoke(_) => Revoke,
                    peer_session::Input::Verdict(Verdict::Admit { .. }) => Admit,
                    peer_session::Input::Verdict(Verdict::Deny(_)) => Reject,
                    peer_session::Input::Verdict(Verdict::Unknown) => Defer,
                    peer_session::Input::Cut(_) => Cut,
                    peer_session::Input::Moved => Moved,
                    peer_session::Input::Release => Release,
                    peer_session::Input::Gossip(_) => Prove,
                    peer_session::Input::Renew(_) | peer_session::Input::Countersign(_) => Renew,
                    peer_session::Input::Credential(_) => TellCredential,
                    other => panic!("a message that no roster sends: {other:?}"),
                },
                Message::Control(control::Command::Answer { answer, .. }) => match &**answer {
                    control::Answer::Refused(_) => Refuse,
                    _ => Reply,
                },
                Message::Control(control::Command::Removed(_)) => ReportRemoved,
                Message::Router(_) => TellRouter,
                Message::Observer(observer::Input::Fact(..)) => return None,
                Message::GossipStore(_, gossip_store::Input::Members(_)) => TellMembers,
                Message::GossipStore(_, gossip_store::Input::Confirmed(_)) => Confirm,
                Message::GossipStore(_, gossip_store::Input::NotConfirmed { .. }) => NoProof,
                Message::GossipStore(
                    _,
                    gossip_store::Input::Member(..)
                    | gossip_store::Input::NotMember(_)
                    | gossip_store::Input::Evicted(..)
                    | gossip_store::Input::Revoked(_),
                ) => return None,
                other => panic!("a message that no roster sends: {other:?}"),
            },
        })
    }
}
