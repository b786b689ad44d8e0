//! Resemblyzer's voice encoder (Resemble AI, Apache-2.0): three LSTM layers and a projection.

use crate::spectrum::{BANDS, Spectrum};
use data_encoding::HEXLOWER;
use ndarray::linalg::general_mat_mul;
use ndarray::{Array1, Array2, ArrayView2, Axis, s};
use sha2::{Digest, Sha256};
use std::cmp::Reverse;
use std::io::{Read, Seek};

/// The size of a speaker embedding and of each layer's state.
pub(crate) const WIDTH: usize = 256;
/// An LSTM layer has four gates.
const GATES: usize = 4 * WIDTH;

/// The checkpoint is a Python pickle, which can execute code, so it is never interpreted. Only this
/// exact file is accepted, and its tensors are read at known offsets.
const CHECKPOINT: &str = "resemblyzer/pretrained.pt";
const CHECKPOINT_BYTES: u64 = 17_090_379;
const CHECKPOINT_SHA256: &str = "39373b86598fa3da9fcddee6142382efe09777e8d37dc9c0561f41f0070f134e";
/// Per layer: the offsets of the input weights, the recurrent weights and their biases.
const LAYER_OFFSETS: [[usize; 4]; 3] = [
    [269_883, 433_723, 5_676_603, 5_680_699],
    [1_482_299, 2_530_875, 5_684_795, 5_688_891],
    [3_579_451, 4_628_027, 5_692_987, 5_697_083],
];
/// The offsets of the projection's weights and bias.
const PROJECTION_OFFSETS: [usize; 2] = [7_731, 6_699];

/// Maps speech to embeddings, which have high cosine similarity for the same speaker.
#[derive(Debug)]
pub struct Encoder {
    pub(crate) spectrum: Spectrum,
    layers: Vec<Layer>,
    projection: Array2<f32>,
    bias: Array1<f32>,
}

#[derive(Debug)]
struct Layer {
    of_input: Array2<f32>,
    of_state: Array2<f32>,
    bias: Array1<f32>,
}

/// A layer's hidden and cell state, with one row per window.
#[derive(Clone)]
struct State {
    hidden: Array2<f32>,
    cell: Array2<f32>,
}

/// Why a file is not the speaker model's package.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// It is no archive with a checkpoint.
    #[error("{0}")]
    Unreadable(String),
    /// The checkpoint has another digest.
    #[error("it holds a different model")]
    OtherModel,
}

fn unreadable(why: impl std::fmt::Display) -> LoadError {
    LoadError::Unreadable(why.to_string())
}

impl Encoder {
    /// Loads the model from Resemblyzer's Python wheel.
    pub fn read(wheel: impl Read + Seek) -> Result<Self, LoadError> {
        let mut archive = zip::ZipArchive::new(wheel).map_err(unreadable)?;
        let entry = archive.by_name(CHECKPOINT).map_err(unreadable)?;
        let mut bytes = Vec::new();
        let read = entry.take(CHECKPOINT_BYTES).read_to_end(&mut bytes);
        read.map_err(unreadable)?;
        if HEXLOWER.encode(&Sha256::digest(&bytes)) != CHECKPOINT_SHA256 {
            return Err(LoadError::OtherModel);
        }
        let number = |at: usize| f32::from_le_bytes([0, 1, 2, 3].map(|byte| bytes[at + byte]));
        let vector =
            |at: usize, length: usize| Array1::from_shape_fn(length, |n| number(at + 4 * n));
        // PyTorch stores one row per output.
        let matrix = |at: usize, inputs: usize, outputs: usize| {
            Array2::from_shape_fn((inputs, outputs), |(i, o)| {
                number(at + 4 * (o * inputs + i))
            })
        };
        let layers = LAYER_OFFSETS.into_iter().zip([BANDS, WIDTH, WIDTH]);
        let layers = layers.map(|([input, state, one, other], inputs)| Layer {
            of_input: matrix(input, inputs, GATES),
            of_state: matrix(state, WIDTH, GATES),
            bias: vector(one, GATES) + vector(other, GATES),
        });
        Ok(Self {
            spectrum: Spectrum::new(),
            layers: layers.collect(),
            projection: matrix(PROJECTION_OFFSETS[0], WIDTH, WIDTH),
            bias: vector(PROJECTION_OFFSETS[1], WIDTH),
        })
    }

