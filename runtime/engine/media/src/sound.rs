//! A recording's samples, as speech models take them: one channel at 16 kHz. It is decoded a packet
//! at a time, so an hour takes no more memory than a minute.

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

/// Samples of a second.
pub const RATE: u32 = 16_000;

/// A packet has some hundredths of a second, and a listener bridges one in twenty.
const DAMAGED_PERCENT_MAX: u64 = 5;

/// A recording that is being read.
pub struct Recording {
    /// The files that were joined into it, and are not opened yet.
    files: VecDeque<Bytes>,
    /// The stream that is being read.
    stream: Option<Stream>,
    /// Made for the rate of the last packet, unless that is [`RATE`].
    resampler: Option<Resampling>,
    seconds: f64,
}

struct Stream {
    packets: Packets,
    codec: Codec,
    mixer: Mixer,
    decoded: u64,
    damaged: u64,
    /// The rate and the length of the last packet that was decoded.
    last: Option<(u32, usize)>,
}

impl Recording {
    /// Opens WAV, MP3, M4A, MP4, AAC, WebM, Ogg, FLAC, AIFF or CAF, whatever its sender calls it,
    /// or several such files in a row.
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

    /// Its length, as its packets state it.
    #[must_use]
    pub const fn seconds(&self) -> f64 {
        self.seconds
    }

    /// Appends samples until there are at least so many. Returns false once there are no more.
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

    /// The next packet, in one channel. A damaged one is silence, so that later times stay true.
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
        // A transcript of what is left would pass for that of the whole recording.
        let percent = self.damaged * 100 / (self.damaged + self.decoded).max(1);
        if percent > DAMAGED_PERCENT_MAX && (self.damaged > 2 || self.decoded == 0) {
            return Err(format!("{percent} % of the recording is damaged"));
        }
        Ok(None)
    }
}
