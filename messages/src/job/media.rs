//! The pictures of a chat, or the recording whose words are wanted.
//!
//! No message encodes their bytes: these follow a job on its stream, and on the pipe to an engine.
//! A chat names each picture by a mark in a message's text, so everything that cuts, compares or
//! renders texts keeps pictures in their places.

use crate::bounded::{Label, List};
use crate::limits::{ATTACHMENTS_MAX, LANGUAGE_BYTES_MAX, MEDIA_BYTES_MAX};
use crate::{Digest, Prompt, Text};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What a model takes besides text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MediaKind {
    /// Pictures in a chat.
    Picture,
    /// A recording of speech.
    Sound,
    /// A recording whose speakers are to be told apart. Earlier releases cannot read this, and
    /// advertise no model that takes it.
    Speakers,
}

impl MediaKind {
    /// Whether it is a recording.
    #[must_use]
    pub const fn is_sound(self) -> bool {
        matches!(self, Self::Sound | Self::Speakers)
    }
}

/// One file, as its sender has it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    kind: MediaKind,
    digest: Digest,
    length: u32,
    #[serde(skip)]
    bytes: Bytes,
}

/// All that a job has besides text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Media {
    /// The pictures, or one recording.
    pub files: List<Attachment, ATTACHMENTS_MAX>,
    /// The recording's language, as in ISO 639; empty: the model finds it.
    pub language: Label<LANGUAGE_BYTES_MAX>,
    /// Whether the recording's words are wanted in English.
    pub translates: bool,
}

/// A part of a message's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passage<'a> {
    /// What somebody wrote.
    Words(&'a str),
    /// The place of a picture.
    Picture(&'a Attachment),
}

/// The bytes that follow a job are not the files that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data does not match the request's files")]
pub struct OtherBytes;

impl Attachment {
    /// What a model reads in place of a picture that it is not shown.
    pub const UNSEEN: &'static str = "[a picture that you cannot see]";

    /// A file with these bytes.
    #[must_use]
    pub fn new(kind: MediaKind, bytes: Bytes) -> Self {
        Self {
            kind,
            digest: Digest::of("mesh-node attachment v1", &[&bytes]),
            length: u32::try_from(bytes.len()).unwrap_or(u32::MAX),
            bytes,
        }
    }

    /// The digest of its bytes.
    #[must_use]
    pub const fn digest(&self) -> Digest {
        self.digest
    }

    /// Its bytes; none between a job's decoding and [`Media::fill`].
    #[must_use]
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The text that stands for it in a message.
    #[must_use]
    pub fn mark(&self) -> String {
        format!("{MARK_OPEN}{}]", HEXLOWER.encode(self.key()))
    }

    fn key(&self) -> &[u8] {
        &self.digest.0[..KEY_BYTES]
    }
}

impl fmt::Debug for Attachment {
    /// Without the bytes, which are a user's, and many.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({} bytes)", self.kind, self.length)
    }
}

impl Media {
    /// These files, and nothing else.
    pub fn of(files: impl IntoIterator<Item = Attachment>) -> Self {
        Self {
            files: List::truncated(files),
            ..Self::default()
        }
    }

    /// What a model must take; nothing if there is only text.
    #[must_use]
    pub fn kind(&self) -> Option<MediaKind> {
        self.files.first().map(|file| file.kind)
    }

    /// The length of all files.
    #[must_use]
    pub fn length(&self) -> usize {
        let lengths = self.files.iter().map(|file| file.length as usize);
        lengths.fold(0, usize::saturating_add)
    }

