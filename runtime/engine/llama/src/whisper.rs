//! A loaded Whisper model, built on whisper.cpp's C API.
#![expect(unsafe_code, reason = "the C API of whisper.cpp")]

use super::native::{self, string};
use super::words::{TimedToken, set_words, skip_pauses};
use llama_cpp_sys_2 as sys;
use messages::Segment;
use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::{self, NonNull};

unsafe extern "C" {
    fn mesh_whisper_open(path: *const c_char, gpu: c_int) -> *mut c_void;
    fn mesh_whisper_hear(
        context: *mut c_void,
        samples: *const f32,
        count: c_int,
        threads: c_int,
        language: *const c_char,
        translates: bool,
        hint: *const c_char,
        temperature: f32,
        times_tokens: bool,
    ) -> c_int;
    fn mesh_whisper_token(
        context: *mut c_void,
        segment: c_int,
        token: c_int,
        start: *mut i64,
        end: *mut i64,
    ) -> *const c_char;
    fn whisper_full_n_tokens(context: *mut c_void, segment: c_int) -> c_int;
    fn mesh_whisper_logprob(context: *mut c_void, segment: c_int) -> f32;
    fn whisper_log_set(callback: sys::ggml_log_callback, data: *mut c_void);
    fn whisper_is_multilingual(context: *mut c_void) -> c_int;
    fn whisper_lang_id(language: *const c_char) -> c_int;
    fn whisper_lang_str(id: c_int) -> *const c_char;
    fn whisper_lang_str_full(id: c_int) -> *const c_char;
    fn whisper_full_lang_id(context: *mut c_void) -> c_int;
    fn whisper_full_n_segments(context: *mut c_void) -> c_int;
    fn whisper_full_get_segment_t0(context: *mut c_void, segment: c_int) -> i64;
    fn whisper_full_get_segment_t1(context: *mut c_void, segment: c_int) -> i64;
    fn whisper_full_get_segment_text(context: *mut c_void, segment: c_int) -> *const c_char;
    fn whisper_full_get_segment_no_speech_prob(context: *mut c_void, segment: c_int) -> f32;
}

/// The model and its state, which live as long as the process.
#[derive(Debug)]
pub(super) struct Whisper {
    context: NonNull<c_void>,
    threads: c_int,
}

// SAFETY: the context is not tied to a thread, and only this value uses it.
unsafe impl Send for Whisper {}

/// A language, as an index into Whisper's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Language(u8);

#[derive(Clone, Debug, Default)]
pub(super) struct TranscribeOptions {
    /// `None` to detect the language.
    pub(super) language: Option<Language>,
    pub(super) translates: bool,
    /// The initial prompt, with words that the model should expect.
    pub(super) hint: CString,
    pub(super) temperature: f32,
    /// Whether to compute word timestamps.
    pub(super) times_words: bool,
}

/// The transcription of one window. Times are relative to its start.
#[derive(Clone, Debug, Default)]
pub(super) struct Window {
    pub(super) segments: Vec<Segment>,
    pub(super) language: Option<Language>,
    /// Whether some samples remain untranscribed.
    pub(super) has_more: bool,
}

impl Language {
    pub(super) const ENGLISH: Self = Self(0);

    /// Looks up a language by code or English name.
    pub(super) fn named(name: &str) -> Option<Self> {
        let name = CString::new(name).ok()?;
        // SAFETY: the name is a valid C string, and the language table is initialised once.
        let id = unsafe { whisper_lang_id(name.as_ptr()) };
        u8::try_from(id).ok().map(Self)
    }

    pub(super) fn numbered(number: u8) -> Option<Self> {
        // SAFETY: it reads a table that is initialised once, and returns null for unknown ids.
        let code = unsafe { whisper_lang_str(number.into()) };
        (!code.is_null()).then_some(Self(number))
    }

    pub(super) const fn number(self) -> u8 {
        self.0
    }

    pub(super) fn name(self) -> String {
        // SAFETY: as above.
        string(unsafe { whisper_lang_str_full(self.0.into()) })
    }
}

