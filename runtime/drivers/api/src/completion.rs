//! One completion, from its start to the answer's head, or to the whole answer.

use crate::api::{ONLY, STEPS, WISH, reply};
use crate::ask::{Ask, Ignored, Shape};
use crate::auto;
use crate::budget::MemoryReservation;
use crate::chat_events;
use crate::error::ApiError;
use crate::health::loading;
use crate::in_progress::{Call, Event, Gate};
use crate::library;
use crate::load_wait::{LoadWait, OnWait};
use crate::render::{Answer, Completed, Provider};
use crate::schema_check::SchemaCheck;
use crate::sse::{Choices, EventStream};
use crate::tabs::Patience;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use messages::model_name::is_spelling_of;
use messages::preset::Parameter;
use messages::request_proxy::{Failure, Seed};
use messages::router::{InvalidFilter, NodeFilter};
use messages::{
    Audience, ChatEvent, Digest, Label, Micros, Now, Pace, Prompt, RequestId, TraceContext,
};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

/// How often a conversation is shortened for one request: the number of tokens that are left out is
/// an estimate.
const SHORTENED_MAX: usize = 4;
/// How long the head of a stream waits for a provider. Later errors are a part of the stream.
const HEAD_WAIT: Duration = Duration::from_secs(15);
/// The longest wait for a prompt without a report of progress: a night.
const READING_MAX: Micros = Micros::from_secs(8 * 3_600);
/// Bytes of an answer that is sent whole: far above the text of the longest context.
const ANSWER_BYTES_MAX: usize = 16 << 20;

const SERVED_BY: HeaderName = HeaderName::from_static("x-mesh-served-by");
const SEEN_BY: HeaderName = HeaderName::from_static("x-mesh-seen-by");
const HELPED_BY: HeaderName = HeaderName::from_static("x-mesh-helped-by");
const IGNORED: HeaderName = HeaderName::from_static("x-mesh-ignored");

/// The most requests that are started at once for one client request: its other texts wait.
pub(crate) const AT_ONCE: usize = 16;

/// What is known of a request before its body is read.
#[derive(Clone, Debug)]
pub struct Arrival {
    /// Its id in the log.
    pub id: RequestId,
    pub(crate) at: Now,
    /// The client's `x-request-id`.
    pub(crate) client_id: Option<String>,
    pub(crate) trace: TraceContext,
    /// The client's own span.
    pub(crate) parent: Option<TraceContext>,
    /// Which computer the client wants.
    pub(crate) wish: Result<Option<NodeFilter>, InvalidFilter>,
    /// Who may see it.
    pub(crate) audience: Audience,
    /// Salts the reuse of prompts that were read before.
    pub(crate) tenant: Digest,
    /// For whom it is counted.
    pub account: lending::Account,
    /// The memory that its body takes, until its last answer is over.
    pub(crate) room: MemoryReservation,
    /// Set if a caller inside the process follows it.
    pub(crate) events: Option<Events>,
}

/// Where the events of a request go.
#[derive(Clone, Debug)]
pub(crate) enum Events {
    /// All of them, instead of a response. The caller may narrow the audience meanwhile.
    Answer(mpsc::Sender<ChatEvent>, watch::Receiver<Audience>),
    /// Only those that name computers. The request embeds passages for a question.
    Search(mpsc::Sender<ChatEvent>),
}

impl Arrival {
    /// Which computer the client wants, unless its headers name none properly.
    pub(crate) fn wish(&self) -> Result<Option<NodeFilter>, ApiError> {
        self.wish.clone().map_err(|why| {
            let message = format!(
                "the header {WISH} does not name a computer: {why}. Or send {ONLY} alone, with \
                 full ids separated by commas"
            );
            ApiError::new(400, "invalid_header", &message)
        })
    }

