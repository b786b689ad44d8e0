// What a template does with tools, and what a model that was trained with it writes to call one.

#pragma once

#include "chat.h"

// A chat in which a tool is called and has answered, and the tool.
common_json sample_chat();
common_json sample_tools();

// A chat without calls, for a template that leaves them to the text of messages, and the general
// format if that is what the template tells the model in this prompt; otherwise nothing.
common_json sample_chat_of_texts();
common_json form_in_texts(const std::string & prompt);

// How the model calls tools, from what llama.cpp makes of the sample: whether as every model is told
// to, or as JSON with nothing around it, or else what its calls begin with, how deep in objects
// their arguments are where those are JSON, and the names of tokens that are a part of calls.
common_json form_of_calls(const common_chat_params & sample);

// The messages with a call in each, its result behind it, for a template that knows no others.
common_json singly(const common_json & messages);

// The calls in an answer to a chat that has these parameters. `is_whole`: the model has ended it.
common_json calls_in(const common_chat_params & params, const std::string & answer, bool is_whole);

// The tools with no more of their schemas than what tells text from JSON: llama.cpp makes a grammar
// of all the rest, which takes seconds for some.
common_json outlined(const common_json & tools);
