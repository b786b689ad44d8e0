// What llama.cpp's chat code makes of a conversation: a question and its answer are JSON.
//
// The question has a template with its tokens and variables, the time, and messages and tools as
// OpenAI's API has them. The answer has the prompt, or `error`. Where the question has an `answer` of the model, it
// has the calls in that. Without messages it says whether the template can be read, what stands
// around a model's thoughts, and how the model calls tools.

#include "chat-auto-parser.h"
#include "chat.h"
#include "log.h"
#include "tools.h"

#include <cctype>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <map>
#include <mutex>

namespace {

using json = common_json;

// Variables that many templates know.
const std::string THINKS = "enable_thinking";
const std::string EFFORT = "reasoning_effort";

// A template that was read.
struct known_template {
    common_chat_templates_ptr templates;
    std::shared_ptr<common_chat_template> parsed;
    bool takes_instructions = true;
    // Whether the template alone makes the prompt of a chat. All that llama.cpp does beside takes
    // several times as long, and fails for some templates.
    bool is_plain = false;
    bool is_plain_with_tools = false;
    // Whether a message may have several calls.
    bool takes_several_calls = true;
    // Whether a message has thoughts or a text beside its calls, as with gpt-oss.
    bool takes_no_text_with_calls = false;
    json thoughts;
    json calls;
    // Whether each message of the model must say what it thought, even if that is nothing.
    bool wants_thoughts = false;
    // Whether it writes what the model thought before a message.
    bool reads_thoughts = false;
};

std::string formatted(const std::string & format, std::time_t time) {
    char text[256];
    return std::string(text, std::strftime(text, sizeof(text), format.c_str(), std::gmtime(&time)));
}

// The template with the time in place of each `strftime_now('...')`, which is the machine's own:
// all providers of an answer must come to the same prompt, at whatever time each begins. Published
// templates call it with a format that stands there.
std::string dated(const std::string & source, std::time_t time) {
    static const std::string call = "strftime_now(";
    std::string out;
    size_t from = 0;
    for (size_t at; (at = source.find(call, from)) != std::string::npos;) {
        const size_t begin = at + call.size();
        const char quote = begin < source.size() ? source[begin] : '\0';
        const size_t end = source.find(quote, begin + 1);
        const bool is_text = quote == '\'' || quote == '"';
        if (is_text && end != std::string::npos && source.compare(end + 1, 1, ")") == 0) {
            const std::string format = source.substr(begin + 1, end - begin - 1);
            out += source.substr(from, at - from) + quote + formatted(format, time) + quote;
            from = end + 2;
        } else {
            out += source.substr(from, begin - from);
            from = begin;
        }
    }
    return out + source.substr(from);
}

// The instructions as words of the user, for a template that knows no system role: before the next
// ones, or behind the last. llama.cpp does it with the first message alone. Such templates also want
// the roles to alternate.
json instructed(const json & messages) {
    json out = json::array();
    std::string said;
    const auto user_said = [&] {
        if (!said.empty()) {
            said.pop_back();
            json turn = json::object();
            turn["role"] = "user";
            turn["content"] = said;
            out.push_back(turn);
            said.clear();
        }
    };
    for (const json & message : messages) {
        const std::string role = message.at("role").get<std::string>();
        if (role == "system" || role == "user") {
            said += message.at("content").get<std::string>() + "\n";
            continue;
        }
        user_said();
        out.push_back(message);
    }
    user_said();
    return out;
}

// The messages as the template takes them.
json fitted(const known_template & known, json messages) {
    for (json & message : messages) {
        if (known.takes_no_text_with_calls && message.contains("tool_calls")
            && message.contains("reasoning_content") && message.at("content") != "") {
            message["reasoning_content"] = message.at("reasoning_content").get<std::string>()
                + "\n\n" + message.at("content").get<std::string>();
            message["content"] = "";
        }
        if (known.wants_thoughts && message.at("role") == "assistant"
            && !message.contains("reasoning_content")) {
            message["reasoning_content"] = "";
        }
    }
    if (!known.takes_several_calls) {
        messages = singly(messages);
    }
    return known.takes_instructions ? messages : instructed(messages);
}

// What a template is told beside the conversation.
struct template_context {
    std::time_t time;
    json variables;

    template_context(std::time_t time, const json & given) : time(time) {
        variables = json::object();
        variables["date_string"] = formatted("%d %b %Y", time);
        variables["datetime"] = formatted("%b %d %Y", time);
        for (const auto & [name, value] : given.items()) {
            variables[name] = value;
        }
    }