impl Whisper {
    /// Loads a model onto the first of these GPUs, or into main memory.
    pub(super) fn read(path: &str, gpus: &[String], threads: u32) -> Result<Self, String> {
        let gpu = match gpus.first() {
            Some(name) => native::number_among_gpus(name)?,
            None => -1,
        };
        let path = CString::new(path).map_err(|error| error.to_string())?;
        // SAFETY: the callback retains nothing and may be called from any thread.
        unsafe { whisper_log_set(Some(native::on_log), ptr::null_mut()) };
        // SAFETY: it reads a C string.
        let context = unsafe { mesh_whisper_open(path.as_ptr(), gpu) };
        Ok(Self {
            context: NonNull::new(context).ok_or("whisper.cpp could not load the file")?,
            threads: c_int::try_from(threads).unwrap_or(1),
        })
    }

    pub(super) fn knows_only_english(&self) -> bool {
        // SAFETY: the context is alive.
        unsafe { whisper_is_multilingual(self.context.as_ptr()) == 0 }
    }

    /// Transcribes the first 30 seconds of these samples.
    pub(super) fn hear(
        &mut self,
        samples: &[f32],
        manner: &TranscribeOptions,
    ) -> Result<Window, String> {
        let context = self.context.as_ptr();
        let count = c_int::try_from(samples.len()).map_err(|error| error.to_string())?;
        // SAFETY: the context is alive and exclusively borrowed, the samples and strings outlive
        // the call, and the language id is valid.
        let result = unsafe {
            let code = manner.language.map(|it| whisper_lang_str(it.0.into()));
            mesh_whisper_hear(
                context,
                samples.as_ptr(),
                count,
                self.threads,
                code.unwrap_or(ptr::null()),
                manner.translates,
                manner.hint.as_ptr(),
                manner.temperature,
                manner.times_words,
            )
        };
        if result < 0 {
            return Err("the model's computation failed".to_owned());
        }
        // SAFETY: the context holds that call's results, and each index is in range.
        let (mut segments, language): (Vec<Segment>, _) = unsafe {
            let segments = (0..whisper_full_n_segments(context)).map(|at| Segment {
                start: time(whisper_full_get_segment_t0(context, at)),
                end: time(whisper_full_get_segment_t1(context, at)),
                logprob_e3: (mesh_whisper_logprob(context, at) * 1e3) as i32,
                no_speech_e3: (whisper_full_get_segment_no_speech_prob(context, at) * 1e3) as u32,
                text: string(whisper_full_get_segment_text(context, at)),
                ..Segment::default()
            });
            (segments.collect(), whisper_full_lang_id(context))
        };
        let found = u8::try_from(language).ok().and_then(Language::numbered);
        let language = manner.language.or(found);
        if manner.times_words {
            // Translations are always in English.
            let written = language.filter(|_| !manner.translates).map(Language::name);
            for (at, segment) in (0..).zip(&mut segments) {
                set_words(
                    segment,
                    &self.tokens(at),
                    &written.clone().unwrap_or_default(),
                );
                skip_pauses(segment, samples);
            }
        }
        Ok(Window {
            segments,
            language,
            has_more: result > 0,
        })
    }

    /// The text tokens of a segment in the last window.
    fn tokens(&self, segment: c_int) -> Vec<TimedToken> {
        let context = self.context.as_ptr();
        let token = |at| {
            let (mut start, mut end) = (0, 0);
            // SAFETY: both indices are in range. The text is null or a C string in the model's
            // vocabulary.
            let bytes = unsafe {
                let text = mesh_whisper_token(context, segment, at, &raw mut start, &raw mut end);
                (!text.is_null()).then(|| CStr::from_ptr(text).to_bytes().to_vec())?
            };
            let (start, end) = (time(start), time(end));
            Some(TimedToken { bytes, start, end })
        };
        // SAFETY: the context has this segment.
        let count = unsafe { whisper_full_n_tokens(context, segment) };
        (0..count).filter_map(token).collect()
    }
}

fn time(time: i64) -> u32 {
    u32::try_from(time).unwrap_or(0)
}
