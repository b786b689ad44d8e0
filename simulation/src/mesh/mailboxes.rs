//! Helpers for inspecting and filling mailboxes.

use super::{ClientId, Mesh};
use crate::event::NodeIndex;
use kernel::{Effect, Source};
use messages::inference_worker::Sink;
use messages::observer::FactKey;
use messages::peer_session::LinkLoss;
use messages::placer;
use messages::ports::{fetcher, idle_probe, lending_store, model_store};
use messages::ports::{gateway, store, transport};
use messages::ports::{split_store, stage_link, stage_runner};
use messages::request_proxy::Failure;
use messages::{
    Address, DeviceId, LinkId, List, Message, NetworkId, NodeId, RequestId, Token,
    catalog_publisher, gossip_store, inference_worker, observer, peer_session, request_proxy,
    roster, router,
};
use messages::{downloader, lender, splitter, stage_host};

impl Mesh {
    /// Fills the recipient's mailbox with copies of a message, including its reserve if `reserve`
    /// is set. Returns whether the mailbox is full.
    fn fill(&mut self, node: NodeIndex, message: &Message, reserve: bool) -> bool {
        let room = self.room(node, message, reserve).unwrap_or(0);
        let messages = vec![Effect::Tell(message.clone()); room];
        self.world.apply(node, Source::World, messages);
        self.room(node, message, reserve) == Some(0)
    }

    /// Fills an actor's mailbox with no-op messages. Returns whether it is full.
    pub fn fill_actor(&mut self, node: NodeIndex, who: Address, reserve: bool) -> bool {
        late_update(who).is_some_and(|message| self.fill(node, &message, reserve))
    }

    /// Whether the gateway's mailbox dropped some of this client's text. The gateway then reports
    /// an error instead of leaving a gap.
    #[must_use]
    pub fn has_shed(&self, client: ClientId) -> bool {
        self.world
            .text_shed
            .contains(&(client.node, client.request))
    }

    /// The number of messages and signals queued for an actor.
    #[must_use]
    pub fn waiting_for(&self, node: NodeIndex, who: Address) -> usize {
        let mailbox = self.boot(node).and_then(|boot| boot.mailboxes.get(&who));
        mailbox.map_or(0, |mailbox| mailbox.mail.len())
    }

    fn room(&self, node: NodeIndex, message: &Message, reserve: bool) -> Option<usize> {
        let mailbox = self.boot(node)?.mailboxes.get(&message.to())?;
        let more = if reserve { mailbox.limits.reserve } else { 0 };
        let most = mailbox.limits.messages + more;
        Some(most.saturating_sub(mailbox.depth.messages))
    }

    /// The total number of messages queued on a node.
    #[must_use]
    pub fn waiting(&self, node: NodeIndex) -> usize {
        self.depths(node).sum()
    }

    /// The length of the longest mailbox on a node.
    #[must_use]
    pub fn deepest(&self, node: NodeIndex) -> usize {
        self.depths(node).max().unwrap_or(0)
    }

    fn depths(&self, node: NodeIndex) -> impl Iterator<Item = usize> {
        let boot = self.boot(node).into_iter();
        let mailboxes = boot.flat_map(|boot| boot.mailboxes.each());
        mailboxes.map(|(_, mailbox)| mailbox.mail.len())
    }
}