    fn current_audience(&self) -> Audience {
        match &self.events {
            Some(Events::Answer(_, limit)) => Audience::common([&self.audience, &limit.borrow()]),
            Some(Events::Search(_)) | None => self.audience.clone(),
        }
    }
}

/// Starts the request and waits until it is clear what to answer.
pub(crate) async fn run(
    gate: &Arc<Gate>,
    mut arrival: Arrival,
    // Each future keeps room for what it is passed, for as long as the request waits.
    mut ask: Box<Ask>,
    on_wait: OnWait<'_>,
) -> Result<Response, ApiError> {
    if ask.model.is_empty() {
        ask.model = gate.front.models().any_for(ask.shape)?;
    }
    let first = arrival.id;
    let mut wait = LoadWait::new(arrival.at.mono);
    loop {
        // A request for a listed model waits at its provider, and needs no copy.
        let again = gate
            .front
            .models()
            .find(&ask.model)
            .is_none()
            .then(|| ask.clone());
        ask = match (attempt(gate, &mut arrival, ask).await, again) {
            (Err(error), Some(again)) if error.reason == Some("loading") => {
                Box::pin(wait.finish(gate, &again.model, error, on_wait)).await?;
                again
            }
            (answered, _) => return answered,
        };
        arrival.id = gate.front.mint();
        tracing::debug!(target: STEPS, request = %arrival.id, %first, "after the model's load");
    }
}

async fn attempt(
    gate: &Arc<Gate>,
    arrival: &mut Arrival,
    mut ask: Box<Ask>,
) -> Result<Response, ApiError> {
    if auto::is_asked(&ask) {
        auto::prepare(gate, &mut ask).await?;
    } else if auto::is_named(&ask.model) && !auto::is_own_model(gate).await? {
        return Err(auto::only_chats());
    } else {
        ask.model = library::resolve(gate, &ask.model).await?;
        if let Some(model) = gate
            .front
            .models()
            .taking(&ask.model, ask.options.media.kind())
        {
            ask.fit(model)?;
        }
    }
    if arrival.account != lending::Account::Owner && ask.keep_alive.is_some() {
        if ask.keep_alive == Some(0) && ask.max_tokens == Some(0) {
            let why = "The model stays in memory. Only this computer's own user can unload it.";
            let own = Answer::new(*ask, 0, String::new(), arrival.at.wall);
            return Ok(reply(200, own.unloaded(Some(why))));
        }
        ask.keep_alive = None;
        ask.ignored.add("keep_alive");
    }
    let (first, keep_alive) = (arrival.id, ask.keep_alive);
    if keep_alive == Some(0) && ask.max_tokens == Some(0) {
        return unload(gate, arrival, ask).await;
    }
    let model = ask.model.clone();
    let answered = shortened(gate, arrival, ask, first).await;
    // While the answer runs: a time of zero holds for the next idle moment.
    if let Some(secs) = keep_alive.filter(|_| answered.is_ok()) {
        library::keep_loaded(gate, &model, secs).await;
    }
    answered
}

/// Answers a request that only frees a model's memory, or says why the model stays.
async fn unload(gate: &Arc<Gate>, arrival: &Arrival, ask: Box<Ask>) -> Result<Response, ApiError> {
    let (model, models) = (ask.model.clone(), gate.front.models());
    let own = Answer::new(*ask.clone(), 0, String::new(), arrival.at.wall);
    // The request must not load the model first.
    if (models.find(&model)).is_some_and(|advert| !advert.compute.is_loaded()) {
        return Ok(reply(200, own.unloaded(None)));
    }
    // Such a model would refuse the request's text.
    if (models.find(&model)).is_some_and(|advert| !advert.lineage.writes()) {
        let stays = library::keep_loaded(gate, &model, 0).await;
        return Ok(reply(200, own.unloaded(stays.as_deref())));
    }
    let response = answer(gate, arrival, ask).await?;
    let server = response.headers().get(SERVED_BY).cloned();
    let is_here = (server.as_ref()).is_none_or(|it| *it == gate.front.config().me.to_string());
    let stays = library::keep_loaded(gate, &model, 0).await;
    let Some(why) = stays.or_else(|| (!is_here).then(|| library::runs_elsewhere(&model))) else {
        return Ok(response);
    };
    let mut response = reply(200, own.unloaded(Some(&why)));
    (response.headers_mut()).extend(server.map(|server| (SERVED_BY, server)));
    Ok(response)
}

