//! Reads the journal of a running turn: all of it, one call, or each line as it comes.

use super::view::View;
use super::{Input, Of, Turns, blocking};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use turns::{CallRef, Change, Fault, Reply, Request, TurnId};

/// Tokens within this time are read together: nobody reads faster than a screen changes.
const PAUSE: Duration = Duration::from_millis(20);

/// The lines from this byte on, until `is_enough` says so of a part, or there are no more.
async fn read(
    turns: &Turns,
    (id, from): (TurnId, u64),
    is_enough: fn(&str) -> bool,
) -> Result<String, Fault> {
    let mut lines = String::new();
    loop {
        let request = Request::Read(from + lines.len() as u64);
        let Reply::Lines(part, has_more) = turns.ask(id, &request).await? else {
            return Err(Fault::interrupted());
        };
        lines.push_str(&part);
        if !has_more || is_enough(&part) {
            return Ok(lines);
        }
    }
}

/// The turn as it is now.
pub(super) async fn view(of @ (turns, input): Of<'_>) -> Result<View, Fault> {
    let lines = read(turns, (input.id, 0), |_| false).await?;
    blocking(of, move |_, input| {
        Ok(View::after(input.opened()?.begun.clone(), &lines))
    })
    .await
}

/// The arguments of a call, as the model wrote them.
pub(super) async fn arguments(turns: &Turns, call: CallRef) -> Result<String, Fault> {
    let lines = read(turns, (call.turn, call.at), |it| it.contains('\n')).await?;
    if let Some(Ok(Change::Call(_, arguments))) = lines.lines().next().map(serde_json::from_str) {
        return Ok(arguments);
    }
    Err(Fault::interrupted())
}

/// One client that watches a turn. Dropping it tells the turn.
pub(super) struct Watcher {
    pub(super) turns: Arc<Turns>,
    pub(super) turn: TurnId,
    pub(super) id: u64,
}

impl Watcher {
    /// Keeps a view up to date until the turn is over, or is lost.
    pub(super) async fn follow(self, input: Arc<Input>, view: watch::Sender<View>) {
        let (mut input, mut at, mut unread) = (Some(input), 0, String::new());
        while !view.borrow().is_over {
            let (part, has_more) = match self
                .turns
                .ask(self.turn, &Request::Follow(self.id, at))
                .await
            {
                Ok(Reply::Lines(part, has_more)) => (part, has_more),
                Err(actor::Error::Timeout) => continue,
                Ok(Reply::Done(_) | Reply::Digest(_)) | Err(_) => return,
            };
            at += part.len() as u64;
            let whole = part.rfind('\n').map_or(0, |end| unread.len() + end + 1);
            unread.push_str(&part);
            view.send_modify(|view| {
                let changes = unread[..whole]
                    .lines()
                    .map_while(|it| serde_json::from_str(it).ok());
                for change in changes {
                    let input = input.take_if(|_| change == Change::Open);
                    if let Some(opened) = input.as_ref().and_then(|it| it.opened.get()) {
                        view.open(opened.stored.as_ref().map(|it| it.0), opened.begun.clone());
                    }
                    view.apply(change);
                }
            });
            unread.drain(..whole);
            if !has_more && !view.borrow().is_over {
                sleep(PAUSE).await;
            }
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let turn = turns::turn_at(self.turns.me, self.turn).ok();
        if let Some((messenger, turn)) = self.turns.messenger.get().zip(turn) {
            // The turn also notices a watcher's silence.
            let _ = messenger.tell(turn, &Request::Leave(self.id));
        }
    }
}
