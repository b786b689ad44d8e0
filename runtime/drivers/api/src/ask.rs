//! Reads client requests strictly: a wrong type or value is an error that names its parameter, and
//! a field that has no effect is noted in [`Ask::ignored`].

mod anthropic;
mod chat;
mod context;
mod fields;
mod gbnf;
mod ignored;
mod infill;
mod language;
mod ollama;
mod options;
mod pictures;
mod prompt;
mod rerank;
mod responses;
mod sampling;
mod speech;
mod tools;
mod truncate;

use crate::completion::AT_ONCE;
use crate::error::ApiError;
use crate::parts::Offered;
pub(crate) use context::pack as pack_context;
use fields::{Fields, Kind};
pub(crate) use ignored::Ignored;
use messages::limits::{FORM_BYTES_MAX, NAME_BYTES_MAX, PROMPT_BYTES_MAX};
use messages::preset::{Given, Parameter, Stops};
use messages::{Constraint, Label, List, ModelAdvert, Options, Output, Prompt, Text};
use options::Variables;
use prompt::Conversation;
pub(crate) use rerank::Ranking;
use sampling::known;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
pub(crate) use tools::Declared;
use tools::Tools;
use truncate::cut;

/// The route of a completion (see [`crate::routes::COMPLETIONS`]), which determines the form of
/// request and answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Chat,
    Text,
    Responses,
    Messages,
    /// Anthropic's `/v1/messages/count_tokens`: how long the prompt is.
    Count,
    OllamaChat,
    OllamaText,
    Vectors,
    OllamaVectors,
    /// Ollama's `/api/embeddings`, for one text.
    OllamaVector,
    /// `/tokenize`, as vLLM and llama.cpp's server have it.
    Tokens,
    /// `/v1/rerank`, as Jina and llama.cpp's server have it.
    Rerank,
    /// `/infill` of llama.cpp's server.
    Infill,
    /// The words of a recording.
    Transcript(TranscriptForm),
}

/// The forms of a transcript in OpenAI's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TranscriptForm {
    Json,
    Text,
    Srt,
    Vtt,
    VerboseJson,
    DiarizedJson,
}

/// A completion request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ask {
    pub(crate) shape: Shape,
    pub(crate) model: Label<NAME_BYTES_MAX>,
    /// Each has an answer or a vector of its own.
    pub(crate) prompts: Vec<Prompt>,
    pub(crate) has_several_prompts: bool,
    /// The schema of an answer without calls. It is checked even if the grammar has no room for it.
    pub(crate) schema_beside_tools: messages::Text,
    /// The schemas of the arguments of `strict` tools, by the names that a call may have.
    pub(crate) strict_tools: BTreeMap<String, messages::Text>,
    pub(crate) temperature_e6: u32,
    pub(crate) top_p_e6: u32,
    pub(crate) seed: Option<u64>,
    pub(crate) max_tokens: Option<u32>,
    pub(crate) stops: Stops,
    pub(crate) stream: bool,
    pub(crate) include_usage: bool,
    pub(crate) tools: Offered,
    /// How the client knows the tools that are no plain functions, by their names for the model.
    pub(crate) declared: BTreeMap<String, Declared>,
    /// Whether the client has sent `functions`, and so expects a `function_call`.
    pub(crate) has_functions: bool,
    pub(crate) options: Options,
    /// What the client has set. The model's own defaults apply to the rest.
    pub(crate) given: Given,
    pub(crate) ignored: Ignored,
    /// How many answers are wanted.
    pub(crate) choices: u32,
    /// Settings that the answer repeats.
    pub(crate) echo: Map<String, Value>,
    /// The length to which longer vectors are cut.
    pub(crate) dimensions: Option<usize>,
    /// Whether the client wants vectors in base64.
    pub(crate) vectors_as_text: bool,
    /// Whether a prompt that is too long is cut, and not refused.
    pub(crate) truncates: bool,
    /// For how many seconds the model is to stay in memory after the request.
    pub(crate) keep_alive: Option<u64>,
    /// The parameter of a picture that the model must see to answer.
    pub(crate) asked_picture: Option<String>,
    /// What the answer to a rerank request lists.
    pub(crate) ranking: Ranking,
    /// What the model `auto` may be, if the client has asked for that.
    pub(crate) auto: Option<messages::router::Auto>,
}

