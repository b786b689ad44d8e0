//! What a stage of a split model needs of llama.cpp beyond its safe bindings: a model from a view,
//! and the rows that go into its first layer and come out of its last.
//!
//! llama.cpp calls back before and after each node of its graph. A [`Tap`] replaces the embeddings
//! that it has looked up, and reads the result of the last layer. Both stages compute ordinary
//! batches of tokens, so nothing depends on how an architecture treats batches of embeddings.
#![expect(unsafe_code, reason = "the C API of llama.cpp")]

use super::heartbeat::Heartbeat;
use super::native;
use crate::gguf::{Reader, Table, View};
use bytes::Bytes;
use host::Locked;
use llama_cpp_2::context::params::LlamaContextParams;
use llama_cpp_2::model::LlamaModel;
use llama_cpp_sys_2 as sys;
use std::ffi::{CStr, CString, c_void};
use std::io::{Read, Seek, SeekFrom};
use std::ptr::{self, NonNull};
use std::sync::Mutex;

#[cfg(unix)]
mod stream;
#[cfg(test)]
mod tests;

/// Reads a stage into memory: onto these devices, or for the processor if there are none.
pub(super) fn load(
    view: &View,
    files: &[String],
    devices: &[usize],
    heartbeat: &Heartbeat,
) -> Result<LlamaModel, String> {
    // SAFETY: each is the index of one of llama.cpp's devices.
    let devices = devices
        .iter()
        .map(|at| unsafe { sys::ggml_backend_dev_get(*at) });
    let mut devices: Vec<_> = devices.chain([ptr::null_mut()]).collect();
    let params = sys::llama_model_params {
        n_gpu_layers: if devices.len() > 1 { -1 } else { 0 },
        devices: devices.as_mut_ptr(),
        // A view cannot be mapped.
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
            // SAFETY: as above. A model that is not mapped does not use the stream later.
            stream::with(reader, |file| unsafe {
                sys::llama_model_load_from_file_ptr(file.cast(), params)
            })?
        }
        #[cfg(not(unix))]
        _ => return Err("this system reads a stage only from a file of its own".to_owned()),
    };
    let model = NonNull::new(model).ok_or_else(native::why_unread)?;
    // SAFETY: a `LlamaModel` is a transparent wrapper of this pointer, which it owns from now on.
    Ok(unsafe { std::mem::transmute::<NonNull<sys::llama_model>, LlamaModel>(model) })
}

unsafe extern "C" fn on_progress(part: f32, heartbeat: *mut c_void) -> bool {
    // SAFETY: `load` has given this pointer, and has not returned.
    let heartbeat = unsafe { &*heartbeat.cast::<Heartbeat>() };
    heartbeat.loading((part.clamp(0.0, 1.0) * 1_000.0) as u16);
    true
}

/// The way of rows into a context, and out of it.
#[derive(Debug)]
pub(super) struct Tap {
    /// The name of the last layer's result, if that is wanted.
    last: Option<String>,
    /// The rows for the next computation, until it takes them.
    input: Mutex<Option<Bytes>>,
    output: Mutex<Vec<u8>>,
}

