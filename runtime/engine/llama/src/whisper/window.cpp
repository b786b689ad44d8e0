// whisper.cpp for one window of sound at a time. Its own parameters are large structures, which
// change between releases: Rust sees only these functions, and those that take numbers.

#include "whisper.h"

#include <cstdio>
#include <exception>
#include <memory>

extern "C" {

// `gpu` counts the GPUs of ggml's list; below 0 the processor computes.
whisper_context * mesh_whisper_open(const char * path, int gpu) {
    whisper_context_params params = whisper_context_default_params();
    params.use_gpu = gpu >= 0;
    params.gpu_device = gpu >= 0 ? gpu : 0;
    // Built by MinGW, whisper.cpp itself opens no path with a letter outside of ASCII.
    const std::unique_ptr<FILE, int (*)(FILE *)> file(ggml_fopen(path, "rb"), fclose);
    whisper_model_loader loader = {
        file.get(),
        [](void * file, void * to, size_t bytes) {
            return fread(to, 1, bytes, static_cast<FILE *>(file));
        },
        [](void * file) {
            return feof(static_cast<FILE *>(file)) || ferror(static_cast<FILE *>(file));
        },
        [](void *) {},
    };
    try {
        return file ? whisper_init_with_params(&loader, params) : nullptr;
    } catch (const std::exception &) {
        return nullptr;
    }
}

// Hears the first 30 seconds. Returns 1 if they leave some of the samples unheard, 0 if not, and
// less if it fails. `language` may be null.
int mesh_whisper_hear(whisper_context * context, const float * samples, int count, int threads,
                      const char * language, bool translates, const char * hint,
                      float temperature, bool times_tokens) {
    whisper_full_params params = whisper_full_default_params(WHISPER_SAMPLING_GREEDY);
    params.n_threads = threads;
    params.language = language;
    params.translate = translates;
    params.initial_prompt = *hint ? hint : nullptr;
    params.temperature = temperature;
    params.token_timestamps = times_tokens;
    params.print_progress = false;
    // Windows of other jobs come between those of one, and a lost one is heard again elsewhere.
    params.no_context = true;
    int begun = 0;
    params.encoder_begin_callback_user_data = &begun;
    params.encoder_begin_callback = [](whisper_context *, whisper_state *, void * begun) {
        return ++*static_cast<int *>(begun) == 1;
    };
    try {
        return whisper_full(context, params, samples, count) != 0 ? -1 : begun > 1;
    } catch (const std::exception &) {
        return -1;
    }
}

// The bytes of a segment's token, and its times. Null for a token that is not text.
const char * mesh_whisper_token(whisper_context * context, int segment, int token, int64_t * start,
                                int64_t * end) {
    const whisper_token_data data = whisper_full_get_token_data(context, segment, token);
    *start = data.t0;
    *end = data.t1;
    return data.id < whisper_token_eot(context) ? whisper_token_to_str(context, data.id) : nullptr;
}

// The mean logarithm of the probabilities of a segment's tokens.
float mesh_whisper_logprob(whisper_context * context, int segment) {
    const int count = whisper_full_n_tokens(context, segment);
    float sum = 0;
    for (int token = 0; token < count; ++token) {
        sum += whisper_full_get_token_data(context, segment, token).plog;
    }
    return count > 0 ? sum / count : 0;
}
}