    bool thinks() const {
        return !variables.contains(THINKS) || variables.at(THINKS) != false;
    }
};

// `may_call` has llama.cpp say what calls look like, which a prompt does not need.
common_chat_params rendered(const known_template & known, const json & messages,
                            const json & tools, const template_context & context,
                            bool may_call) {
    common_chat_templates_inputs inputs;
    inputs.messages = common_chat_msgs_parse_oaicompat(fitted(known, messages));
    inputs.tools = common_chat_tools_parse_oaicompat(tools);
    inputs.tool_choice = may_call ? COMMON_CHAT_TOOL_CHOICE_AUTO : COMMON_CHAT_TOOL_CHOICE_NONE;
    inputs.parallel_tool_calls = true;
    inputs.reasoning_format = COMMON_REASONING_FORMAT_AUTO;
    inputs.enable_thinking = context.thinks();
    inputs.now = std::chrono::system_clock::from_time_t(context.time);
    for (const auto & [name, value] : context.variables.items()) {
        inputs.chat_template_kwargs[name] = value.dump();
    }
    return common_chat_templates_apply(known.templates.get(), inputs);
}

// The prompt as the template alone makes it.
std::string plainly(const known_template & known, const json & messages, const json & tools,
                    const template_context & context) {
    autoparser::generation_params params;
    params.messages = fitted(known, messages);
    for (json & message : params.messages) {
        // The name that gpt-oss has for it.
        if (message.contains("reasoning_content")) {
            message["thinking"] = message.at("reasoning_content");
        }
    }
    if (known.parsed->original_caps().supports_object_arguments) {
        for (json & message : params.messages) {
            if (message.contains("tool_calls")) {
                for (json & call : message.at("tool_calls")) {
                    json & arguments = call.at("function").at("arguments");
                    arguments = json::parse(arguments.get<std::string>());
                }
            }
        }
    }
    params.tools = common_chat_tools_to_json_oaicompat(common_chat_tools_parse_oaicompat(tools));
    params.add_generation_prompt = true;
    params.enable_thinking = context.thinks();
    params.now = std::chrono::system_clock::from_time_t(context.time);
    params.extra_context = context.variables;
    return common_chat_template_direct_apply(*known.parsed, params);
}

json a_chat() {
    return json::parse(R"([
        {"role": "system", "content": "Hello."}, {"role": "user", "content": "Hello."},
        {"role": "assistant", "content": "Hello."}, {"role": "user", "content": "Hello."}
    ])");
}

// No template has this text itself.
const std::string MARK = "d1a7e0c5";

bool writes_thoughts(const known_template & known, bool calls, const template_context & context) {
    json chat = calls ? sample_chat() : a_chat();
    if (!calls) {
        chat.erase(3);
    }
    // Some templates leave out the thoughts before the last question.
    chat.at(calls ? 1 : 2)["reasoning_content"] = MARK;
    try {
        const json tools = calls ? sample_tools() : json();
        return plainly(known, chat, tools, context).find(MARK) != std::string::npos;
    } catch (const std::exception &) {
        return false;
    }
}

bool takes(const known_template & known, const json & chat, const template_context & context) {
    try {
        plainly(known, chat, json(), context);
        return true;
    } catch (const std::exception &) {
        return false;
    }
}

// Whether all messages are as every template expects them: instructions, and then the user and the
// model in turns.
bool is_usual(const json & messages) {
    const size_t first = messages.at(0).at("role") == "system" ? 1 : 0;
    for (size_t at = first; at < messages.size(); at++) {
        const json & message = messages.at(at);
        const std::string role = (at - first) % 2 == 0 ? "user" : "assistant";
        if (message.at("role") != role || message.contains("tool_calls")) {
            return false;
        }
    }
    return (messages.size() - first) % 2 == 1;
}

// The messages with a mark of its own for each text. A text itself may also stand elsewhere, or be
// written in another way.
json marked(json messages) {
    for (size_t at = 0; at < messages.size(); at++) {
        if (messages.at(at).at("content") != "") {
            messages.at(at)["content"] = MARK + std::to_string(at) + ".";
        }
    }
    return messages;
}

// The longest part of a text's beginning that templates write as it is, also within JSON.
std::string plain_part(const std::string & text) {
    std::string longest, part;
    for (const unsigned char letter : text.substr(0, 256)) {
        const bool is_plain = std::isalnum(letter) || letter >= 0x80 || letter == ' ' || letter == '.';
        part = is_plain ? part + static_cast<char>(letter) : "";
        longest = part.size() > longest.size() ? part : longest;
    }
    const size_t from = longest.find_first_not_of(' ');
    const size_t to = longest.find_last_not_of(' ');
    return from == std::string::npos ? "" : longest.substr(from, to - from + 1);
}

// Whether a prompt lacks the text of one of these messages.
bool lacks_text(const known_template & known, const json & messages, const std::string & prompt) {
    size_t from = 0;
    for (const json & message : messages) {
        if (known.takes_no_text_with_calls && message.contains("tool_calls")) {
            // These are thoughts to the model, which it forgets after its answer.
            continue;
        }
        const std::string text = plain_part(message.at("content").get<std::string>());
        // Most templates keep the order.
        const size_t at = prompt.find(text, from);
        if (at == std::string::npos && prompt.find(text) == std::string::npos) {
            return true;
        }
        from = at == std::string::npos ? from : at + text.size();
    }
    return false;
}

