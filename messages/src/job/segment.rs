//! Transcripts, encoded as one text line per segment so that they stream and resume like any other
//! answer.

use std::fmt;

/// A transcript segment. Times are in hundredths of a second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Segment {
    pub start: u32,
    /// The end time. All audio before it has been transcribed.
    pub end: u32,
    /// The duration of the whole recording.
    pub of: u32,
    /// The language's English name, as one word.
    pub language: String,
    /// The mean token log probability, in thousandths.
    pub logprob_e3: i32,
    /// The no-speech probability, in thousandths.
    pub no_speech_e3: u32,
    /// The text on one line, with a leading space if the language uses spaces. Empty if the segment
    /// only reports progress.
    pub text: String,
    /// Word timestamps in order, if requested.
    pub words: Vec<Word>,
    /// The speaker, if requested, numbered from 0 in order of first appearance.
    pub speaker: Option<u8>,
}

/// One word of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Word {
    /// The word's length in bytes, including any leading space.
    pub bytes: usize,
    pub start: u32,
    pub end: u32,
}

impl Word {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.splitn(3, ',');
        Some(Self {
            bytes: numbers.next()?.parse().ok()?,
            start: numbers.next()?.parse().ok()?,
            end: numbers.next()?.parse().ok()?,
        })
    }
}

impl Segment {
    /// The number of prompt tokens charged per second of audio.
    pub const TOKENS_PER_SECOND: u32 = 10;

    /// Parses a line without its trailing newline.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(9, '\t');
        Some(Self {
            start: fields.next()?.parse().ok()?,
            end: fields.next()?.parse().ok()?,
            of: fields.next()?.parse().ok()?,
            language: fields.next()?.to_owned(),
            logprob_e3: fields.next()?.parse().ok()?,
            no_speech_e3: fields.next()?.parse().ok()?,
            text: fields.next()?.to_owned(),
            words: (fields.next().unwrap_or_default().split_whitespace())
                .map(Word::parse)
                .collect::<Option<_>>()?,
            speaker: fields.next().map(str::parse).transpose().ok()?,
        })
    }

    /// Pairs each word with its text. Stops at the first word that does not fit the text.
    pub fn timed_words(&self) -> impl Iterator<Item = (&str, Word)> {
        self.words.iter().scan(&*self.text, |rest, word| {
            let (text, after) = rest.split_at_checked(word.bytes)?;
            *rest = after;
            Some((text, *word))
        })
    }
}

impl fmt::Display for Segment {
    /// Writes the segment's line, including the newline.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Preserve the byte length, because words are stored as lengths.
        let text = self.text.replace(|it: char| it.is_ascii_control(), " ");
        let (start, end, of, language) = (self.start, self.end, self.of, &self.language);
        let (logprob, no_speech) = (self.logprob_e3, self.no_speech_e3);
        write!(f, "{start}\t{end}\t{of}\t{language}\t")?;
        write!(f, "{logprob}\t{no_speech}\t{text}")?;
        for (index, Word { bytes, start, end }) in self.words.iter().enumerate() {
            let separator = if index == 0 { '\t' } else { ' ' };
            write!(f, "{separator}{bytes},{start},{end}")?;
        }
        if let Some(speaker) = self.speaker {
            let no_words = if self.words.is_empty() { "\t" } else { "" };
            write!(f, "{no_words}\t{speaker}")?;
        }
        writeln!(f)
    }
}

#[cfg(test)]
mod tests {
    use super::Segment;

    #[test]
    fn segment_encodes_as_single_line() {
        let line = "0\t250\t6000\tgerman\t-310\t20\t Grüß Gott";
        let read = Segment::parse(line).unwrap();
        assert_eq!((read.end, read.logprob_e3), (250, -310));
        let text = " Grüß\nGott".to_owned();
        assert_eq!(Segment { text, ..read }.to_string(), format!("{line}\n"));
        assert_eq!(Segment::parse("0\t250\t6000\tgerman"), None);
    }

    #[test]
    fn speaker_round_trips_with_and_without_words() {
        for words in ["", "3,10,90"] {
            let line = format!("0\t250\t6000\tgerman\t-310\t20\t Ja\t{words}\t2");
            let read = Segment::parse(&line).unwrap();
            assert_eq!((read.speaker, read.to_string()), (Some(2), line + "\n"));
        }
    }

    #[test]
    fn timed_words_split_only_at_char_boundaries() {
        let line = "0\t250\t6000\tgerman\t-310\t20\t Grüß Gott\t7,10,90 5,120,240";
        let mut read = Segment::parse(line).unwrap();
        assert_eq!(read.to_string(), format!("{line}\n"));
        let words: Vec<_> = read.timed_words().map(|(it, at)| (it, at.end)).collect();
        assert_eq!(words, [(" Grüß", 90), (" Gott", 240)]);
        read.words[0].bytes = 4;
        assert_eq!(read.timed_words().count(), 0);
    }
}