impl Shape {
    /// Whether its requests may have pictures.
    pub(crate) const fn has_pictures(self) -> bool {
        matches!(
            self,
            Self::Chat
                | Self::Responses
                | Self::Messages
                | Self::Count
                | Self::OllamaChat
                | Self::OllamaText
                | Self::Tokens
        )
    }

    pub(crate) const fn prompt_param(self) -> &'static str {
        match self {
            Self::Chat | Self::Messages | Self::Count | Self::OllamaChat => "messages",
            Self::Text | Self::OllamaText | Self::OllamaVector | Self::Tokens => "prompt",
            Self::Responses | Self::Vectors | Self::OllamaVectors => "input",
            Self::Rerank => "documents",
            Self::Infill => "input_prefix",
            Self::Transcript(_) => "file",
        }
    }
}

/// Reads the body of a route.
type Read = fn(Shape, &Fields<'_>) -> Result<Ask, ApiError>;

impl Ask {
    /// Reads a request's body.
    ///
    /// # Errors
    /// 400, or 404 for a model that no node can have, with the parameter named where there is one.
    pub(crate) fn parse(shape: Shape, body: &[u8]) -> Result<Self, ApiError> {
        let malformed = |message: &str| ApiError::new(400, "invalid_json", message);
        if body.is_empty() {
            return Err(malformed("the body is empty: send a JSON object"));
        }
        let text = crate::unicode::repair(body);
        let text = text.ok_or_else(|| malformed("the body is not UTF-8 text"))?;
        let (known, read): (_, Read) = match shape {
            Shape::Chat => (KNOWN, |_, it| Self::chat(it)),
            Shape::Text => (KNOWN, |_, it| Self::text(it)),
            Shape::Responses => (responses::KNOWN, |_, it| responses::ask(it)),
            Shape::Messages | Shape::Count => (anthropic::KNOWN, anthropic::ask),
            Shape::OllamaChat | Shape::OllamaText => (ollama::KNOWN, ollama::ask),
            Shape::Vectors | Shape::OllamaVectors | Shape::OllamaVector => {
                (KNOWN_OF_TEXTS, Self::vectors)
            }
            Shape::Tokens => (KNOWN_OF_TEXTS, |_, it| Self::tokens(it)),
            Shape::Rerank => (rerank::KNOWN, |_, it| rerank::ask(it)),
            Shape::Infill => (infill::KNOWN, |_, it| infill::ask(it)),
            Shape::Transcript(_) => return Err(speech::no_form()),
        };
        let fields = Fields::parse(&text, known).map_err(|error| {
            malformed(&format!(
                "the body is not a valid JSON object for this API: {error}"
            ))
        })?;
        let mut ask = read(shape, &fields)?;
        ask.options.scope.is_background = is_flex(&fields);
        ask.ignored = fields.finish();
        Ok(ask)
    }

    fn chat(fields: &Fields<'_>) -> Result<Self, ApiError> {
        let mut ask = Self::new(Shape::Chat, fields)?;
        ask.converse(fields, chat::messages(fields)?, chat::tools(fields)?)?;
        ask.of_openai(fields)?;
        ask.parse_logprobs(fields)?;
        let mut variables = Variables::of_openai(fields)?;
        ask.parse_reasoning(fields, &mut variables);
        ask.set_template_variables(variables)?;
        Ok(ask)
    }

    fn text(fields: &Fields<'_>) -> Result<Self, ApiError> {
        let mut ask = Self::new(Shape::Text, fields)?;
        ask.ask_for_each(texts(fields, "prompt")?, infill::suffix(fields)?.as_ref())?;
        ask.of_openai(fields)?;
        if ask.choices > 1 && ask.has_several_prompts {
            let message = "`n` above 1 is only for a single `prompt`";
            return Err(ApiError::value("n", message));
        }
        if ask.stream && ask.prompts.len() > AT_ONCE {
            let message = format!("with `stream`, `prompt` may have {AT_ONCE} texts at most");
            return Err(ApiError::value("prompt", &message));
        }
        ask.max_tokens = ask.max_tokens.or(Some(TEXT_TOKENS));
        ask.given.insert(Parameter::MaxTokens);
        ask.parse_logprobs(fields)?;
        Ok(ask)
    }

    fn vectors(shape: Shape, fields: &Fields<'_>) -> Result<Self, ApiError> {
        let mut ask = Self::new(shape, fields)?;
        ask.stream = false;
        ask.options.output = Output::Embedding;
        ask.vectors_as_text = match fields.string("encoding_format")?.as_deref() {
            None | Some("float") => false,
            Some("base64") => true,
            Some(_) => return Err(fields.wrong("encoding_format", "be float or base64")),
        };
        let dimensions = fields.whole("dimensions", 1, i32::from(u16::MAX))?;
        ask.dimensions = dimensions.and_then(|number| usize::try_from(number).ok());
        if matches!(shape, Shape::OllamaVectors | Shape::OllamaVector) {
            ask.keep_alive = ollama::keep_alive(fields)?;
            ask.truncates = fields.flag("truncate")?.unwrap_or(true);
        }
        ask.ask_for_each(texts(fields, shape.prompt_param())?, None)?;
        Ok(ask)
    }

    /// Reads a request for tokens, by the parameter names of vLLM's and llama.cpp's servers.
    fn tokens(fields: &Fields<'_>) -> Result<Self, ApiError> {
        let mut ask = Self::new(Shape::Tokens, fields)?;
        ask.stream = false;
        ask.options.output = Output::Tokens;
        if fields.raw("messages").is_some() {
            ask.converse(fields, chat::messages(fields)?, chat::tools(fields)?)?;
            ask.set_template_variables(Variables::of_openai(fields)?)?;
            return Ok(ask);
        }
        let text = match fields.string("content")? {
            None => fields.string("prompt")?,
            text => text,
        };
        let text = text.ok_or_else(|| fields.wrong("prompt", "be a string"))?;
        ask.ask_for(Prompt::Raw(Text::from(text)))?;
        Ok(ask)
    }

    /// A request for a model, with the way in which its tokens are drawn.
    fn new(shape: Shape, fields: &Fields<'_>) -> Result<Self, ApiError> {
        options::check(shape, fields)?;
        let mut ask = Self::plain(shape, model(shape, fields)?);
        ask.stream = fields.flag("stream")?.unwrap_or(false);
        ask.parse_sampling(fields)?;
        ask.parse_response_format(fields)?;
        Ok(ask)
    }

    fn plain(shape: Shape, model: Label<NAME_BYTES_MAX>) -> Self {
        Self {
            shape,
            model,
            prompts: Vec::new(),
            has_several_prompts: false,
            schema_beside_tools: messages::Text::default(),
            strict_tools: BTreeMap::new(),
            temperature_e6: millionths(TEMPERATURE),
            top_p_e6: millionths(TOP_P),
            seed: None,
            max_tokens: None,
            stops: List::new(),
            stream: false,
            include_usage: false,
            tools: Vec::new(),
            declared: BTreeMap::new(),
            has_functions: false,
            given: Given::default(),
            ignored: Ignored::default(),
            options: Options::default(),
            choices: 1,
            echo: Map::new(),
            dimensions: None,
            vectors_as_text: false,
            truncates: false,
            keep_alive: None,
            asked_picture: None,
            ranking: Ranking::default(),
            auto: None,
        }
    }

    /// What both older routes of OpenAI's API have.
    fn of_openai(&mut self, fields: &Fields<'_>) -> Result<(), ApiError> {
        // The newer name wins where both are given.
        self.parse_max_tokens(fields, "max_tokens")?;
        self.parse_max_tokens(fields, "max_completion_tokens")?;
        self.parse_stops(fields, "stop")?;
        self.include_usage = include_usage(fields, self.stream)?;
        if let Some(choices) = fields.whole("n", 1, CHOICES_MAX)? {
            self.choices = choices.unsigned_abs();
        }
        Ok(())
    }

    /// Asks for the next message of a conversation.
    fn converse(
        &mut self,
        fields: &Fields<'_>,
        mut conversation: Conversation,
        tools: Tools<'_>,
    ) -> Result<(), ApiError> {
        let mut offer = tools.offer()?;
        let controls = &mut self.options.controls;
        if !offer.names.iter().any(|(_, may)| *may) {
            // A form that the client sets has no room for calls.
            if self.options.form == Constraint::Free {
                self.options.form = offer.form;
            }
        } else {
            controls.deferred_tools = offer.deferred.into();
            match std::mem::replace(&mut self.options.form, offer.form) {
                Constraint::Free | Constraint::Calls { .. } => {}
                Constraint::Json(schema) => {
                    // The model cannot choose well between two forms of which it knows one.
                    offer.instructions += WITHOUT_CALL;
                    self.schema_beside_tools = schema.clone();
                    offer.instructions += &String::from_utf8_lossy(&schema.0);
                    match self.options.form {
                        Constraint::Calls { required: true, .. } => {}
                        _ if offer.bytes + schema.len() <= FORM_BYTES_MAX => {
                            controls.schema = schema;
                        }
                        Constraint::Calls { .. }
                        | Constraint::Free
                        | Constraint::Json(_)
                        | Constraint::Grammar(_) => {
                            fields.ignore("response_format");
                        }
                    }
                }
                Constraint::Grammar(_) => {
                    let message = "`grammar` is not supported together with tools: leave one out";
                    return Err(ApiError::unsupported("grammar", message));
                }
            }
        }
        conversation.instruct(offer.instructions);
        (self.tools, self.declared) = (offer.names, offer.declared);
        (self.has_functions, self.strict_tools) = (offer.has_functions, offer.strict);
        self.ask_about(conversation)
    }

    fn ask_about(&mut self, mut conversation: Conversation) -> Result<(), ApiError> {
        if conversation.has_system {
            self.given.insert(Parameter::System);
        }
        let mut pictures = std::mem::take(&mut conversation.pictures);
        self.asked_picture = pictures.asked.take();
        let (newest, older) = pictures.split();
        let prompt = conversation.prompt(self.shape.prompt_param())?;
        self.options.media = newest;
        self.ask_for(
            older
                .iter()
                .fold(prompt, |prompt, it| it.unseen_in(&prompt)),
        )
    }

    /// Fits the request to what its model takes at any provider. One that sees nothing reads words
    /// in the places of earlier pictures.
    ///
    /// # Errors
    /// 400 if the model cannot answer without what it does not take.
    pub(crate) fn fit(&mut self, model: &ModelAdvert) -> Result<(), ApiError> {
        let (name, media) = (&*model.name, &mut self.options.media);
        if media.kind().is_none_or(|kind| model.lineage.takes(kind)) {
            return Ok(());
        }
        if matches!(self.shape, Shape::Transcript(_)) && model.lineage.hears() {
            let message = format!(
                "No computer with {name} can tell speakers apart. Run `mesh-node pull speakers` on \
                 one that has {name}."
            );
            return Err(ApiError::value("model", &message).because("no_diarization"));
        }
        if matches!(self.shape, Shape::Transcript(_)) {
            let message =
                format!("{name} cannot transcribe speech. Choose a Whisper model, or `whisper-1`.");
            return Err(ApiError::value("model", &message));
        }
        if let Some(param) = &self.asked_picture {
            let message = format!(
                "{name} cannot read pictures. Choose a model that can. `/v1/models` lists `image` \
                 among the inputs of such models. To add picture support, put the model's `mmproj` \
                 file next to it."
            );
            return Err(ApiError::value(param, &message).because("no_image_input"));
        }
        let media = std::mem::take(media);
        self.prompts = self.prompts.iter().map(|it| media.unseen_in(it)).collect();
        Ok(())
    }

    /// With a `suffix`, the model fills the gap between each text and that one.
    fn ask_for_each(&mut self, texts: Vec<String>, suffix: Option<&Text>) -> Result<(), ApiError> {
        for text in texts.into_iter().map(Text::from) {
            self.ask_for(match suffix {
                Some(suffix) => infill::between(text, suffix.clone()),
                None => Prompt::Raw(text),
            })?;
        }
        self.has_several_prompts = self.prompts.len() > 1;
        Ok(())
    }

    fn ask_for(&mut self, mut prompt: Prompt) -> Result<(), ApiError> {
        if self.truncates && prompt.len() > PROMPT_BYTES_MAX {
            let shorter = cut(&prompt, PROMPT_BYTES_MAX, &self.options.output);
            prompt = shorter.unwrap_or(prompt);
        }
        if prompt.len() > PROMPT_BYTES_MAX {
            let message = format!(
                "The prompt is too long for any model: it has {} bytes, and the limit is \
                 {PROMPT_BYTES_MAX}. Shorten it.",
                prompt.len()
            );
            let error = ApiError::new(400, "context_length_exceeded", &message);
            return Err(error.about(self.shape.prompt_param()));
        }
        self.prompts.push(prompt);
        Ok(())
    }
}

fn texts(fields: &Fields<'_>, name: &str) -> Result<Vec<String>, ApiError> {
    let must = format_args!("be a text or an array of at most {TEXTS_MAX} texts");
    let texts = match fields.kind(name) {
        Some(Kind::Text) => fields.string(name)?.into_iter().collect(),
        Some(Kind::Array) => {
            let texts: Result<Option<List<String, TEXTS_MAX>>, _> = fields.typed(name, must);
            let text = fields.raw(name).map_or("", RawValue::get);
            let first = text.trim_start_matches(|it: char| it == '[' || it.is_whitespace());
            let is_number = first.starts_with(|it: char| it == '-' || it.is_ascii_digit());
            match texts {
                Err(_) if is_number => return Err(ApiError::value(name, NO_TOKENS)),
                texts => texts?.unwrap_or_default().into_vec(),
            }
        }
        Some(Kind::Object | Kind::Number | Kind::Flag) | None => Vec::new(),
    };
    if texts.is_empty() {
        Err(fields.wrong(name, must))
    } else {
        Ok(texts)
    }
}

fn model(shape: Shape, fields: &Fields<'_>) -> Result<Label<NAME_BYTES_MAX>, ApiError> {
    let Some(name) = fields.string("model")?.filter(|name| !name.is_empty()) else {
        // Clients of llama.cpp's server name none, because that server has only one.
        if matches!(shape, Shape::Rerank | Shape::Infill) {
            return Ok(Label::default());
        }
        let message = "you must name a model: GET /v1/models lists the available ones";
        return Err(ApiError::value("model", message));
    };
    Label::try_from(name.as_str())
        .map_err(|_| ApiError::unknown_model(&Label::<NAME_BYTES_MAX>::truncated(&name)))
}

fn include_usage(fields: &Fields<'_>, stream: bool) -> Result<bool, ApiError> {
    let options = fields.object("stream_options", "include_usage")?;
    let Some(options) = options else {
        return Ok(false);
    };
    if !stream {
        let message = "`stream_options` is only for `stream: true`";
        return Err(ApiError::value("stream_options", message));
    }
    Ok(options.flag("include_usage")?.unwrap_or(false))
}

fn millionths(fraction: f64) -> u32 {
    // The range was checked, so nothing is cut off.
    (fraction * 1_000_000.0).round() as u32
}

/// The defaults, as those of llama.cpp's own server. With the 1 of OpenAI's API, which is made for
/// larger models, small ones answer nonsense.
const TEMPERATURE: f64 = 0.8;
const TOP_P: f64 = 0.95;

/// Texts of one request: the API's own limit.
const TEXTS_MAX: usize = 2_048;
/// Some clients count tokens with the vocabulary of a model of OpenAI's.
const NO_TOKENS: &str = "send texts, not token ids, because the ids may come from another model's \
                         vocabulary (for LangChain's embeddings: check_embedding_ctx_length=False)";
/// The text before the schema of an answer that may be a call instead.
const WITHOUT_CALL: &str =
    "\nWhere you call no function, answer with nothing but JSON that this schema allows:\n";
/// Answers to one request: they are computed at the same time.
const CHOICES_MAX: i32 = AT_ONCE as i32;
/// The API's own default for text completions: clients that leave `max_tokens` out rely on it,
/// because a model that only continues text seldom ends by itself.
const TEXT_TOKENS: u32 = 16;

/// The parameters that are read. All others are ignored.
const KNOWN: &str = known!(
    "audio best_of chat_template_kwargs echo enable_thinking frequency_penalty function_call \
     functions grammar guided_choice guided_grammar guided_json guided_regex ignore_eos \
     json_schema logit_bias logprobs max_completion_tokens max_tokens messages min_p min_tokens \
     modalities model n parallel_tool_calls presence_penalty prompt reasoning reasoning_effort \
     repeat_penalty repetition_penalty response_format seed service_tier stop stream \
     stream_options structured_outputs suffix temperature thinking tool_choice tools top_k \
     top_logprobs top_p typical_p"
);
const KNOWN_OF_TEXTS: &str = "chat_template_kwargs content dimensions enable_thinking \
    encoding_format input keep_alive messages model prompt reasoning_effort tool_choice tools \
    service_tier truncate";

/// Whether the request asks for spare capacity only. Other tiers have no effect.
fn is_flex(fields: &Fields<'_>) -> bool {
    let tier = fields.lenient("service_tier", Fields::string);
    let is_flex = tier.map(|it| it.trim().eq_ignore_ascii_case("flex"));
    if is_flex == Some(false) {
        fields.ignore("service_tier");
    }
    is_flex == Some(true)
}