known_template read(const std::string & source, const json & question, std::time_t time) {
    const std::string begin = question.value("begin", ""), end = question.value("end", "");
    known_template known;
    // The next call drops the reason why it cannot read a template; this one says it.
    known.parsed = std::make_shared<common_chat_template>(source, begin, end);
    const chat_template_caps caps = known.parsed->original_caps();
    known.takes_instructions = caps.supports_system_role;
    known.takes_several_calls = caps.supports_parallel_tool_calls;
    known.takes_no_text_with_calls = source.find("<|channel|>") != std::string::npos;
    known.templates = common_chat_templates_init(nullptr, source, begin, end);
    const template_context context(time, json::object());
    if (!takes(known, a_chat(), context)) {
        known.wants_thoughts = true;
        known.wants_thoughts = takes(known, a_chat(), context);
        // llama.cpp leaves out what is empty.
        known.is_plain = known.wants_thoughts;
    }
    try {
        const json chat = a_chat();
        const common_chat_params full = rendered(known, chat, json(), context, false);
        if (!full.thinking_start_tag.empty() && !full.thinking_end_tags.empty()) {
            known.thoughts = json::object();
            known.thoughts["open"] = full.thinking_start_tag;
            // It may stand behind a line break. Others are what else ends thoughts, such as a call.
            std::vector<std::string> ends = full.thinking_end_tags;
            for (std::string & end : ends) {
                end.erase(0, end.find_first_not_of(" \n"));
            }
            known.thoughts["close"] = ends.front();
            ends.erase(ends.begin());
            known.thoughts["others"] = ends;
        }
        known.is_plain = plainly(known, chat, json(), context) == full.prompt;
    } catch (const std::exception &) {
        // It refuses this chat, and may take others.
    }
    known.reads_thoughts = writes_thoughts(known, caps.supports_tool_calls, context);
    if (!caps.supports_tools) {
        return known;
    }
    try {
        if (!caps.supports_tool_calls) {
            // The answer's calls are in the general format if the template describes that one.
            const json chat = sample_chat_of_texts();
            const std::string prompt = plainly(known, chat, sample_tools(), context);
            known.is_plain_with_tools = true;
            known.calls = form_in_texts(prompt);
            return known;
        }
        const json chat = sample_chat(), tools = sample_tools();
        const common_chat_params full = rendered(known, chat, tools, context, true);
        known.is_plain_with_tools = plainly(known, chat, tools, context) == full.prompt;
        known.calls = form_of_calls(full);
    } catch (const std::exception &) {
        // What it does with tools cannot be told.
    }
    return known;
}

json answered(const json & question) {
    // The templates of an engine's models, in the words of today.
    static std::map<std::vector<std::string>, known_template> all;
    const auto time = static_cast<std::time_t>(question.at("time").get<int64_t>());
    const std::string source = dated(question.at("template").get<std::string>(), time);
    const std::vector<std::string> key = { source, question.value("begin", ""),
                                           question.value("end", "") };
    auto found = all.find(key);
    if (found == all.end()) {
        if (all.size() >= 64) {
            all.clear();
        }
        found = all.emplace(key, read(source, question, time)).first;
    }
    const known_template & known = found->second;
    json answer = json::object();
    const json & messages = question.at("messages");
    if (messages.empty()) {
        answer["thoughts"] = known.thoughts;
        answer["form"] = known.calls;
        answer["reads_thoughts"] = known.reads_thoughts;
        return answer;
    }
    const json tools = question.value("tools", json());
    if (question.contains("answer")) {
        const common_chat_params params =
            rendered(known, messages, outlined(tools), { time, json::object() }, true);
        answer["calls"] =
            calls_in(params, question.at("answer"), question.at("is_whole").get<bool>());
        return answer;
    }
    const bool is_plain = tools.empty() ? known.is_plain : known.is_plain_with_tools;
    json variables = question.value("variables", json::object());
    const auto prompt = [&](const json & messages) {
        const template_context context(time, variables);
        return is_plain ? plainly(known, messages, tools, context)
                        : rendered(known, messages, tools, context, false).prompt;
    };
    try {
        answer["prompt"] = prompt(messages);
    } catch (const std::exception &) {
        // Some templates refuse efforts that others know.
        if (!variables.contains(EFFORT)) {
            throw;
        }
        variables.erase(EFFORT);
        answer["prompt"] = prompt(messages);
    }
    // The second prompt takes as long as the first: some templates look at all messages for each.
    const std::string first = answer.at("prompt").get<std::string>();
    if (!is_usual(messages) && lacks_text(known, messages, first)) {
        const json chat = marked(messages);
        answer["lacks_text"] = lacks_text(known, chat, prompt(chat));
    }
    return answer;
}

}  // namespace

// The answer is the caller's, to be freed by mesh_chat_free.
extern "C" char * mesh_chat_answer(const char * question, size_t length) noexcept {
    // Tests ask from several threads.
    static std::mutex one_at_a_time;
    const std::lock_guard<std::mutex> lock(one_at_a_time);
    // Its log holds what users write.
    common_log_set_verbosity_thold(-1);
    json answer = json::object();
    try {
        answer = answered(json::parse(std::string(question, length)));
    } catch (const std::exception & error) {
        answer["error"] = error.what();
    }
    return strdup(answer.dump_safe().c_str());
}

extern "C" void mesh_chat_free(char * answer) noexcept {
    std::free(answer);
}
