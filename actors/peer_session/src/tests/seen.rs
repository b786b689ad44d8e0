//! A simplified form of session effects for assertions, named by recipient and message.

use super::*;
use messages::Refusal;

/// An effect, without the ids and payloads that most tests do not care about.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Seen {
    SendGreeting,
    SendAnswer,
    SendProof,
    SendAdmit,
    SendDeny(Deny),
    SendPing,
    SendPong,
    SendIntroductions,
    SendLoad,
    SendRevoke,
    SendLeave(bool),
    SendGossip,
    SendDuplicate,
    SendRoom,
    SendWake,
    SendRenew,
    RosterRenewed,
    SendPermit,
    SendNotUnderstood,
    WorkerPermit,
    CloseLink,
    OpenStream,
    RouterPeer(Contact),
    RouterPeerGone,
    RouterRoom,
    RouterNoRoom,
    WakerAsked,
    RosterJudge,
    RosterInUse,
    RosterActive,
    RosterEnded(Ended),
    RosterIntroduced,
    RosterRevoked,
    RosterLinkUp,
    RosterDuplicate,
    StoreActive,
    StoreGone,
    StoreHeard,
    ObserverForget,
    StreamServe,
    StreamRefuse(Refusal),
    StreamCancel,
    WorkerJob,
    ProxyOpened,
    ProxyNotOpened(NotOpened),
    ProxySilent,
    Watch,
    Stop,
}

impl Seen {
    /// Omits observer facts, which the tests in `report` cover.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the effects that a session has"
    )]
    pub(super) fn of(effect: &Effect) -> Option<Self> {
        let message = match effect {
            Effect::Tell(message) => message,
            Effect::Watch(_) => return Some(Watch),
            Effect::Stop(..) => return Some(Stop),
            other => panic!("no session does this: {other:?}"),
        };
        Some(match message {
            Message::Transport(transport::Command::Send { frame, .. }) => Self::sending(frame),
            Message::Transport(transport::Command::Close { .. }) => CloseLink,
            Message::Transport(transport::Command::Open { .. }) => OpenStream,
            Message::Router(router::Input::Peer(state)) => RouterPeer(state.contact),
            Message::Router(router::Input::PeerGone { .. }) => RouterPeerGone,
            Message::Router(router::Input::Room(..)) => RouterRoom,
            Message::Router(router::Input::NoRoom { .. }) => RouterNoRoom,
            Message::Waker(_) => WakerAsked,
            Message::Roster(_, roster::Input::Judge { .. }) => RosterJudge,
            Message::Roster(_, roster::Input::InUse { .. }) => RosterInUse,
            Message::Roster(_, roster::Input::Active { .. }) => RosterActive,
            Message::Roster(_, roster::Input::Ended { why, .. }) => RosterEnded(why.clone()),
            Message::Roster(_, roster::Input::Introduced { .. }) => RosterIntroduced,
            Message::Roster(_, roster::Input::Revoked { .. }) => RosterRevoked,
            Message::Roster(
                _,
                roster::Input::Renewed { .. } | roster::Input::Countersigned { .. },
            ) => RosterRenewed,
            Message::Roster(_, roster::Input::LinkUp { .. }) => RosterLinkUp,
            Message::Roster(_, roster::Input::Duplicate { .. }) => RosterDuplicate,
            Message::GossipStore(_, gossip_store::Input::Active(_)) => StoreActive,
            Message::GossipStore(_, gossip_store::Input::Gone(_)) => StoreGone,
            Message::GossipStore(_, gossip_store::Input::Heard(..)) => StoreHeard,
            Message::Observer(observer::Input::Forget(_)) => ObserverForget,
            Message::Observer(_) => return None,
            Message::Stream(_, stream::Command::Serve(_)) => StreamServe,
            Message::Stream(_, stream::Command::Refuse(why)) => StreamRefuse(why.clone()),
            Message::Stream(_, stream::Command::Cancel) => StreamCancel,
            Message::Worker(_, inference_worker::Input::Job { .. }) => WorkerJob,
            Message::Worker(
                _,
                inference_worker::Input::Permit { .. } | inference_worker::Input::Link(_),
            ) => WorkerPermit,
            Message::Proxy(_, request_proxy::Input::Opened { .. }) => ProxyOpened,
            Message::Proxy(_, request_proxy::Input::NotOpened { why, .. }) => {
                ProxyNotOpened(why.clone())
            }
            Message::Proxy(_, request_proxy::Input::Silent { .. }) => ProxySilent,
            other => panic!("no session sends this: {other:?}"),
        })
    }

    fn sending(frame: &ControlFrame) -> Self {
        match frame {
            ControlFrame::Hello(hello) if hello.flags & Hello::ANSWER != 0 => SendAnswer,
            ControlFrame::Hello(_) => SendGreeting,
            ControlFrame::Proof(_) => SendProof,
            ControlFrame::Admit(()) => SendAdmit,
            ControlFrame::Deny(why) => SendDeny(why.clone()),
            ControlFrame::Ping(_) => SendPing,
            ControlFrame::Pong(_) => SendPong,
            ControlFrame::Introductions(_) => SendIntroductions,
            ControlFrame::Load(_) => SendLoad,
            ControlFrame::Revoke(_) => SendRevoke,
            ControlFrame::Leave(at_once) => SendLeave(*at_once),
            ControlFrame::Gossip(_) => SendGossip,
            ControlFrame::Duplicate(()) => SendDuplicate,
            ControlFrame::Room(_) => SendRoom,
            ControlFrame::Wake(_) => SendWake,
            ControlFrame::Renew(_) | ControlFrame::Countersign(_) => SendRenew,
            ControlFrame::Permit(_) | ControlFrame::Link(_) => SendPermit,
            ControlFrame::NotUnderstood(_) => SendNotUnderstood,
            ControlFrame::Unknown(_) => panic!("no session sends this"),
        }
    }
}

/// The effects of ending a session in this phase, with one link and no pending stream requests.
pub(super) fn ending(phase: Phase, why: Ended) -> Vec<Seen> {
    let mut effects = Vec::from_iter((phase == Phase::Active).then_some(StoreGone));
    if let Ended::DeniedHere(deny) = &why {
        effects.push(SendDeny(deny.clone()));
    }
    effects.extend([
        CloseLink,
        RouterPeerGone,
        RosterEnded(why),
        ObserverForget,
        Stop,
    ]);
    effects
}
