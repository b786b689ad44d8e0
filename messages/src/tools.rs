//! How tools, and what a model thought, are written in a conversation of texts, so that every model
//! and every provider can read it.
//!
//! They are described at the end of the first system message: [`TOOLS_OPEN`], their definitions in
//! JSON as OpenAI's API has them, [`TOOLS_CLOSE`]. A call is a JSON object with a `name` and its
//! `arguments` between [`CALL_OPEN`] and [`CALL_CLOSE`], at the end of the model's message. Its
//! result is a user's message, between [`RESULT_OPEN`] and [`RESULT_CLOSE`].
//!
//! What the model thought stands at the beginning of its message, between [`THOUGHTS_OPEN`] and
//! [`THOUGHTS_CLOSE`].

/// Before what the model thought.
pub const THOUGHTS_OPEN: &str = "<think>";
/// After what the model thought.
pub const THOUGHTS_CLOSE: &str = "</think>";
/// Before the definitions of the tools.
pub const TOOLS_OPEN: &str =
    "You can call these functions. Each line describes one as JSON.\n<tools>\n";
/// After the definitions.
pub const TOOLS_CLOSE: &str = "</tools>\n\
    To call a function, write its name and its arguments as JSON between these marks:\n\
    <tool_call>\n{\"name\": \"NAME\", \"arguments\": {\"ARGUMENT\": \"VALUE\"}}\n</tool_call>\n\
    Its result comes back between <tool_response> marks.";
/// After [`TOOLS_CLOSE`]. It stands there whatever the client allows or demands, so that the next
/// request with another choice goes on from the same prompt: the form of the answer holds the model
/// to it.
pub const TOOLS_OPTIONAL: &str = " Where no function helps, answer without a call.";
/// Before a call.
pub const CALL_OPEN: &str = "<tool_call>";
/// After a call.
pub const CALL_CLOSE: &str = "</tool_call>";
/// Before the result of a call.
pub const RESULT_OPEN: &str = "<tool_response>";
/// After the result of a call.
pub const RESULT_CLOSE: &str = "</tool_response>";

/// A call is streamed once it has so many bytes. A shorter one takes a few seconds at most, and can
/// still become text if it turns out to be malformed.
pub const STREAMED_FROM: usize = 128;
