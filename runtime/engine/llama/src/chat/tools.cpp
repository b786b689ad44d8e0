#include "tools.h"

#include "json-schema.h"
#include "parsers/parsers.h"

namespace {

using json = common_json;

const std::string NAME = "get_time";

// What may be text is text.
json outline(const common_chat_schema & schema) {
    json out = json::object();
    if (schema.kind() == common_chat_schema::KIND_ANY || schema.may_be_string()) {
        out["type"] = "string";
        return out;
    }
    const common_chat_schema::type_set types = schema.value_types();
    for (int at = common_chat_schema::TYPE_NULL; at <= common_chat_schema::TYPE_OBJECT; at++) {
        const auto type = static_cast<common_chat_schema::value_type>(at);
        if (types.is_only(type)) {
            out["type"] = common_chat_schema::type_name(type);
        }
    }
    return out;
}

json outlined_properties(const json & function) {
    json properties = json::object();
    foreach_parameter(function, [&](const common_chat_schema_property & property,
                                    const common_chat_schema_document_ptr &) {
        properties[property.name] = outline(*property.schema);
    });
    return properties;
}

// The same where llama.cpp does not read the schema: a type counts where it stands there.
json plain_properties(const json & function) {
    const json parameters = common_chat_tool_parameters(function);
    const json given = parameters.value("properties", json::object());
    json properties = json::object();
    for (const auto & [name, schema] : given.items()) {
        std::string type = "string";
        for (const char * known : { "integer", "number", "boolean", "object", "array" }) {
            if (schema.is_object() && schema.contains("type") && schema.at("type") == known) {
                type = known;
            }
        }
        json property = json::object();
        property["type"] = type;
        properties[name] = property;
    }
    return properties;
}

}  // namespace

json sample_chat() {
    return json::parse(R"([
        {"role": "user", "content": "Hello."},
        {"role": "assistant", "content": "", "tool_calls": [{"id": "call00000", "type": "function",
            "function": {"name": ")" + NAME + R"(", "arguments": "{\"city\":\"Bern\"}"}}]},
        {"role": "tool", "content": "12:00", "name": ")" + NAME + R"(",
            "tool_call_id": "call00000"}
    ])");
}

json sample_chat_of_texts() {
    return json::parse(R"([
        {"role": "user", "content": "Hello."},
        {"role": "assistant", "content": "A call."},
        {"role": "tool", "content": "12:00", "name": ")" + NAME + R"("}
    ])");
}

json form_in_texts(const std::string & prompt) {
    const auto writes = [&](const std::string & text) {
        return prompt.find(text) != std::string::npos;
    };
    json form = json();
    if (writes("<tool_call>") && writes("\"arguments\"") && writes(NAME) && writes("12:00")) {
        form = json::object();
        form["is_general"] = true;
        form["is_written"] = true;
        form["is_bare"] = false;
        form["starts"] = json::array({ "<tool_call>" });
        form["names"] = json::array();
    }
    return form;
}

json sample_tools() {
    return json::parse("[{\"type\":\"function\",\"function\":{\"name\":\"" + NAME + "\","
                       "\"description\":\"Tells the time.\",\"parameters\":{\"type\":\"object\","
                       "\"properties\":{\"city\":{\"type\":\"string\"}},\"required\":[\"city\"]}}}]");
}

json form_of_calls(const common_chat_params & sample) {
    const auto writes = [&](const std::string & text) {
        return sample.prompt.find(text) != std::string::npos;
    };
    const std::string arguments = "{\"city\": \"Bern\"}}";
    const std::string begin = "{\"name\": \"" + NAME + "\", ";
    json form = json::object();
    form["is_general"] =
        writes("<tool_call>\n" + begin + "\"arguments\": " + arguments + "\n</tool_call>");
    json starts = json::array();
    for (const common_grammar_trigger & trigger : sample.grammar_triggers) {
        // Patterns are for models whose messages have a header, which says who is called.
        if (trigger.type == COMMON_GRAMMAR_TRIGGER_TYPE_WORD) {
            const std::string start = trigger.value.substr(0, trigger.value.find(NAME));
            starts.push_back(start.substr(0, start.find_last_not_of(" \n") + 1));
        }
    }
    form["is_bare"] = sample.grammar_triggers.empty()
        && (writes(begin + "\"parameters\": " + arguments)
            || writes(begin + "\"arguments\": " + arguments));
    const size_t at = sample.prompt.rfind("{\"city\": \"Bern\"}");
    if (at != std::string::npos) {
        size_t from = std::string::npos;
        for (const json & start : starts) {
            const size_t found = sample.prompt.rfind(start.get<std::string>(), at);
            from = std::min(from, found);
        }
        // Objects that are open where the arguments begin.
        int depth = 0;
        for (; from < at; from++) {
            depth += (sample.prompt[from] == '{') - (sample.prompt[from] == '}');
        }
        form["depth"] = std::max(depth, 0);
    }
    form["starts"] = starts;
    form["names"] = sample.preserved_tokens;
    return form;
}

json singly(const json & messages) {
    json out = json::array();
    for (size_t at = 0; at < messages.size(); at++) {
        const json & caller = messages.at(at);
        if (!caller.contains("tool_calls") || caller.at("tool_calls").size() < 2) {
            out.push_back(caller);
            continue;
        }
        for (const json & call : caller.at("tool_calls")) {
            json one = caller;
            one["tool_calls"] = json::array({ call });
            if (call != caller.at("tool_calls").front()) {
                one["content"] = "";
            }
            out.push_back(one);
            if (at + 1 < messages.size() && messages.at(at + 1).at("role") == "tool") {
                at++;
                out.push_back(messages.at(at));
            }
        }
    }
    return out;
}

json calls_in(const common_chat_params & params, const std::string & answer, bool is_whole) {
    common_chat_parser_params parser(params);
    parser.reasoning_format = COMMON_REASONING_FORMAT_AUTO;
    parser.parser.load(params.parser);
    json calls = json::array();
    for (const common_chat_tool_call & found :
         common_chat_parse(answer, !is_whole, parser).tool_calls) {
        json call = json::object();
        call["name"] = found.name;
        call["arguments"] = found.arguments;
        calls.push_back(call);
    }
    return calls;
}

json outlined(const json & tools) {
    json out = json::array();
    foreach_function(tools, [&](const json & tool) {
        json parameters = json::object();
        parameters["type"] = "object";
        try {
            parameters["properties"] = outlined_properties(tool.at("function"));
        } catch (const std::exception &) {
            parameters["properties"] = plain_properties(tool.at("function"));
        }
        json function = json::object();
        function["name"] = tool.at("function").at("name");
        function["parameters"] = parameters;
        json outline = json::object();
        outline["type"] = "function";
        outline["function"] = function;
        out.push_back(outline);
    });
    return out;
}