/// Answers, without the oldest messages if the conversation is too long and the client allows it.
async fn shortened(
    gate: &Arc<Gate>,
    arrival: &mut Arrival,
    mut ask: Box<Ask>,
    first: RequestId,
) -> Result<Response, ApiError> {
    for _ in 0..SHORTENED_MAX {
        let asked = ask.truncates.then(|| ask.clone());
        let error = match answer(gate, arrival, ask).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let shortened = asked.zip(error.exceeded);
        ask = match shortened.and_then(|(asked, length)| asked.shortened(length)) {
            Some(shorter) => Box::new(shorter),
            None => return Err(error),
        };
        arrival.id = gate.front.mint();
        let request = arrival.id;
        tracing::debug!(target: STEPS, %request, %first, "without the oldest messages");
    }
    answer(gate, arrival, ask).await
}

async fn answer(gate: &Arc<Gate>, arrival: &Arrival, ask: Box<Ask>) -> Result<Response, ApiError> {
    if let Some(Events::Answer(events, audience)) = &arrival.events {
        let ask = each(gate, *ask).pop().ok_or_else(ApiError::lost)?;
        let (call, answer) = start(gate, arrival, 0, true, &ask).await?;
        Box::pin(chat_events::forward(call, answer, events, audience.clone())).await?;
        Ok(Response::default())
    } else if ask.stream {
        stream(gate, arrival, &each(gate, *ask)).await
    } else {
        whole(gate, arrival, &each(gate, *ask)).await
    }
}

/// The head of a stream waits for a provider: an error before that has its own status.
async fn stream(gate: &Arc<Gate>, arrival: &Arrival, asks: &[Ask]) -> Result<Response, ApiError> {
    let mut calls = Vec::with_capacity(asks.len());
    for (index, ask) in asks.iter().enumerate() {
        calls.push(start(gate, arrival, index, index == 0, ask).await?);
    }
    let (call, answer) = calls.first_mut().ok_or_else(ApiError::lost)?;
    // Proxies close a connection that is silent for a minute, and a model may be loaded for longer.
    if let Ok(begun) = timeout(HEAD_WAIT, begin(call, answer)).await {
        begun?;
    }
    let (provider, content_type) = (answer.provider.clone(), answer.content_type());
    let (has_several_prompts, ignored) =
        (answer.ask.has_several_prompts, answer.ask.ignored.clone());
    // The requests may wait for each other's slots, so all are read from now on.
    let streams = calls.into_iter().map(|(call, mut answer)| {
        answer.provider.clone_from(&provider);
        EventStream::new(call, answer)
    });
    let body = Choices::new(streams.collect(), has_several_prompts);
    Ok(described(body.response(content_type), provider, &ignored))
}

/// All answers in one body.
async fn whole(gate: &Arc<Gate>, arrival: &Arrival, asks: &[Ask]) -> Result<Response, ApiError> {
    let mut all = read_in_batches(gate, arrival, asks).await?;
    all.sort_by_key(|completed| completed.answer.index);
    let mut body = reply(200, Answer::whole(&all)?);
    let seen_by = BTreeSet::from_iter(all.iter().flat_map(|it| it.answer.witnesses()));
    let seen_by = Vec::from_iter(seen_by.iter().map(ToString::to_string)).join(", ");
    (body.headers_mut()).extend(HeaderValue::from_str(&seen_by).map(|it| (SEEN_BY, it)));
    let first = all.into_iter().next().ok_or_else(ApiError::lost)?.answer;
    if let Some(kind) = first.type_of_whole() {
        (body.headers_mut()).insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    }
    Ok(described(body, first.provider, &first.ask.ignored))
}

