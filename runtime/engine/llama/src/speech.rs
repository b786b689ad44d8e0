//! Turns recordings into text, on a thread of the model's own: a window may take a processor half a
//! minute, and commands are taken meanwhile. Recordings take turns, a window each.
//!
//! Each token of the answer is the line of one [`Segment`]. Its id says where that ends, and in
//! which language, so another provider goes on from the last id alone.
//!
//! If speakers are wanted, a first pass finds the turns of the whole recording. Ids then name the
//! speakers too, so that another provider keeps their labels.

use super::heartbeat::Heartbeat;
use super::model::{failed, unsupported};
use super::serve::Input;
use super::speakers::Speakers;
use super::whisper::{Language, Manner, Whisper, Window};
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

/// Takes the jobs of one model. A job that nobody holds any more is dropped.
pub(super) type Listener = Sender<Weak<Job>>;

/// The progress of a job.
#[derive(Debug)]
pub(super) enum Heard {
    Rejected(Refusal),
    /// Its recording can be read, and counts as so many tokens.
    Began(u32),
    /// Tokens, and perhaps the end.
    Drawn(Vec<Drawn>),
}

/// Loads a model, lets it hear a window as a test, and starts its thread.
pub(super) fn listen(
    (setup, encoder): (&ModelSetup, Option<Encoder>),
    all: &Setup,
    heartbeat: &Arc<Heartbeat>,
    inputs: &SyncSender<Input>,
) -> Result<Listener, String> {
    super::llama::backend()?;
    let mut whisper = Whisper::read(&setup.parts[0], &all.gpus, setup.run.threads)?;
    let english = Manner {
        language: Some(Language::ENGLISH),
        ..Manner::default()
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
            let hear = |samples: &[f32], manner: &Manner| whisper.hear(samples, manner);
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

/// One recording, and how far it is heard. Times are hundredths of a second.
#[derive(Debug)]
struct Transcript {
    recording: Recording,
    manner: Manner,
    length: u32,
    /// The time of the first of `samples`.
    at: u32,
    samples: Vec<f32>,
    wants_words: bool,
    first_pass: Option<FirstPass>,
    /// The result of the first pass.
    speakers: Option<Speakers>,
}

/// The search for a recording's speakers.
#[derive(Debug)]
struct FirstPass {
    recording: Recording,
    /// What was decoded beyond the last window.
    samples: Vec<f32>,
    diarizer: Diarizer,
    /// The end and the speaker of each line that the client has.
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
        // The model reads the end of a long hint.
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
            manner: Manner {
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
        // Seeking is not exact in all formats, and decoding takes a thousandth of the time.
        while transcript.at < from.min(LENGTH_MAX) {
            transcript.fill()?;
            transcript.advance((from - transcript.at).min(WINDOW));
        }
        Ok(transcript)
    }

    /// Reads a window and a second beyond it, so that the model knows that the recording goes on.
    /// Returns whether there may be more.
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

    /// Reads the voices of the next window. Its token shows the client that the work goes on.
    fn find_speakers(
        &mut self,
        mut pass: FirstPass,
        encoder: Option<&Encoder>,
    ) -> Result<Vec<Drawn>, Refusal> {
        // Its advert was out of date, and another provider may have the speaker model.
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

    /// Hears the next window. The result ends with a token unless the answer is over.
    fn next(
        &mut self,
        hear: impl FnOnce(&[f32], &Manner) -> Result<Window, String>,
    ) -> Result<Vec<Drawn>, Refusal> {
        let goes_on = self.fill()?;
        if self.at > LENGTH_MAX {
            return Err(unsupported(TOO_LONG));
        }
        let here = u32::try_from(self.samples.len() / SAMPLES).unwrap_or(u32::MAX);
        // The model makes up words for silence.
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
            // Lines follow each other, so that an id tells which ones a client has.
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
        // The words that a window cuts are heard whole in the next one.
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

/// A segment in parts that fit a token, which share its time.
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

/// The end takes the lowest 21 bits. The language's number plus 1 takes bits 24 to 30, and the
/// speaker's the four that are left, which are 0 in the ids of earlier releases.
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

/// Samples in a hundredth of a second.
const SAMPLES: usize = RATE as usize / 100;
/// What the model hears at once.
const WINDOW: u32 = 3_000;
/// The least progress of a window, so that a recording's cost grows with its length alone.
const STEP_MIN: u32 = 100;
/// Three hours: their tokens, and two lines for each second, fit a request.
const LENGTH_MAX: u32 = 3 * 3_600 * 100;
const _: () = assert!(LENGTH_MAX / 100 * (Segment::TOKENS_PER_SECOND + 2) < TOKENS_MAX as u32);
/// 60 dB below the loudest sample: nobody speaks so softly.
const SILENT: f32 = 0.001;
/// Whisper reads 224 tokens of a hint.
const HINT_BYTES_MAX: usize = 2_048;
/// The rest of a line has six numbers and a language.
const TEXT_BYTES_MAX: usize = TOKEN_BYTES_MAX - 96;
const ONLY_SPEECH: &str =
    "this model only transcribes speech. Send a recording to /v1/audio/transcriptions";
const TOO_LONG: &str = "the recording is longer than three hours. Send it in parts";
const NO_LANGUAGE: &str =
    "the model does not know this language. Use a language code, such as en or de";

#[cfg(test)]
mod tests;
