//! The answer to a recording: a line of text for each segment, so that it travels, and is resumed,
//! as every other answer.

use std::fmt;

/// What was said between two times. Times are hundredths of a second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Segment {
    /// When it begins.
    pub start: u32,
    /// When it ends: all before is heard.
    pub end: u32,
    /// The length of the whole recording.
    pub of: u32,
    /// The language's name in English, in one word.
    pub language: String,
    /// The mean logarithm of its tokens' probabilities, in thousandths.
    pub logprob_e3: i32,
    /// The probability that nobody speaks, in thousandths.
    pub no_speech_e3: u32,
    /// The words, in one line, with the blank before them if the language has one. Empty if the
    /// segment only tells the progress.
    pub text: String,
    /// The words of the text in their order, if their times were asked for.
    pub words: Vec<Word>,
    /// Who says it, if that was asked for: 0 is the first person who speaks.
    pub speaker: Option<u8>,
}

/// One word of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Word {
    /// How many bytes of the segment's text it takes, with the blank before it.
    pub bytes: usize,
    /// When it begins.
    pub start: u32,
    /// When it ends.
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
    /// The prompt tokens that a second of sound counts for.
    pub const TOKENS_PER_SECOND: u32 = 10;

    /// Reads a line without its end.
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

    /// Each word with its text. It ends at a word that is not a part of the text.
    pub fn timed_words(&self) -> impl Iterator<Item = (&str, Word)> {
        self.words.iter().scan(&*self.text, |rest, word| {
            let (text, after) = rest.split_at_checked(word.bytes)?;
            *rest = after;
            Some((text, *word))
        })
    }
}

impl fmt::Display for Segment {
    /// Its line, with the end.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The length stays, because words are given by theirs.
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
    fn a_segment_is_one_line_whatever_was_said() {
        let line = "0\t250\t6000\tgerman\t-310\t20\t Grüß Gott";
        let read = Segment::parse(line).unwrap();
        assert_eq!((read.end, read.logprob_e3), (250, -310));
        let text = " Grüß\nGott".to_owned();
        assert_eq!(Segment { text, ..read }.to_string(), format!("{line}\n"));
        assert_eq!(Segment::parse("0\t250\t6000\tgerman"), None);
    }

    #[test]
    fn a_speaker_comes_last_with_or_without_words() {
        for words in ["", "3,10,90"] {
            let line = format!("0\t250\t6000\tgerman\t-310\t20\t Ja\t{words}\t2");
            let read = Segment::parse(&line).unwrap();
            assert_eq!((read.speaker, read.to_string()), (Some(2), line + "\n"));
        }
    }

    #[test]
    fn words_are_cut_out_of_the_text_and_never_out_of_a_character() {
        let line = "0\t250\t6000\tgerman\t-310\t20\t Grüß Gott\t7,10,90 5,120,240";
        let mut read = Segment::parse(line).unwrap();
        assert_eq!(read.to_string(), format!("{line}\n"));
        let words: Vec<_> = read.timed_words().map(|(it, at)| (it, at.end)).collect();
        assert_eq!(words, [(" Grüß", 90), (" Gott", 240)]);
        read.words[0].bytes = 4;
        assert_eq!(read.timed_words().count(), 0);
    }
}
