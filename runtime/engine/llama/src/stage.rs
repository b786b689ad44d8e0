//! Unsafe llama.cpp support for split model stages: loading a model from a view, passing hidden
//! states in and out (`tap`), and image embeddings (`pictures`).
#![expect(unsafe_code, reason = "the C API of llama.cpp")]

use super::heartbeat::Heartbeat;
use super::native;
use bytes::Bytes;
use llama_cpp_2::model::LlamaModel;
use llama_cpp_sys_2 as sys;
use models::gguf::{Reader, Table, View};
use std::ffi::{CString, c_void};
use std::io::{Read, Seek, SeekFrom};
use std::ptr::{self, NonNull};

pub(super) mod pictures;
#[cfg(unix)]
mod stream;
mod tap;
#[cfg(test)]
pub(super) mod tests;

pub(super) use tap::Tap;

/// Loads a stage onto these devices, or onto the CPU if there are none.
pub(super) fn load(
    view: &View,
    files: &[String],
    devices: &[usize],
    heartbeat: &Heartbeat,
) -> Result<LlamaModel, String> {
    // SAFETY: each is a valid llama.cpp device index.
    let devices = devices
        .iter()
        .map(|at| unsafe { sys::ggml_backend_dev_get(*at) });
    let mut devices: Vec<_> = devices.chain([ptr::null_mut()]).collect();
    let params = sys::llama_model_params {
        n_gpu_layers: if devices.len() > 1 { -1 } else { 0 },
        devices: devices.as_mut_ptr(),
        // A view cannot be memory-mapped.
        load_mode: sys::LLAMA_LOAD_MODE_NONE,
        progress_callback: Some(on_progress),
        progress_callback_user_data: ptr::from_ref(heartbeat).cast_mut().cast(),
        // SAFETY: it returns plain values.
        ..unsafe { sys::llama_model_default_params() }
    };
    let model = match files {
        [file] if *view == View::whole(view.len()) => {
            let path = CString::new(&**file).map_err(|error| error.to_string())?;
            // SAFETY: the path, the devices and the heartbeat outlive the call.
            unsafe { sys::llama_model_load_from_file(path.as_ptr(), params) }
        }
        #[cfg(unix)]
        _ => {
            let reader = view.open(files).map_err(|error| error.to_string())?;
            // SAFETY: as above. Without mmap, the model does not use the stream after loading.
            stream::with(reader, |file| unsafe {
                sys::llama_model_load_from_file_ptr(file.cast(), params)
            })?
        }
        #[cfg(not(unix))]
        _ => return Err("this system reads a stage only from a file of its own".to_owned()),
    };
    let model = NonNull::new(model).ok_or_else(native::why_unread)?;
    // SAFETY: `LlamaModel` is a transparent wrapper around this pointer, and takes ownership.
    Ok(unsafe { std::mem::transmute::<NonNull<sys::llama_model>, LlamaModel>(model) })
}

unsafe extern "C" fn on_progress(part: f32, heartbeat: *mut c_void) -> bool {
    // SAFETY: `load` passed this pointer and has not yet returned.
    let heartbeat = unsafe { &*heartbeat.cast::<Heartbeat>() };
    heartbeat.loading((part.clamp(0.0, 1.0) * 1_000.0) as u16);
    true
}

/// A helper's embedding table. It stays on disk, since each token needs only one row.
#[derive(Debug)]
pub(super) struct Embeddings {
    table: Table,
    file: Reader,
    width: usize,
}

impl Embeddings {
    pub(super) fn new(table: Table, file: Reader) -> Result<Self, String> {
        let (block, bytes) = models::gguf::block_of(table.kind).ok_or(NO_NUMBERS)?;
        let width = table.row_bytes / bytes as usize * block as usize;
        Ok(Self { table, file, width })
    }

    /// The embeddings of these tokens, as llama.cpp computes them.
    pub(super) fn rows(&mut self, ids: impl Iterator<Item = u32>) -> Result<Bytes, String> {
        let Table {
            at,
            kind,
            row_bytes,
            ..
        } = self.table;
        // Align to eight bytes, the largest field size in a block.
        let mut stored = vec![0_u64; row_bytes.div_ceil(8)];
        let (mut bytes, mut row) = (vec![0; row_bytes], vec![0_f32; self.width]);
        let scale = f32::from_bits(self.table.scale_bits);
        let mut rows = Vec::new();
        for id in ids {
            if id >= self.table.rows {
                return Err("a token is not in the vocabulary".to_owned());
            }
            let start = SeekFrom::Start(at + u64::from(id) * row_bytes as u64);
            let read = self
                .file
                .seek(start)
                .and_then(|_| self.file.read_exact(&mut bytes));
            read.map_err(|error| format!("the embeddings cannot be read: {error}"))?;
            // SAFETY: `new` has checked the type, and that `row_bytes` bytes hold `width` values.
            unsafe {
                if kind == sys::GGML_TYPE_F32 {
                    ptr::copy(bytes.as_ptr(), row.as_mut_ptr().cast(), self.width * 4);
                } else {
                    let convert = (*sys::ggml_get_type_traits(kind))
                        .to_float
                        .ok_or(NO_NUMBERS)?;
                    ptr::copy(bytes.as_ptr(), stored.as_mut_ptr().cast(), row_bytes);
                    convert(stored.as_ptr().cast(), row.as_mut_ptr(), self.width as i64);
                }
            }
            rows.extend(row.iter().flat_map(|number| (number * scale).to_le_bytes()));
        }
        Ok(rows.into())
    }
}

const NO_NUMBERS: &str = "the embeddings are of a type that holds no weights";
