//! Context shared by the splitter's components during one step.

use kernel::Outbox;
use messages::ports::control;
use messages::ports::split_store;
use messages::ports::stage_link::{Command, End, Link};
use messages::{Message, Mono, NodeId, QueryId, Token};

pub(crate) struct Step<'a> {
    pub(crate) now: Mono,
    /// The last token issued. Tokens are unique across incarnations.
    pub(crate) minted: &'a mut u64,
    pub(crate) out: &'a mut Outbox,
}

impl Step<'_> {
    pub(crate) const fn mint(&mut self) -> Token {
        *self.minted += 1;
        Token(*self.minted)
    }

    pub(crate) fn answer(&mut self, query: QueryId, answer: control::Answer) {
        let answer = Box::new(answer);
        (self.out).tell(Message::Control(control::Command::Answer { query, answer }));
    }

    pub(crate) fn store(&mut self, command: split_store::Command) {
        self.out.tell(Message::SplitStore(command));
    }

    pub(crate) fn connect(&mut self, peer: NodeId) -> Token {
        let link = self.mint();
        self.out.tell(Command::Connect(link, peer).into());
        link
    }

    pub(crate) fn close(&mut self, link: Token) {
        self.out.tell(Command::Close(Link(End::Owner, link)).into());
    }
}