    /// Whether a job may have it: pictures or one recording, within [`MEDIA_BYTES_MAX`].
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let are_pictures = self.files.iter().all(|it| it.kind == MediaKind::Picture);
        (are_pictures || self.files.len() == 1) && self.length() <= MEDIA_BYTES_MAX
    }

    /// The bytes of its files, in their order.
    pub fn contents(&self) -> impl Iterator<Item = &Bytes> {
        self.files.iter().map(Attachment::bytes)
    }

    /// Gives each file its part of what followed the job.
    ///
    /// # Errors
    /// [`OtherBytes`].
    pub fn fill(&mut self, mut all: Bytes) -> Result<(), OtherBytes> {
        if all.len() != self.length() {
            return Err(OtherBytes);
        }
        let filled = self.files.iter().map(|named| {
            let file = Attachment::new(named.kind, all.split_to(named.length as usize));
            (file.digest == named.digest).then_some(file)
        });
        let filled: Option<Vec<Attachment>> = filled.collect();
        self.files = List::truncated(filled.ok_or(OtherBytes)?);
        Ok(())
    }

    /// Cuts a text at the marks of its pictures. Any other mark is words.
    #[must_use]
    pub fn passages<'a>(&'a self, text: &'a str) -> Vec<Passage<'a>> {
        let (mut passages, mut from) = (Vec::new(), 0);
        for (at, _) in text.match_indices(MARK_OPEN) {
            let end = at + MARK_OPEN.len() + 2 * KEY_BYTES + 1;
            if let Some(picture) = text.get(at..end).and_then(|mark| self.marked(mark)) {
                passages.extend([Passage::Words(&text[from..at]), Passage::Picture(picture)]);
                from = end;
            }
        }
        passages.push(Passage::Words(&text[from..]));
        passages.retain(|passage| *passage != Passage::Words(""));
        passages
    }

    /// Whether a text has the mark of one of its pictures.
    #[must_use]
    pub fn is_in(&self, text: &Text) -> bool {
        let text = String::from_utf8_lossy(&text.0);
        let mut passages = self.passages(&text).into_iter();
        passages.any(|passage| matches!(passage, Passage::Picture(_)))
    }

    /// A chat with words in the places of these pictures.
    #[must_use]
    pub fn unseen_in(&self, prompt: &Prompt) -> Prompt {
        let Prompt::Chat(messages) = prompt else {
            return prompt.clone();
        };
        let mut messages = messages.to_vec();
        for message in &mut messages {
            let text = String::from_utf8_lossy(&message.content.0);
            let words = self.passages(&text).into_iter().map(|it| match it {
                Passage::Words(words) => words,
                Passage::Picture(_) => Attachment::UNSEEN,
            });
            message.content = Text::from(words.collect::<String>());
        }
        Prompt::Chat(List::truncated(messages))
    }

    fn marked(&self, mark: &str) -> Option<&Attachment> {
        let digits = mark.strip_prefix(MARK_OPEN)?.strip_suffix(']')?;
        let key = HEXLOWER.decode(digits.as_bytes()).ok()?;
        let mut files = self.files.iter();
        files.find(|file| file.kind == MediaKind::Picture && file.key() == key)
    }
}

const MARK_OPEN: &str = "[picture:";
/// Enough of a digest that nobody finds two pictures with one mark.
const KEY_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ChatMessage, Role};

    fn picture(bytes: &'static str) -> Attachment {
        Attachment::new(MediaKind::Picture, bytes.into())
    }

    #[test]
    fn only_the_marks_of_a_jobs_own_pictures_cut_a_text() {
        let (own, other) = (picture("own"), picture("other"));
        let media = Media::of([own.clone()]);
        let words = format!("ä[picture:{}[picture:äöü", other.mark());
        let text = format!("{0}{words}{0}{0}.", own.mark());
        let (seen, said) = (Passage::Picture(&own), Passage::Words);
        let expected = [seen, said(&words), seen, seen, said(".")];
        assert_eq!(media.passages(&text), expected);
        assert!(media.is_in(&text.clone().into()) && !media.is_in(&words.clone().into()));
        let chat = |content: String| {
            let (role, content) = (Role::User, content.into());
            Prompt::Chat(List::truncated([ChatMessage { role, content }]))
        };
        let unseen = format!("{0}{words}{0}{0}.", Attachment::UNSEEN);
        assert_eq!(media.unseen_in(&chat(text)), chat(unseen));
    }

    #[test]
    fn files_get_their_own_bytes_back_and_no_others() {
        let sent = Media::of([picture("one"), picture("three")]);
        let encoded = postcard::to_stdvec(&sent).unwrap();
        let mut read: Media = crate::read_whole(&encoded).unwrap();
        assert_eq!(read.contents().map(Bytes::len).sum::<usize>(), 0);
        for other in ["onethre", "onethree.", "threeone"] {
            assert_eq!(read.fill(other.into()), Err(OtherBytes), "{other}");
        }
        assert_eq!(read.fill("onethree".into()), Ok(()));
        assert_eq!(read, sent);
    }

    #[test]
    fn a_recording_comes_alone_and_all_files_share_one_limit() {
        let sound = Attachment::new(MediaKind::Sound, "said".into());
        assert!(Media::of([sound.clone()]).is_valid());
        assert!(!Media::of([picture("seen"), sound]).is_valid());
        let of = |length: usize| Attachment {
            length: length as u32,
            ..picture("")
        };
        assert!(Media::of([of(MEDIA_BYTES_MAX - 1), of(1)]).is_valid());
        assert!(!Media::of([of(MEDIA_BYTES_MAX), of(1)]).is_valid());
    }
}
