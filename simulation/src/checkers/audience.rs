//! Marked text never leaves its audience, and each response lists every node that saw it.
//!
//! A mark encodes its own audience, so the check is independent of actor state. Every packet is
//! scanned for marks. Caches and split-model passes carry no text in the simulator, so they inherit
//! their jobs' marks.

use super::{Checker, EventContext, Findings, Seen};
use crate::drivers::transport::actors::Part;
use crate::event::NodeIndex;
use crate::network::{Body, OnWire, Packet};
use kernel::TraceEvent;
use messages::ports::{engine, gateway, stage_link, transport};
use messages::wire::cache::Answer;
use messages::wire::stage::ToHelper;
use messages::{Address, Audience, Job, JobId, Message, NodeId, Prompt, RequestId, Token};
use messages::{DeviceId, EndReason, inference_worker, peer_session, request_proxy, splitter};
use std::collections::{BTreeMap, BTreeSet};

type Nodes = BTreeSet<NodeIndex>;

const OPEN: &str = "{only:";

/// Builds a marker for text that only these nodes may see.
pub(crate) fn marked(nodes: &Nodes) -> String {
    let nodes = Vec::from_iter(nodes.iter().map(ToString::to_string));
    format!("{OPEN}{}}}", nodes.join(","))
}

/// The audience of the first mark in these bytes.
fn mark_in(bytes: &[u8]) -> Option<Nodes> {
    let is_open = |it: &[u8]| it[0] == b'{' && it == OPEN.as_bytes();
    let rest = &bytes[bytes.windows(OPEN.len()).position(is_open)? + OPEN.len()..];
    let list = str::from_utf8(&rest[..rest.iter().position(|it| *it == b'}')?]).ok()?;
    Some(list.split(',').filter_map(|it| it.parse().ok()).collect())
}

fn mark_of(job: &Job) -> Option<Nodes> {
    let Prompt::Chat(messages) = &job.prompt else {
        return None;
    };
    messages.iter().find_map(|it| mark_in(&it.content.0))
}

#[derive(Default)]
pub(super) struct Audiences {
    has_marks: bool,
    requests: BTreeMap<(NodeIndex, RequestId), Request>,
    /// The mark of the request whose cache each permit transfers.
    permits: BTreeMap<Token, Nodes>,
    splits: BTreeMap<NodeIndex, Split>,
}

#[derive(Default)]
struct Request {
    mark: Option<Nodes>,
    /// The audience restrictions received since the request started.
    narrowed: Audience,
    jobs: u32,
    asked: BTreeSet<NodeId>,
    helpers: BTreeSet<NodeId>,
    named: BTreeSet<NodeId>,
}

/// A node's engine jobs and splitter connections.
#[derive(Default)]
struct Split {
    marks: BTreeMap<JobId, Nodes>,
    steps: BTreeMap<DeviceId, Vec<JobId>>,
    /// The marks of the in-flight pass, and the jobs waiting for it.
    pass: (Vec<Nodes>, Vec<JobId>),
    links: BTreeMap<Token, NodeId>,
    /// The newest link and the helpers at the time that one of those jobs ended.
    ended_at: Option<(Token, Vec<NodeId>)>,
    /// The helpers that the engine knows of.
    helpers: Vec<NodeId>,
}

impl Checker for Audiences {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        if let Seen::Sends(packet) = seen {
            if self.has_marks && self.is_leak(packet) {
                let to = packet.to;
                found.report(
                    at.node,
                    format!("marked text goes to node {to}, outside its audience"),
                );
            }
            return;
        } else if let Seen::Step(Address::Proxy(id), _, TraceEvent::Message(message)) = seen
            && let Message::Proxy(_, request_proxy::Input::Narrow(to)) = &**message
        {
            (self.requests.entry((at.node, *id)).or_default().narrowed).narrow(to);
        } else if let Seen::Takes(Address::Engine(_), kernel::Mail::Message(message)) = seen
            && let Message::Engine(device, command) = message
        {
            self.splits
                .entry(at.node)
                .or_default()
                .on_command(*device, command);
        } else if matches!(seen, Seen::Dies) {
            self.splits.remove(&at.node);
        }
        for (who, message) in seen.told() {
            if let Address::Proxy(id) = who {
                self.on_request((at.node, id), message, found);
            } else {
                self.on_split(at.node, message, found);
            }
        }
    }
}

impl Audiences {
    fn is_leak(&self, packet: &Packet) -> bool {
        let mark = match &packet.body {
            Body::JobOpen { bytes, .. }
            | Body::JobReply { bytes, .. }
            | Body::Control {
                frame: OnWire::Bytes(bytes),
                ..
            } => mark_in(bytes),
            Body::Actors {
                part: Part::Bytes(bytes),
                ..
            } => mark_in(bytes),
            Body::Cache(question, Some(Answer::Offer(_) | Answer::Piece(..))) => {
                self.permits.get(&question.token).cloned()
            }
            Body::Control { .. }
            | Body::Actors { .. }
            | Body::Cache(..)
            | Body::Dial { .. }
            | Body::Answer { .. }
            | Body::JobRead { .. }
            | Body::JobEnd { .. }
            | Body::JobCancel { .. }
            | Body::Close => None,
        };
        mark.is_some_and(|it| !it.contains(&packet.to))
    }

