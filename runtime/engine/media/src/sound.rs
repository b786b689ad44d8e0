//! Decodes audio to the 16 kHz mono samples that speech models expect. Decoding is done packet by
//! packet, so memory use does not grow with duration.

mod chain;
mod codec;
mod mixer;
mod packets;
mod resampling;
mod unreadable;

use crate::guarded;
use bytes::Bytes;
use codec::{Codec, Decoded};
use mixer::Mixer;
use packets::Packets;
use resampling::Resampling;
use std::collections::VecDeque;
use std::fmt;

/// The sample rate in Hz.
pub const RATE: u32 = 16_000;

/// Packets last tens of milliseconds, and speech stays intelligible with one in 20 lost.
const DAMAGED_PERCENT_MAX: u64 = 5;

/// An audio recording open for decoding.
pub struct Recording {
    /// Concatenated files that are not open yet.
    files: VecDeque<Bytes>,
    /// The stream being decoded.
    stream: Option<Stream>,
    /// Configured for the last packet's sample rate, unless that is [`RATE`].
    resampler: Option<Resampling>,
    seconds: f64,
}

struct Stream {
    packets: Packets,
    codec: Codec,
    mixer: Mixer,
    decoded: u64,
    damaged: u64,
    /// The sample rate and length of the last decoded packet.
    last: Option<(u32, usize)>,
}

impl Recording {
    /// Opens WAV, MP3, M4A, MP4, AAC, WebM, Ogg, FLAC, AIFF or CAF, or a concatenation of them. The
    /// format is detected by content.
    pub fn open(bytes: &Bytes) -> Result<Self, crate::Error> {
        guarded("recording", || {
            let files = chain::split(bytes)?;
            let mut seconds = 0.0;
            for (index, file) in files.iter().enumerate() {
                let length = Stream::open(file).and_then(|stream| stream.packets.seconds());
                seconds += length.map_err(|why| match files.len() {
                    1 => why,
                    count => format!("in part {} of {count}, {why}", index + 1),
                })?;
            }
            if seconds == 0.0 {
                return Err(packets::NO_SOUND.to_owned());
            }
            Ok(Self {
                files: files.into(),
                stream: None,
                resampler: None,
                seconds,
            })
        })
    }

    /// The duration according to the packet headers.
    #[must_use]
    pub const fn seconds(&self) -> f64 {
        self.seconds
    }

    /// Fills `samples` to a length of at least `wanted`. Returns false at the end of the audio.
    pub fn read(&mut self, samples: &mut Vec<f32>, wanted: usize) -> Result<bool, crate::Error> {
        guarded("recording", || {
            while samples.len() < wanted {
                if let Some(stream) = &mut self.stream {
                    match stream.next()? {
                        Some(more) => self.resample(more.rate, &more.samples, samples)?,
                        None => self.stream = None,
                    }
                } else if let Some(file) = self.files.pop_front() {
                    self.stream = Some(Stream::open(&file)?);
                } else {
                    self.resampler.take().map_or(Ok(()), |it| it.end(samples))?;
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    fn resample(&mut self, rate: u32, more: &[f32], samples: &mut Vec<f32>) -> Result<(), String> {
        if let Some(other) = self.resampler.take_if(|it| it.rate != rate) {
            other.end(samples)?;
        }
        match &mut self.resampler {
            Some(resampler) => resampler.push(more, samples)?,
            None if rate == RATE => samples.extend(more),
            None => {
                let resampler = self.resampler.insert(Resampling::new(rate)?);
                resampler.push(more, samples)?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recording({} s)", self.seconds)
    }
}

impl Stream {
    fn open(file: &Bytes) -> Result<Self, String> {
        let packets = Packets::open(file)?;
        Ok(Self {
            codec: Codec::new(packets.parameters()).ok_or_else(|| packets.unreadable())?,
            mixer: Mixer::default(),
            decoded: 0,
            damaged: 0,
            last: None,
            packets,
        })
    }

    /// Decodes the next packet to mono. Corrupt packets become silence to preserve timing.
    fn next(&mut self) -> Result<Option<Decoded>, String> {
        while let Some(packet) = self.packets.next()? {
            let Some(decoded) = self.codec.decode(&packet) else {
                self.damaged += 1;
                let Some((rate, length)) = self.last else {
                    continue;
                };
                return Ok(Some(Decoded {
                    rate,
                    channels: 1,
                    samples: vec![0.0; length],
                }));
            };
            self.decoded += 1;
            self.last = Some((decoded.rate, decoded.samples.len() / decoded.channels));
            return Ok(Some(Decoded {
                samples: self.mixer.mix(&decoded.samples, decoded.channels),
                channels: 1,
                ..decoded
            }));
        }
        // A partial transcript would be mistaken for a complete one.
        let percent = self.damaged * 100 / (self.damaged + self.decoded).max(1);
        if percent > DAMAGED_PERCENT_MAX && (self.damaged > 2 || self.decoded == 0) {
            return Err(format!("{percent} % of the recording is damaged"));
        }
        Ok(None)
    }
}
