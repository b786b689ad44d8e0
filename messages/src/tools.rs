//! The plain-text encoding of tool use and reasoning in a conversation, readable by every model and
//! provider.
//!
//! Tools are declared at the end of the first system message: [`TOOLS_OPEN`], their JSON
//! definitions in OpenAI's format, then [`TOOLS_CLOSE`]. A call is a JSON object with `name` and
//! `arguments` between [`CALL_OPEN`] and [`CALL_CLOSE`], at the end of the assistant message. Its
//! result is a user message, between [`RESULT_OPEN`] and [`RESULT_CLOSE`].
//!
//! Reasoning goes at the start of the assistant message, between [`THOUGHTS_OPEN`] and
//! [`THOUGHTS_CLOSE`].

/// Opens the model's reasoning.
pub const THOUGHTS_OPEN: &str = "<think>";
/// Closes the model's reasoning.
pub const THOUGHTS_CLOSE: &str = "</think>";
/// Opens the tool definitions.
pub const TOOLS_OPEN: &str =
    "You can call these functions. Each line describes one as JSON.\n<tools>\n";
/// Closes the tool definitions.
pub const TOOLS_CLOSE: &str = "</tools>\n\
    To call a function, write its name and its arguments as JSON between these marks:\n\
    <tool_call>\n{\"name\": \"NAME\", \"arguments\": {\"ARGUMENT\": \"VALUE\"}}\n</tool_call>\n\
    Its result comes back between <tool_response> marks.";
/// Follows [`TOOLS_CLOSE`] regardless of the client's tool choice, so that changing the choice
/// leaves the prompt prefix intact. The grammar enforces the choice instead.
pub const TOOLS_OPTIONAL: &str = " Where no function helps, answer without a call.";
/// Opens a tool call.
pub const CALL_OPEN: &str = "<tool_call>";
/// Closes a tool call.
pub const CALL_CLOSE: &str = "</tool_call>";
/// Opens a tool result.
pub const RESULT_OPEN: &str = "<tool_response>";
/// Closes a tool result.
pub const RESULT_CLOSE: &str = "</tool_response>";

/// A call is streamed once it reaches this many bytes. A shorter call takes a few seconds at most,
/// and can still be emitted as text if it is malformed.
pub const STREAMED_FROM: usize = 128;