    fn on_request(&mut self, of: (NodeIndex, RequestId), message: &Message, found: &mut Findings) {
        if let Message::Session(_, peer, peer_session::Input::Open { job, .. }) = message {
            self.on_job(of, (*peer, job), found);
        } else if let Message::Worker(_, inference_worker::Input::Job { job, .. }) = message {
            self.on_job(of, (job.id.origin, job), found);
        } else if let Message::Session(.., peer_session::Input::Permit(permit))
        | Message::Worker(_, inference_worker::Input::Permit { permit, .. }) = message
        {
            let mark = self
                .requests
                .get(&(of.0, permit.request))
                .and_then(|it| it.mark.clone());
            let mark = mark.filter(|_| permit.request == of.1);
            self.permits
                .extend(mark.map(|it| (permit.source.token, it)));
        } else if let Message::Gateway(command) = message {
            self.on_report(of, command, found);
        }
    }

    fn on_job(
        &mut self,
        of: (NodeIndex, RequestId),
        (to, job): (NodeId, &Job),
        found: &mut Findings,
    ) {
        let request = self.requests.entry(of).or_default();
        if request.jobs == 0 {
            request.mark = mark_of(job);
            self.has_marks |= request.mark.is_some();
        }
        let results = job.options.assignment.zip(request.mark.clone());
        self.permits
            .extend(results.map(|(it, mark)| (it.token, mark)));
        request.jobs += 1;
        request.asked.insert(to);
        if !request.narrowed.includes(to) {
            found.report(
                of.0,
                "a job goes to a node that its request has been told to leave out",
            );
        }
    }

    fn on_report(
        &mut self,
        of: (NodeIndex, RequestId),
        command: &gateway::Command,
        found: &mut Findings,
    ) {
        use gateway::Command::{Failed, Finished, Moved, Seen, Started};
        if let Started {
            served_by, model, ..
        } = command
        {
            let named = &mut self.requests.entry(of).or_default().named;
            named.extend(model.details.split.helpers.iter().chain([served_by]));
        } else if let Moved { served_by, .. } = command {
            self.requests
                .entry(of)
                .or_default()
                .named
                .insert(*served_by);
        } else if let Seen { nodes, .. } = command {
            self.requests.entry(of).or_default().named.extend(nodes);
        } else if let Finished { .. } | Failed { .. } = command
            && let Some(mut request) = self.requests.remove(&of)
        {
            // A lost or abandoned provider may have used a helper without reporting it.
            let is_whole = matches!(
                command,
                Finished {
                    reason: EndReason::Length,
                    ..
                }
            );
            if is_whole && request.jobs == 1 && request.mark.is_some() {
                request.asked.append(&mut request.helpers);
            }
            if let Some(node) = request.asked.difference(&request.named).next() {
                let node = found.name(*node);
                found.report(
                    of.0,
                    format!("an answer does not name {node}, which it has reached"),
                );
            }
        }
    }

    fn on_split(&mut self, node: NodeIndex, message: &Message, found: &mut Findings) {
        if let Message::Splitter(splitter::Input::Pass(run, _)) = message {
            let split = self.splits.entry(node).or_default();
            let step = split.steps.entry(run.device).or_default();
            let marks = step.iter().filter_map(|it| split.marks.get(it));
            split.pass = (marks.cloned().collect(), step.clone());
            split.ended_at = None;
        } else if let Message::Transport(transport::Command::Stage(command)) = message {
            let split = self.splits.entry(node).or_default();
            let has_tokens =
                |it: &ToHelper| matches!(it, ToHelper::Call(it) if !it.tokens.is_empty());
            if let stage_link::Command::Connect(link, helper) = command {
                split.links.insert(*link, *helper);
            } else if let stage_link::Command::ToHelper(link, frames) = command
                && let Some(helper) = split
                    .links
                    .get(link)
                    .filter(|_| frames.iter().any(has_tokens))
            {
                let index = found.index(*helper);
                if (split.pass.0.iter()).any(|it| index.is_none_or(|at| !it.contains(&at))) {
                    found.report(node, "marked text goes to a helper outside its audience");
                }
                let is_new =
                    |(last, known): &(Token, Vec<_>)| last < link && !known.contains(helper);
                if split.ended_at.as_ref().is_some_and(is_new) {
                    found.report(node, "an ended job goes to a new helper");
                }
                for job in &split.pass.1 {
                    let of = found.index(job.origin).map(|it| (it, job.request));
                    if let Some(request) = of.and_then(|it| self.requests.get_mut(&it)) {
                        request.helpers.insert(*helper);
                    }
                }
            }
        }
    }
}

impl Split {
    fn on_command(&mut self, device: DeviceId, command: &engine::Command) {
        if let engine::Command::Begin(job) = command {
            self.marks.extend(mark_of(job).map(|it| (job.id, it)));
        } else if let engine::Command::Step(jobs) = command {
            self.steps.insert(device, jobs.clone());
        } else if let engine::Command::End(job) = command {
            self.marks.remove(job);
            if self.pass.1.contains(job) && self.ended_at.is_none() {
                let newest = self.links.keys().next_back();
                self.ended_at = newest.map(|it| (*it, self.helpers.clone()));
            }
            (self.steps.entry(device).or_default()).retain(|it| it != job);
        } else if let engine::Command::Split(_, splitter::Update::Helped { helpers, .. }) = command
        {
            self.helpers = helpers.iter().map(|it| it.node).collect();
        } else if *command == engine::Command::Attach {
            self.steps.remove(&device);
        }
    }
}