/// Builds a stale message that the actor ignores, so that it only occupies the mailbox. All belong
/// to the class that may use the mailbox's reserve.
#[expect(clippy::too_many_lines, reason = "an arm for each actor")]
fn late_update(who: Address) -> Option<Message> {
    let (network, peer) = (NetworkId([9; 32]), NodeId([9; 32]));
    let request = RequestId { boot: 0, n: 0 };
    Some(match who {
        Address::Store => Message::Store(store::Command::Load(store::Asker::Roster(network))),
        Address::Transport => Message::Transport(transport::Command::Detach(network)),
        Address::Gateway => {
            let why = Failure::Stopping;
            Message::Gateway(gateway::Command::Failed { request, why })
        }
        Address::Router => Message::Router(router::Input::PeerGone {
            network,
            peer,
            is_final: false,
        }),
        Address::Observer => {
            let nothing = FactKey::Device(NO_DEVICE);
            Message::Observer(observer::Input::Forget(nothing))
        }
        Address::Roster(of) => Message::Roster(of, roster::Input::Committed(Token(u64::MAX))),
        Address::GossipStore(of) => Message::GossipStore(of, gossip_store::Input::Gone(peer)),
        Address::Publisher(of) => {
            let (device, models) = (NO_DEVICE, List::new());
            Message::Publisher(of, catalog_publisher::Input::Models { device, models })
        }
        Address::Worker(device) => {
            let (sink, attempt) = (Sink::Proxy(request), 0);
            Message::Worker(device, inference_worker::Input::Cancel { sink, attempt })
        }
        Address::Session(of, with) => {
            let (link, why) = (LinkId(u64::MAX), LinkLoss::TimedOut);
            Message::Session(of, with, peer_session::Input::LinkDown { link, why })
        }
        Address::Proxy(of) => {
            let attempt = u32::MAX;
            Message::Proxy(of, request_proxy::Input::StreamEnded { attempt })
        }
        Address::Lender => Message::Lender(lender::Input::Close(lender::Work::Request(request))),
        Address::LendingStore => {
            Message::LendingStore(lending_store::Command::Terms(lending_store::Terms::NOTHING))
        }
        Address::Access => Message::Access(messages::access::Input::Used(0)),
        Address::AccessStore => {
            Message::AccessStore(messages::ports::access_store::Command::Answer(
                messages::QueryId(0),
                messages::access::Answer::Busy,
            ))
        }
        Address::IdleProbe => Message::IdleProbe(idle_probe::Command::Measure),
        Address::Library => {
            let outcome = model_store::Outcome::Applied { is_saved: true };
            let token = Token(0);
            let event = Box::new(model_store::Event { token, outcome });
            Message::Library(messages::library::Input::Store(event))
        }
        Address::ModelStore => Message::ModelStore(model_store::Command {
            token: Token(0),
            operation: model_store::Operation::Scan,
        }),
        Address::Downloader => Message::Downloader(downloader::Input::Providers(
            Token(0),
            downloader::Providers::Nobody,
        )),
        Address::Fetcher => Message::Fetcher(fetcher::Command::End(Token(0))),
        Address::Splitter => {
            let (device, token) = (NO_DEVICE, Token(0));
            Message::Splitter(splitter::Input::End(splitter::Run { device, token }))
        }
        Address::SplitStore => {
            let (model, advice) = (String::new(), String::new());
            Message::SplitStore(split_store::Command::Advise { model, advice })
        }
        Address::StageHost => {
            Message::StageHost(stage_host::Input::Link(Token(0), stage_link::Event::Sent))
        }
        Address::Steward => Message::Steward(messages::steward::Input::Committed(Token(0))),
        Address::Placer => {
            Message::Placer(placer::Input::Listing(Token(0), placer::Listing::default()))
        }
        Address::Waker => Message::Waker(messages::waker::Input::Network(network, Box::default())),
        Address::Locator => {
            Message::Locator(messages::locator::Input::Network(network, Box::default()))
        }
        Address::Lan => {
            let (to, addrs, is_answer) = (Vec::new(), List::new(), true);
            Message::Lan(messages::ports::lan::Command::Beacon {
                to,
                addrs,
                is_answer,
            })
        }
        Address::Exchange => {
            let (name, incarnation) = (messages::ActorName::HANDLE, 0);
            Message::Exchange(messages::exchange::Input::Attach { name, incarnation })
        }
        Address::App(name) => Message::App(name, messages::app::Input::Committed(Token(0))),
        Address::StageRunner => Message::StageRunner(stage_runner::Command::End(Token(0))),
        Address::Scheduler(device) => {
            let stale = messages::ports::processes::Event::Plan(Box::default());
            Message::Scheduler(device, messages::scheduler::Input::Driver(Token(0), stale))
        }
        // Engines consume commands immediately, and buffer them internally while stalled.
        Address::Engine(_)
        | Address::Stream(_)
        | Address::Control
        | Address::Monitor
        | Address::Signaler(_)
        | Address::Nostr(_) => return None,
    })
}

/// A device id that no node uses.
const NO_DEVICE: DeviceId = DeviceId(999);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ask, State, millis, secs};

    #[test]
    fn filling_mailboxes_reaches_limit_without_side_effects() {
        for reserve in [false, true] {
            let mut mesh = Mesh::seed(4).nodes(3).engines(&[0]).checked().build();
            mesh.run_for(secs(3));
            let client = mesh.ask(0, Ask::new(5).max_tokens(60));
            mesh.run_for(millis(300));
            let mut filled = 0;
            for who in mesh.addresses(0) {
                let Some(message) = late_update(who) else {
                    let takes_all = matches!(who, Address::Engine(_) | Address::Stream(_));
                    assert!(takes_all, "{who}");
                    continue;
                };
                assert_eq!(message.to(), who, "{who}");
                assert!(mesh.fill_actor(0, who, reserve), "{who}");
                let limits = who.profile().mailbox;
                let most = limits.messages + if reserve { limits.reserve } else { 0 };
                assert_eq!(mesh.waiting_for(0, who), most, "{who}");
                filled += 1;
            }
            assert!(filled >= 10, "{filled}");
            mesh.run_for(secs(5));
            assert!(matches!(mesh.answer(client).state, State::Finished { .. }));
            assert_eq!(mesh.crashes(), Vec::<String>::new());
            mesh.assert_clean();
        }
    }
}