    /// Computes the unit-length speaker embedding of 16 kHz samples.
    #[must_use]
    pub fn voice_of(&self, samples: &[f32]) -> Vec<f32> {
        let (mel, _) = self.spectrum.of(samples);
        self.embed(&[mel]).into_iter().collect()
    }

    /// Computes a unit-length embedding for each spectrogram.
    pub(crate) fn embed(&self, inputs: &[Array2<f32>]) -> Array2<f32> {
        // Sort longest first, so that the unfinished inputs are always the leading rows.
        let mut order: Vec<usize> = (0..inputs.len()).collect();
        order.sort_by_key(|at| Reverse(inputs[*at].nrows()));
        let zeros = Array2::zeros((inputs.len(), WIDTH));
        let (hidden, cell) = (zeros.clone(), zeros.clone());
        let mut states = vec![State { hidden, cell }; self.layers.len()];
        for frame in 0..order.first().map_or(0, |at| inputs[*at].nrows()) {
            let running = order.partition_point(|at| inputs[*at].nrows() > frame);
            let band = |(row, band): (usize, usize)| inputs[order[row]][[frame, band]];
            let mut input = Array2::from_shape_fn((running, BANDS), band);
            for (layer, state) in self.layers.iter().zip(&mut states) {
                layer.step(input.view(), state);
                input = state.hidden.slice(s![..running, ..]).to_owned();
            }
        }
        let last = states.last().map_or(&zeros, |state| &state.hidden);
        let sorted = (last.dot(&self.projection) + &self.bias).mapv(|it| it.max(0.0));
        let mut vectors = zeros.clone();
        for (row, at) in sorted.rows().into_iter().zip(order) {
            let length = row.dot(&row).sqrt().max(f32::MIN_POSITIVE);
            vectors.row_mut(at).assign(&(&row / length));
        }
        vectors
    }
}

impl Layer {
    /// Advances the leading rows of the state by one frame.
    fn step(&self, input: ArrayView2<'_, f32>, state: &mut State) {
        let before = state.hidden.slice(s![..input.nrows(), ..]);
        let mut gates = input.dot(&self.of_input) + &self.bias;
        general_mat_mul(1.0, &before, &self.of_state, 1.0, &mut gates);
        let sigmoid = |it: f32| 1.0 / (1.0 + (-it.clamp(-30.0, 30.0)).exp());
        let tanh = |it: f32| 2.0 * sigmoid(2.0 * it) - 1.0;
        for (row, gates) in gates.axis_iter(Axis(0)).enumerate() {
            for unit in 0..WIDTH {
                let [admit, keep, new, show] = [0, 1, 2, 3].map(|gate| gates[gate * WIDTH + unit]);
                let cell = &mut state.cell[[row, unit]];
                *cell = sigmoid(keep) * *cell + sigmoid(admit) * tanh(new);
                // Flush to zero: subnormal numbers are many times slower on CPUs.
                *cell = if cell.abs() < 1e-10 { 0.0 } else { *cell };
                state.hidden[[row, unit]] = sigmoid(show) * tanh(*cell);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Cursor, Write};
    use zip::write::SimpleFileOptions;

    #[test]
    fn rejects_unexpected_model_file() {
        assert!(Encoder::read(Cursor::new(b"no archive")).is_err());
        let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
        let options = SimpleFileOptions::default();
        archive.start_file(CHECKPOINT, options).unwrap();
        archive.write_all(b"other weights").unwrap();
        let why = Encoder::read(archive.finish().unwrap()).unwrap_err();
        assert_eq!(why, LoadError::OtherModel);
    }
}
