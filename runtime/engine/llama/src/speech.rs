//! Transcribes recordings on a dedicated thread, so that commands are still handled while a window
//! takes up to half a minute on a CPU. Recordings are scheduled round-robin, one window each.
//!
//! Each output token is the line for one [`Segment`]. Its id encodes the end time and language, so
//! another provider can resume from the last id alone.
//!
//! With diarisation, a first pass finds the speaker turns of the whole recording. Ids then also
//! encode the speaker, so that labels survive a failover.

use super::heartbeat::Heartbeat;
use super::model::{failed, unsupported};
use super::serve::Input;
use super::speakers::Speakers;
use super::whisper::{Language, TranscribeOptions, Whisper, Window};
use super::words::{place_words, split_at_words};
use media::{RATE, Recording};
use messages::limits::{TOKEN_BYTES_MAX, TOKENS_MAX};
use messages::ports::engine::Drawn;
use messages::{EndReason, Job, MediaKind, Output, Prompt, Refusal, Segment, TokenId, TokenPiece};
use models::ipc::protocol::{ModelSetup, Setup};
use std::collections::VecDeque;
use std::ffi::CString;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel};
use std::sync::{Arc, Weak};
use voices::{Diarizer, Encoder};

/// The speech model's job queue. Jobs with no remaining owner are dropped.
pub(super) type Listener = Sender<Weak<Job>>;

/// The progress of a job.
#[derive(Debug)]
pub(super) enum Heard {
    Rejected(Refusal),
    /// The recording is valid and counts as this many tokens.
    Began(u32),
    /// Output tokens, possibly followed by the end.
    Drawn(Vec<Drawn>),
}

/// Loads a model, transcribes one window as a smoke test, and starts its thread.
pub(super) fn listen(
    (setup, encoder): (&ModelSetup, Option<Encoder>),
    all: &Setup,
    heartbeat: &Arc<Heartbeat>,
    inputs: &SyncSender<Input>,
) -> Result<Listener, String> {
    super::llama::backend()?;
    let mut whisper = Whisper::read(&setup.parts[0], &all.gpus, setup.run.threads)?;
    let english = TranscribeOptions {
        language: Some(Language::ENGLISH),
        ..TranscribeOptions::default()
    };
    whisper.hear(&[0.0; RATE as usize], &english)?;
    let (listener, jobs) = channel();
    let (heartbeat, inputs) = (Arc::clone(heartbeat), inputs.clone());
    super::thread("speech", move || {
        hear_all((&mut whisper, encoder.as_ref()), &jobs, &heartbeat, &inputs);
    })?;
    Ok(listener)
}

fn hear_all(
    (whisper, encoder): (&mut Whisper, Option<&Encoder>),
    jobs: &Receiver<Weak<Job>>,
    heartbeat: &Heartbeat,
    inputs: &SyncSender<Input>,
) -> Option<()> {
    let mut turns: VecDeque<(Weak<Job>, Transcript)> = VecDeque::new();
    let tell = |job, heard| inputs.send(Input::Heard(job, heard)).ok();
    loop {
        let first = if turns.is_empty() {
            Some(jobs.recv().ok()?)
        } else {
            None
        };
        let new = first.into_iter().chain(jobs.try_iter());
        for job in new.filter_map(|job| job.upgrade()) {
            match heartbeat.during(|| Transcript::new(&job, whisper.knows_only_english())) {
                Ok(transcript) => {
                    let tokens = (transcript.length * Segment::TOKENS_PER_SECOND).div_ceil(100);
                    turns.push_back((Arc::downgrade(&job), transcript));
                    tell(job, Heard::Began(tokens))?;
                }
                Err(why) => tell(job, Heard::Rejected(why))?,
            }
        }
        if let Some((held, mut transcript)) = turns.pop_front()
            && let Some(job) = held.upgrade()
        {
            let hear = |samples: &[f32], manner: &TranscribeOptions| whisper.hear(samples, manner);
            let drawn = heartbeat.during(|| match transcript.first_pass.take() {
                Some(pass) => transcript.find_speakers(pass, encoder),
                None => transcript.next(hear),
            });
            let drawn = drawn.unwrap_or_else(|why| vec![Drawn::Failed(why)]);
            if matches!(drawn.last(), Some(Drawn::Token(_))) {
                turns.push_back((held, transcript));
            }
            tell(job, Heard::Drawn(drawn))?;
        }
    }
}

/// A recording being transcribed. Times are in hundredths of a second.
#[derive(Debug)]
struct Transcript {
    recording: Recording,
    manner: TranscribeOptions,
    length: u32,
    /// The start time of `samples`.
    at: u32,
    samples: Vec<f32>,
    wants_words: bool,
    first_pass: Option<FirstPass>,
    /// The result of the first pass.
    speakers: Option<Speakers>,
}

