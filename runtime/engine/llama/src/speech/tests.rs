use super::*;
use crate::serve::tests::job;
use messages::{Attachment, List, Media, ModelId};

/// A job whose recording encodes the time: each sample in second n has the value (n + 1) / 100.
fn recorded(seconds: u32, resume: &[TokenId]) -> Job {
    let samples = (0..seconds * RATE).map(|at| (at / RATE + 1) as f32 / 100.0);
    with_samples(samples.collect(), resume)
}

fn with_samples(samples: Vec<f32>, resume: &[TokenId]) -> Job {
    let length = samples.len() as u32 * 4;
    let head = [16, 0x1_0003, RATE, RATE * 4, 0x20_0004].map(u32::to_le_bytes);
    let mut file = [b"RIFF", &(length + 36).to_le_bytes()[..], b"WAVEfmt "].concat();
    file.extend([&head.concat()[..], b"data", &length.to_le_bytes()].concat());
    file.extend(samples.into_iter().flat_map(f32::to_le_bytes));
    let mut job = job(ModelId([0; 32]), 1);
    job.prompt = Prompt::Raw("".into());
    job.resume = List::truncated(resume.iter().copied());
    job.options.media = Media::of([Attachment::new(MediaKind::Sound, file.into())]);
    job
}

/// A fake model that emits twelve-second words, each naming its start time in seconds.
fn hear(samples: &[f32], _: &TranscribeOptions) -> Result<Window, String> {
    let length = (samples.len() / SAMPLES) as u32;
    let has_more = length > WINDOW;
    let starts = (0..if has_more { 2_400 } else { length }).step_by(1_200);
    let segments = starts.map(|start| Segment {
        start,
        end: start + 1_200,
        text: format!(" {:.0}", samples[start as usize * SAMPLES] * 100.0 - 1.0),
        ..Segment::default()
    });
    Ok(Window {
        segments: segments.collect(),
        language: Language::named("de"),
        has_more,
    })
}

fn all_of(job: &Job) -> Vec<(TokenId, Segment)> {
    let (mut transcript, mut lines) = (Transcript::new(job, false).unwrap(), Vec::new());
    loop {
        for drawn in transcript.next(hear).unwrap() {
            let Drawn::Token(TokenPiece { id, bytes }) = drawn else {
                return lines;
            };
            let line = std::str::from_utf8(&bytes).unwrap().trim_end_matches('\n');
            lines.push((id, Segment::parse(line).unwrap()));
        }
        assert!(transcript.samples.len() < 32 * RATE as usize);
    }
}

fn text(lines: &[(TokenId, Segment)]) -> String {
    lines.iter().map(|(_, line)| &*line.text).collect()
}

#[test]
fn resumes_after_any_line_without_gaps_or_duplicates() {
    let whole = all_of(&recorded(80, &[]));
    assert_eq!(text(&whole), " 0 12 24 36 48 60 72");
    let last = &whole.last().unwrap().1;
    assert_eq!((last.start, last.end, last.of), (7_200, 8_000, 8_000));
    for cut in 1..=whole.len() {
        let ids: Vec<TokenId> = whole[..cut].iter().map(|(id, _)| *id).collect();
        let job = recorded(80, &ids);
        let language = Transcript::new(&job, false).unwrap().manner.language;
        assert_eq!(language.map(Language::name).unwrap(), "german");
        assert_eq!(text(&whole[..cut]) + &text(&all_of(&job)), text(&whole));
    }
}

#[test]
fn silence_reports_progress_without_words() {
    let lines = all_of(&with_samples(vec![0.0; 70 * RATE as usize], &[]));
    let ends: Vec<u32> = lines.iter().map(|(_, line)| line.end).collect();
    assert_eq!((text(&lines), ends), (String::new(), vec![3_000, 6_000]));
}

#[test]
fn splits_long_segment_into_token_sized_lines() {
    let whole = Segment {
        end: 3_000,
        text: "語".repeat(700),
        ..Segment::default()
    };
    let lines: Vec<Segment> = in_lines(&whole).collect();
    assert!(lines.iter().all(|it| it.text.len() <= TEXT_BYTES_MAX));
    assert!(lines.windows(2).all(|it| it[0].end == it[1].start));
    let text: String = lines.iter().map(|it| &*it.text).collect();
    assert_eq!((text, lines[2].end), (whole.text, 3_000));
}

#[test]
fn rejects_unsupported_input_with_reason() {
    let why = |job: &Job, is_english| Transcript::new(job, is_english).unwrap_err();
    let mut job = recorded(1, &[]);
    job.options.media.language = messages::Label::truncated("xx");
    assert_eq!(why(&job, false), unsupported(NO_LANGUAGE));
    assert_eq!(
        why(&job, true),
        unsupported("this model understands only English")
    );
    job.options.media = Media::default();
    assert_eq!(why(&job, false), unsupported(ONLY_SPEECH));
}

#[test]
fn id_round_trips_end_language_and_speaker() {
    let language = Language::named("cantonese");
    for speaker in (0..voices::SPEAKERS_MAX as u8).map(Some).chain([None]) {
        let id = id_of(LENGTH_MAX + WINDOW, language, speaker);
        assert_eq!(place_of(id), (LENGTH_MAX + WINDOW, language));
        assert_eq!(speaker_of(id), speaker);
    }
    let released = id_of(250, Some(Language::ENGLISH), None);
    assert_eq!(released, TokenId(0x100_0000 + 250));
}