impl Tap {
    /// A tap for the context that is made with the returned parameters. It reads the result of this
    /// layer, if any, and a batch has logits for at most so many tokens, or for all with 0.
    pub(super) fn install(
        params: LlamaContextParams,
        layer: Option<u32>,
        outputs: u32,
    ) -> (&'static Self, LlamaContextParams) {
        let tap: &'static Self = Box::leak(Box::new(Self {
            last: layer.map(|layer| format!("l_out-{layer}")),
            input: Mutex::default(),
            output: Mutex::default(),
        }));
        // SAFETY: the wrapper has this one field, and the compiler checks that it has its size.
        let mut raw: sys::llama_context_params = unsafe { std::mem::transmute(params) };
        raw.cb_eval = Some(on_node);
        raw.cb_eval_user_data = ptr::from_ref(tap).cast_mut().cast();
        raw.n_outputs_max = outputs;
        // SAFETY: as above. The tap lives as long as the process, and may be used by all threads.
        (tap, unsafe {
            std::mem::transmute::<sys::llama_context_params, LlamaContextParams>(raw)
        })
    }

    /// Has the next computation begin with these rows.
    pub(super) fn feed(&self, rows: Bytes) {
        *self.input.locked() = Some(rows);
        self.output.locked().clear();
    }

    /// Whether the computation has taken the rows. It does not if llama.cpp has cut its batch.
    pub(super) fn was_fed(&self) -> bool {
        self.input.locked().take().is_none()
    }

    /// The rows that the last computation has ended with.
    pub(super) fn rows(&self) -> Bytes {
        std::mem::take(&mut *self.output.locked()).into()
    }
}

/// With `asks`, returns whether it wants to see a node once that is computed. Otherwise it is shown
/// the node, and returns whether the computation goes on.
unsafe extern "C" fn on_node(node: *mut sys::ggml_tensor, asks: bool, tap: *mut c_void) -> bool {
    // SAFETY: `install` has given this pointer, and a node has a name as long as it lives.
    let (tap, name) = unsafe {
        (
            &*tap.cast::<Tap>(),
            CStr::from_ptr(sys::ggml_get_name(node)),
        )
    };
    // Gemma gives the same node another name.
    let is_first = name == c"embd" || name == c"inp_scaled";
    if asks {
        return is_first
            || tap
                .last
                .as_ref()
                .is_some_and(|it| it.as_bytes() == name.to_bytes());
    }
    // SAFETY: the node is computed, and each copy has exactly its bytes.
    unsafe {
        let bytes = sys::ggml_nbytes(node);
        if !is_first {
            let mut rows = tap.output.locked();
            rows.resize(bytes, 0);
            sys::ggml_backend_tensor_get(node, rows.as_mut_ptr().cast(), 0, bytes);
        } else if let Some(rows) = tap.input.locked().take_if(|rows| rows.len() == bytes) {
            sys::ggml_backend_tensor_set(node, rows.as_ptr().cast(), 0, bytes);
        }
    }
    true
}

/// The embeddings of a helper. They stay on the disk: a token takes one row of them.
#[derive(Debug)]
pub(super) struct Embeddings {
    table: Table,
    file: Reader,
    width: usize,
}

impl Embeddings {
    pub(super) fn new(table: Table, file: Reader) -> Result<Self, String> {
        let (block, bytes) = crate::gguf::block_of(table.kind).ok_or(NO_NUMBERS)?;
        let width = table.row_bytes / bytes as usize * block as usize;
        Ok(Self { table, file, width })
    }

    /// The rows of these tokens, as llama.cpp computes them.
    pub(super) fn rows(&mut self, ids: impl Iterator<Item = u32>) -> Result<Bytes, String> {
        let Table {
            at,
            kind,
            row_bytes,
            ..
        } = self.table;
        // Blocks hold numbers of up to eight bytes.
        let mut stored = vec![0_u64; row_bytes.div_ceil(8)];
        let (mut bytes, mut row) = (vec![0; row_bytes], vec![0_f32; self.width]);
        let scale = if self.table.scales {
            (self.width as f32).sqrt()
        } else {
            1.0
        };
        let mut rows = Vec::new();
        for id in ids {
            if id >= self.table.rows {
                return Err("a token is not of the vocabulary".to_owned());
            }
            let start = SeekFrom::Start(at + u64::from(id) * row_bytes as u64);
            let read = self
                .file
                .seek(start)
                .and_then(|_| self.file.read_exact(&mut bytes));
            read.map_err(|error| format!("the embeddings cannot be read: {error}"))?;
            // SAFETY: `new` has checked the type, and that `row_bytes` of it are `width` numbers.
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
