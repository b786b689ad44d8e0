//! The four drivers that the actors of `turns` ask.

use super::sessions::Sessions;
use super::{Input, Turns, blocking, calls, drafts, prompt, storage};
use actor::{Registration, Task};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use turns::{DRAFTS, Done, Drafts, Fault, LEASE, MCP, Notice, Progress, STEPS, Step, TurnId};

/// How soon a running answer learns of an unlink or an edit that another computer has made.
const REVIEW_EVERY: Duration = Duration::from_millis(500);

impl Turns {
    /// The actor and its drivers.
    pub fn registrations(self: &Arc<Self>) -> [Registration; 5] {
        let [of_leases, of_steps, of_drafts, of_sessions] = [(); 4].map(|()| Arc::clone(self));
        [
            turns::Turns::registration(),
            Registration::async_driver(LEASE, move || {
                let turns = Arc::clone(&of_leases);
                move |id, task| lease(Arc::clone(&turns), turns.input(id), task)
            }),
            Registration::async_driver(STEPS, move || {
                let turns = Arc::clone(&of_steps);
                move |order, task| step(Arc::clone(&turns), order, task)
            }),
            Registration::async_driver(DRAFTS, move || {
                let turns = Arc::clone(&of_drafts);
                move |order, _| draft(Arc::clone(&turns), order)
            }),
            Registration::async_driver(MCP, move || {
                let sessions = Arc::new(Sessions::new(Arc::clone(&of_sessions)));
                move |order, task| Arc::clone(&sessions).carry_out(order, task)
            }),
        ]
    }
}

async fn lease(
    turns: Arc<Turns>,
    input: Option<Arc<Input>>,
    mut task: Task<Notice>,
) -> Result<Done, Fault> {
    let input = input.ok_or_else(Fault::interrupted)?;
    input.is_leased.send_replace(true);
    let revoked = input.revocation.take();
    let revoked = revoked.unwrap_or_else(|| Box::pin(pending()));
    let reviewing = async {
        let mut known = None;
        loop {
            task.sleep(REVIEW_EVERY).await;
            // Until the question is stored, its chat has the settings of the last one.
            if input.opened.get().is_some() {
                let rights = blocking((&turns, &input), storage::rights).await?;
                if known.replace(rights.clone()).as_ref() != Some(&rights) {
                    task.send(Notice::Rights(rights)).await?;
                }
            }
        }
    };
    tokio::select! {
        failed = reviewing => return failed,
        _ = revoked => task.send(Notice::Revoked).await?,
    }
    // The turn still has to store its answer.
    pending().await
}

async fn step(
    turns: Arc<Turns>,
    (id, step): (TurnId, Step),
    task: Task<Progress>,
) -> Result<Done, Fault> {
    let input = turns.input(id).ok_or_else(Fault::interrupted)?;
    let of = (&turns, &input);
    match step {
        Step::Open => blocking(of, storage::open).await,
        Step::Review => blocking(of, storage::rights).await.map(Done::Reviewed),
        Step::Prepare(order) => prompt::prepare(of, order, task).await,
        Step::Check(call, tool, names) => calls::check(of, call, tool, &names).await,
        Step::Run(run) => calls::run(of, &run).await,
        Step::Close => drafts::close(of).await,
    }
}

async fn draft(turns: Arc<Turns>, order: Drafts) -> Result<Done, Fault> {
    let done = tokio::task::spawn_blocking(move || match order {
        Drafts::Append(id, at, lines) => {
            let input = turns.input(id).ok_or_else(Fault::interrupted)?;
            drafts::append(&turns, &input, at, &lines).map(Done::Saved)
        }
        Drafts::Recover(running) => Ok(Done::Recovered(drafts::recover(&turns, "", &running))),
    });
    done.await.map_err(|_| Fault::interrupted())?
}