/// The diarisation pass over a recording.
#[derive(Debug)]
struct FirstPass {
    recording: Recording,
    /// Samples decoded beyond the last window.
    samples: Vec<f32>,
    diarizer: Diarizer,
    /// The end time and speaker of each line already sent.
    given: Vec<(u32, Option<u8>)>,
}

impl Transcript {
    fn new(job: &Job, knows_only_english: bool) -> Result<Self, Refusal> {
        let media = &job.options.media;
        let file = media.files.first();
        let file = file.filter(|_| media.kind().is_some_and(MediaKind::is_sound));
        let (Some(file), Prompt::Raw(hint)) = (file, &job.prompt) else {
            return Err(unsupported(ONLY_SPEECH));
        };
        let recording = Recording::open(file.bytes()).map_err(unsupported)?;
        let length = (recording.seconds() * 100.0).ceil() as u32;
        if length > LENGTH_MAX {
            return Err(unsupported(TOO_LONG));
        }
        let (from, found) = job.resume.last().map_or((0, None), |id| place_of(*id));
        let language = match (&*media.language, knows_only_english) {
            ("" | "en" | "english", true) => Some(Language::ENGLISH),
            (_, true) => return Err(unsupported("this model understands only English")),
            ("", false) => found,
            (name, false) => Some(Language::named(name).ok_or_else(|| unsupported(NO_LANGUAGE))?),
        };
        // The model only uses the end of a long hint.
        let hint = &hint.0[hint.0.len().saturating_sub(HINT_BYTES_MAX)..];
        let hint = String::from_utf8_lossy(hint).replace('\0', " ");
        let wants_words = job.options.output == Output::Words;
        let first_pass = match media.kind() {
            Some(MediaKind::Speakers) => Some(FirstPass {
                recording: Recording::open(file.bytes()).map_err(unsupported)?,
                samples: Vec::new(),
                diarizer: Diarizer::default(),
                given: Vec::from_iter(
                    (job.resume.iter()).map(|id| (place_of(*id).0, speaker_of(*id))),
                ),
            }),
            Some(MediaKind::Sound | MediaKind::Picture) | None => None,
        };
        let mut transcript = Self {
            recording,
            manner: TranscribeOptions {
                language,
                translates: media.translates,
                hint: CString::new(hint).unwrap_or_default(),
                temperature: (job.sampling.temperature_e6 as f32 / 1e6).min(1.0),
                times_words: wants_words || first_pass.is_some(),
            },
            length,
            at: 0,
            samples: Vec::new(),
            wants_words,
            first_pass,
            speakers: None,
        };
        // Skip by decoding: seeking is inexact in some formats, and decoding takes 0.1 % of the
        // time.
        while transcript.at < from.min(LENGTH_MAX) {
            transcript.fill()?;
            transcript.advance((from - transcript.at).min(WINDOW));
        }
        Ok(transcript)
    }

    /// Buffers one window plus a second, so that the model knows the recording continues. Returns
    /// whether there may be more.
    fn fill(&mut self) -> Result<bool, Refusal> {
        let wanted = (WINDOW + 100) as usize * SAMPLES;
        let read = self.recording.read(&mut self.samples, wanted);
        read.map_err(unsupported)
    }

    fn advance(&mut self, time: u32) {
        let count = self.samples.len().min(time as usize * SAMPLES);
        self.samples.drain(..count);
        self.at += time;
    }

    /// Diarises the next window, and returns a progress token for the client.
    fn find_speakers(
        &mut self,
        mut pass: FirstPass,
        encoder: Option<&Encoder>,
    ) -> Result<Vec<Drawn>, Refusal> {
        // This node's advert was stale. Another provider may have the speaker model.
        let encoder = encoder.ok_or(Refusal::NoModel)?;
        let wanted = WINDOW as usize * SAMPLES;
        let read = pass.recording.read(&mut pass.samples, wanted);
        let goes_on = read.map_err(unsupported)?;
        let beyond = pass.samples.split_off(wanted.min(pass.samples.len()));
        pass.diarizer.push(encoder, &pass.samples);
        pass.samples = beyond;
        if pass.diarizer.time_read() > LENGTH_MAX {
            return Err(unsupported(TOO_LONG));
        } else if goes_on || !pass.samples.is_empty() {
            self.first_pass = Some(pass);
        } else {
            self.speakers = Some(Speakers::new(pass.diarizer.turns(), &pass.given));
        }
        Ok(vec![self.progress()])
    }

