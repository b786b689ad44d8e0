//! Decodes packets into samples.

use super::RATE;
use opus_pure::OpusMSDecoder;
use symphonia::core::codecs::audio::well_known::{
    CODEC_ID_MP3, CODEC_ID_OPUS, CODEC_ID_PCM_ALAW, CODEC_ID_PCM_MULAW,
};
use symphonia::core::codecs::audio::{AudioCodecParameters, AudioDecoder, AudioDecoderOptions};
use symphonia::core::packet::Packet;

pub(super) enum Codec {
    Opus(Box<OpusMSDecoder>),
    Other(Box<dyn AudioDecoder>),
}

/// The samples of one packet.
pub(super) struct Decoded {
    pub(super) rate: u32,
    pub(super) channels: usize,
    /// Interleaved by channel.
    pub(super) samples: Vec<f32>,
}

impl Codec {
    /// Returns `None` if the codec is unsupported.
    pub(super) fn new(parameters: &AudioCodecParameters) -> Option<Self> {
        if parameters.codec != CODEC_ID_OPUS {
            return decoder(parameters).map(Self::Other);
        }
        let channels = parameters.channels.as_ref().map_or(1, |it| it.count());
        // Opus resamples internally. Its own downmix would cancel out-of-phase channels.
        let decoder = OpusMSDecoder::new(RATE.cast_signed(), channels, u8::from(channels > 2));
        decoder.ok().map(|it| Self::Opus(Box::new(it)))
    }

    /// Returns `None` if the packet is corrupt.
    pub(super) fn decode(&mut self, packet: &Packet) -> Option<Decoded> {
        match self {
            Self::Opus(decoder) => {
                let channels = decoder.channels();
                let mut samples = vec![0.0; OPUS_SAMPLES_MAX * channels];
                let count = decoder.decode(&packet.data, OPUS_SAMPLES_MAX, &mut samples);
                samples.truncate(count.ok()? * channels);
                Some(Decoded {
                    rate: RATE,
                    channels,
                    samples,
                })
            }
            Self::Other(current) => decode(&mut **current, packet).or_else(|| {
                // The MP3 decoder is locked to the sample rate and channel count of its first
                // frame.
                let parameters = current.codec_params();
                let mut fresh = decoder(Some(parameters).filter(|it| it.codec == CODEC_ID_MP3)?)?;
                let decoded = decode(&mut *fresh, packet)?;
                *current = fresh;
                Some(decoded)
            }),
        }
    }
}

fn decoder(parameters: &AudioCodecParameters) -> Option<Box<dyn AudioDecoder>> {
    let mut parameters = parameters.clone();
    // CAF reports 8 bits per coded sample, but the decoder only accepts 16.
    if [CODEC_ID_PCM_ALAW, CODEC_ID_PCM_MULAW].contains(&parameters.codec) {
        (parameters.bits_per_sample, parameters.bits_per_coded_sample) = (None, None);
    }
    let codecs = symphonia::default::get_codecs();
    codecs
        .make_audio_decoder(&parameters, &AudioDecoderOptions::default())
        .ok()
}

fn decode(decoder: &mut dyn AudioDecoder, packet: &Packet) -> Option<Decoded> {
    let decoded = decoder.decode(packet).ok()?;
    let mut samples = Vec::new();
    decoded.copy_to_vec_interleaved(&mut samples);
    Some(Decoded {
        rate: decoded.spec().rate(),
        channels: decoded.num_planes().max(1),
        samples,
    })
}

/// An Opus packet lasts at most 120 ms.
const OPUS_SAMPLES_MAX: usize = RATE as usize * 120 / 1_000;