/// A provider may take fewer requests at once than a batch has. The rest are sent again, and the
/// next batches shrink to what it took. If it takes none of the first batch, the client is told.
async fn read_in_batches(
    gate: &Arc<Gate>,
    arrival: &Arrival,
    asks: &[Ask],
) -> Result<Vec<Completed>, ApiError> {
    let (mut all, mut at_once) = (Vec::new(), AT_ONCE);
    let mut left = VecDeque::from_iter(0..asks.len());
    let (mut answered_at, mut refused_at) = (Instant::now(), Instant::now());
    while !left.is_empty() {
        if refused_at.elapsed() >= SHRUNK_FOR {
            at_once = AT_ONCE;
        }
        // They are read at the same time, because a request is given up if nobody reads its answer.
        let mut reading = JoinSet::new();
        for index in Vec::from_iter(left.drain(..at_once.min(left.len()))) {
            let is_first = all.is_empty() && reading.is_empty();
            let (call, answer) = start(gate, arrival, index, is_first, &asks[index]).await?;
            reading.spawn(async move { (index, read(call, answer).await) });
        }
        let (before, mut refusal) = (all.len(), None);
        while let Some(read) = reading.join_next().await {
            // A task that panics is a defect of this node.
            match read.map_err(|_| ApiError::lost())? {
                (index, Err(error)) if error.reason == Some("busy") => {
                    left.push_back(index);
                    (refusal, refused_at) = (Some(error), Instant::now());
                }
                (_, completed) => {
                    all.push(completed?);
                    answered_at = Instant::now();
                }
            }
        }
        if let Some(error) = refusal {
            if all.is_empty() || answered_at.elapsed() >= BUSY_WAIT_MAX {
                return Err(error);
            }
            at_once = (all.len() - before).max(1);
            let wait = Duration::from_millis(error.retry_after_ms.unwrap_or(0).into());
            sleep_until(refused_at + wait.min(RETRY_WAIT_MAX)).await;
        }
    }
    Ok(all)
}

/// Another provider may have room before the one that names a longer wait.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(5);
/// Answers that are done are already counted, so the rest wait out somebody else's long answer.
const BUSY_WAIT_MAX: Duration = Duration::from_secs(60);
/// Each try of a full batch may cost two seconds.
const SHRUNK_FOR: Duration = Duration::from_secs(20);