    /// Transcribes the next window. The result ends with a token unless the answer is complete.
    fn next(
        &mut self,
        hear: impl FnOnce(&[f32], &TranscribeOptions) -> Result<Window, String>,
    ) -> Result<Vec<Drawn>, Refusal> {
        let goes_on = self.fill()?;
        if self.at > LENGTH_MAX {
            return Err(unsupported(TOO_LONG));
        }
        let here = u32::try_from(self.samples.len() / SAMPLES).unwrap_or(u32::MAX);
        // Skip silence, for which the model hallucinates words.
        let window = if self.samples.iter().all(|it| it.abs() < SILENT) {
            Window {
                has_more: here > WINDOW,
                ..Window::default()
            }
        } else {
            hear(&self.samples, &self.manner).map_err(failed)?
        };
        self.manner.language = self.manner.language.or(window.language);
        let (mut drawn, mut heard) = (Vec::new(), 0);
        for mut segment in window.segments {
            // Keep lines in time order, so that an id identifies which ones the client has.
            let start = segment.start.clamp(heard, here);
            heard = segment.end.clamp(start, here);
            (segment.start, segment.end) = (self.at + start, self.at + heard);
            if !["", "[BLANK_AUDIO]"].contains(&segment.text.trim()) {
                place_words(&mut segment, self.at);
                let lines = self.lines(segment);
                drawn.extend(lines.into_iter().map(|line| self.token(line)));
            }
        }
        if !goes_on && !window.has_more {
            drawn.push(Drawn::End(EndReason::Stop));
            return Ok(drawn);
        }
        // Words cut off by this window are transcribed in full in the next.
        self.advance(if heard == 0 {
            WINDOW
        } else {
            heard.max(STEP_MIN)
        });
        drawn.push(self.progress());
        Ok(drawn)
    }

    fn lines(&mut self, whole: Segment) -> Vec<Segment> {
        let parts = match &mut self.speakers {
            Some(speakers) => speakers.divide(&whole),
            None => vec![whole],
        };
        let lines = parts.into_iter().flat_map(|mut part| {
            if self.wants_words && !part.words.is_empty() {
                return split_at_words(&part, TEXT_BYTES_MAX);
            }
            part.words.clear();
            in_lines(&part).collect()
        });
        lines.collect()
    }

    fn progress(&self) -> Drawn {
        self.token(Segment {
            start: self.at,
            end: self.at,
            ..Segment::default()
        })
    }

    fn token(&self, segment: Segment) -> Drawn {
        let language = self.manner.language;
        let segment = Segment {
            of: self.length.max(segment.end),
            language: language.map(Language::name).unwrap_or_default(),
            ..segment
        };
        Drawn::Token(TokenPiece {
            id: id_of(segment.end, language, segment.speaker),
            bytes: segment.to_string().into(),
        })
    }
}

/// Splits a segment into lines that each fit in a token, dividing its time between them.
fn in_lines(whole: &Segment) -> impl Iterator<Item = Segment> {
    let (text, mut from) = (&whole.text, 0);
    let time =
        move |at: usize| whole.start + (whole.end - whole.start) * at as u32 / text.len() as u32;
    std::iter::from_fn(move || {
        let end = text.floor_char_boundary(from + TEXT_BYTES_MAX);
        let begin = std::mem::replace(&mut from, end);
        (begin < end).then(|| Segment {
            start: time(begin),
            end: time(end),
            text: text[begin..end].to_owned(),
            ..whole.clone()
        })
    })
}

/// Packs the end time into the low 21 bits, the language number plus 1 into bits 24 to 30, and the
/// speaker plus 1 into the other four bits.
fn id_of(end: u32, language: Option<Language>, speaker: Option<u8>) -> TokenId {
    let [language, speaker] =
        [language.map(Language::number), speaker].map(|it| it.map_or(0, |it| u32::from(it) + 1));
    TokenId((speaker >> 3) << 31 | language << 24 | (speaker & 7) << 21 | end)
}

fn place_of(TokenId(id): TokenId) -> (u32, Option<Language>) {
    let number = (id.to_be_bytes()[0] & 0x7f).checked_sub(1);
    (id & 0x1f_ffff, number.and_then(Language::numbered))
}

fn speaker_of(TokenId(id): TokenId) -> Option<u8> {
    (((id >> 31) << 3 | (id >> 21) & 7) as u8).checked_sub(1)
}

/// Samples per hundredth of a second.
const SAMPLES: usize = RATE as usize / 100;
/// The model's input window.
const WINDOW: u32 = 3_000;
/// The minimum advance per window, which keeps the cost linear in the recording's length.
const STEP_MIN: u32 = 100;
/// Three hours. Their tokens, plus two lines per second, fit in a request.
const LENGTH_MAX: u32 = 3 * 3_600 * 100;
const _: () = assert!(LENGTH_MAX / 100 * (Segment::TOKENS_PER_SECOND + 2) < TOKENS_MAX as u32);
/// 60 dB below full scale, quieter than any speech.
const SILENT: f32 = 0.001;
/// Whisper uses at most 224 tokens of a hint.
const HINT_BYTES_MAX: usize = 2_048;
/// Leaves room in a line for six numbers and a language.
const TEXT_BYTES_MAX: usize = TOKEN_BYTES_MAX - 96;
const ONLY_SPEECH: &str =
    "this model only transcribes speech. Send a recording to /v1/audio/transcriptions";
const TOO_LONG: &str = "the recording is longer than three hours. Send it in parts";
const NO_LANGUAGE: &str =
    "the model does not know this language. Use a language code, such as en or de";

#[cfg(test)]
mod tests;