/// Names the nodes that serve a request, and what its answer is made without.
fn described(mut response: Response, provider: Option<Provider>, ignored: &Ignored) -> Response {
    let helpers = provider.iter().flat_map(|it| &it.1.details.split.helpers);
    let helpers = Vec::from_iter(helpers.map(ToString::to_string));
    for (name, text) in [
        (
            SERVED_BY,
            provider.map(|it| it.0.to_string()).unwrap_or_default(),
        ),
        (HELPED_BY, helpers.join(", ")),
        (IGNORED, ignored.to_string()),
    ] {
        if let Some(value) = HeaderValue::from_str(&text)
            .ok()
            .filter(|it| !it.is_empty())
        {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

/// One request for each wanted answer.
fn each(gate: &Gate, mut ask: Ask) -> Vec<Ask> {
    let corrected = gate.front.models().corrected(&ask.model);
    if let Some(name) = corrected.filter(|_| ask.auto.is_none()) {
        ask.model = name;
    }
    let (prompts, choices) = (std::mem::take(&mut ask.prompts), ask.choices);
    ask.choices = choices.saturating_mul(u32::try_from(prompts.len()).unwrap_or(u32::MAX));
    if choices > 1 {
        // With a seed of the model's own, all choices would be the same.
        ask.given.insert(Parameter::Seed);
    }
    // Each choice draws its own tokens, and the first one as if it were alone.
    let one = &|prompt: &Prompt, index| Ask {
        prompts: vec![prompt.clone()],
        seed: ask.seed.map(|seed| seed.wrapping_add(index)),
        ..ask.clone()
    };
    let all = prompts.iter().flat_map(|prompt| {
        let indices = 0..u64::from(choices);
        indices.map(move |index| one(prompt, index))
    });
    all.collect()
}

/// Starts the request for the answer with this index. The first to start has the client's id.
async fn start(
    gate: &Arc<Gate>,
    arrival: &Arrival,
    index: usize,
    is_first: bool,
    ask: &Ask,
) -> Result<(Call, Answer), ApiError> {
    let config = gate.front.config();
    let silence = config.limits.silence_time.as_micros();
    let wish = arrival.wish()?;
    let request = match is_first {
        true => arrival.id,
        false => gate.front.mint(),
    };
    // The client knows the first one's id alone.
    if !is_first {
        tracing::debug!(target: STEPS, %request, first = %arrival.id, "another answer");
    }
    let key = format!("{}-{}", config.me.short(), arrival.id);
    let mut ask = ask.clone();
    ask.options.scope.is_passage = matches!(arrival.events, Some(Events::Search(_)));
    ask.options.scope.is_background |= gate.front.is_background(&arrival.account);
    // The answer keeps the rest for as long as its client reads.
    let prompt = ask.prompts.pop().ok_or_else(ApiError::lost)?;
    if ask.shape == Shape::OllamaText {
        // Its `context` repeats the conversation.
        ask.prompts.push(ask.options.media.unseen_in(&prompt));
    }
    // Upstream servers read without reporting progress. Two may have to try.
    let reading = Pace::slowest(0..prompt.estimated_tokens()).times(2);
    let silence = silence.max(reading.min(READING_MAX).0.into());
    let seed = Seed {
        request,
        trace: arrival.trace.under(request.span()),
        parent: arrival.parent,
        me: config.me,
        model: ask.model.clone(),
        prompt,
        arrived: arrival.at.wall,
        temperature_e6: ask.temperature_e6,
        top_p_e6: ask.top_p_e6,
        seed: ask.seed,
        max_tokens: ask.max_tokens,
        stops: ask.stops.clone(),
        options: ask.options.clone(),
        given: ask.given,
        ignored: Label::truncated(&ask.ignored.to_string()),
        wish,
        audience: arrival.current_audience(),
        client: arrival.client(),
        names_early: arrival.events.is_some(),
        auto: ask.auto.clone(),
        tenant: arrival.tenant,
        silence: Micros(u64::try_from(silence).unwrap_or(u64::MAX)),
    };
    let patience = match (is_first, ask.stream) {
        (true, _) => Patience::Usual,
        (_, false) => Patience::Unbounded,
        (_, true) => Patience::None,
    };
    let schema = Box::pin(SchemaCheck::of(&ask, &gate.schema_threads)).await;
    let schema = schema.map_err(|why| ApiError::of(&why, "", ""))?;
    let mut call = gate.begin(arrival, seed, patience).await?;
    call.schema = schema.map(Box::new);
    call.room = arrival.room.clone();
    if let Some(Events::Search(to)) = &arrival.events {
        call.witnesses = Some(to.clone());
    }
    Ok((call, Answer::new(ask, index, key, arrival.at.wall)))
}

/// Other streams cannot show a status, or still have to learn whether their prompt is too long.
const fn shows_waking(ask: &Ask) -> bool {
    ask.stream && !ask.truncates && !matches!(ask.shape, Shape::Responses | Shape::Messages)
}

/// Waits until a provider accepts the request.
async fn begin(call: &mut Call, answer: &mut Answer) -> Result<(), ApiError> {
    let mut event = call.next().await;
    // Providers that have refused are named before the failure.
    while let Some(
        early @ (Event::Ignored(_)
        | Event::Seen(_)
        | Event::Helped(_)
        | Event::Forwarded(_)
        | Event::Interim(_)),
    ) = event
    {
        if let Event::Ignored(names) = early {
            answer.ignore(&names);
        } else if shows_waking(&answer.ask) && matches!(early, Event::Interim(_)) {
            // A computer is being woken, which only a stream that has begun can show.
            return Ok(());
        }
        event = call.next().await;
    }
    started(call, answer, event).await
}

/// Takes the event that says whether a provider has accepted the request.
pub(crate) async fn started(
    call: &mut Call,
    answer: &mut Answer,
    event: Option<Event>,
) -> Result<(), ApiError> {
    let failure = match event {
        Some(Event::Started { served_by, model }) => {
            if answer.ask.auto.is_some() {
                answer.ask.model = model.name.clone();
            }
            answer.provider = Some((served_by, model));
            return Ok(());
        }
        Some(Event::Failed(failure)) => failure,
        Some(
            Event::Moved(_)
            | Event::Ignored(_)
            | Event::Interim(_)
            | Event::Helped(_)
            | Event::Seen(_)
            | Event::Forwarded(_)
            | Event::Text(_)
            | Event::Finished(_),
        )
        | None => Failure::Internal,
    };
    let error = answer.error(&failure);
    if answer.ask.auto.is_some() && error.status == 404 {
        return Err(auto::no_model(&call.gate).await);
    }
    let (model, now) = (&answer.ask.model, answer.created);
    if matches!(failure, Failure::Busy { .. } | Failure::UnknownModel)
        && let Some(percent) = call.gate.front.models().percent_read(model)
    {
        return Err(match call.gate.front.models().why_waiting(model) {
            Some(why) => ApiError::waiting(model, why),
            None => ApiError::loading(model, &format!("{percent} %")),
        });
    }
    // A model whose file is being checked has no id yet, so the router does not know it.
    if error.status == 404
        && let loading = loading(&call.gate).await
        && let Some((_, how_far)) = loading.iter().find(|(name, _)| is_spelling_of(model, name))
    {
        return Err(ApiError::loading(model, how_far));
    }
    if error.status == 404
        && let Some(error) = library::offer(&call.gate, model).await
    {
        return Err(error);
    }
    // Otherwise clients that try again after a failure would read that the model never existed.
    match call.gate.front.models().left_at(model, now) {
        Some(at) if error.status == 404 => Err(ApiError::left(model, now.as_secs() - at.as_secs())),
        Some(_) | None => Err(error),
    }
}

async fn read(mut call: Call, mut answer: Answer) -> Result<Completed, ApiError> {
    begin(&mut call, &mut answer).await?;
    let mut text: Vec<u8> = Vec::new();
    while let Some(event) = call.next().await {
        match event {
            Event::Started { .. } | Event::Interim(_) | Event::Forwarded(_) => {}
            Event::Moved(node) => answer.seen_by.push(node),
            Event::Seen(nodes) => answer.seen_by.extend(nodes),
            Event::Ignored(names) => answer.ignore(&names),
            Event::Helped(new) => {
                if let Some((_, model)) = &mut answer.provider {
                    let all = &mut model.details.split.helpers;
                    answer.seen_by.extend(new.iter().chain(all.iter()));
                    *all = messages::List::truncated(new.iter().chain(all.iter()).copied());
                }
            }
            Event::Text(more) if text.len() + more.len() > ANSWER_BYTES_MAX => {
                return Err(answer.error(&Failure::Internal));
            }
            Event::Text(more) => text.extend_from_slice(&more),
            Event::Finished(ending) => {
                return Ok(Completed {
                    answer,
                    text,
                    ending,
                });
            }
            Event::Failed(failure) => return Err(answer.error(&failure)),
        }
    }
    Err(ApiError::lost())
}
