//! A microbenchmark that times a kernel on one synthetic operation.
//!
//! It is single-threaded: on a busy computer, multiple threads would mostly measure synchronisation
//! delays.

use crate::heartbeat::now;
use crate::native;
use llama_cpp_sys_2 as sys;
use std::ffi::{CStr, c_int, c_void};
use std::ptr;

type Tensor = *mut sys::ggml_tensor;

/// Owns everything that its pointers refer to.
pub(super) struct Trial {
    context: *mut sys::ggml_context,
    graph: *mut sys::ggml_cgraph,
    backend: sys::ggml_backend_t,
    buffers: Vec<sys::ggml_backend_buffer_t>,
}

impl Trial {
    /// Eight query heads that share two key heads, at a context of 1,024 tokens.
    pub(super) fn attention(tokens: i64) -> Option<Self> {
        let (mut trial, f16) = (Self::new()?, sys::GGML_TYPE_F16);
        let queries = trial.input(sys::GGML_TYPE_F32, [128, tokens, 8], FILLER)?;
        let keys = trial.input(f16, [128, 1_024, 2], FILLER)?;
        let values = trial.input(f16, [128, 1_024, 2], FILLER)?;
        let mask = trial.input(f16, [1_024, tokens, 1], 0)?;
        // SAFETY: the shapes satisfy the operation's assertions.
        let result = unsafe {
            sys::ggml_flash_attn_ext(trial.context, queries, keys, values, mask, 0.1, 0.0, 0.0)
        };
        trial.ending_in(result)
    }

    /// Uses the tensor types of a Q4_K_M file. Our kernel needs them plain.
    pub(super) fn matmul(tokens: i64, is_plain: bool) -> Option<Self> {
        let mut trial = Self::new()?;
        let inputs = trial.input(sys::GGML_TYPE_F32, [2_048, tokens, 1], FILLER)?;
        for (kind, rows) in [(sys::GGML_TYPE_Q4_K, 384), (sys::GGML_TYPE_Q6_K, 128)] {
            let weights = trial.tensor(kind, [2_048, rows, 1]);
            trial.place(weights, repacking().filter(|_| !is_plain), FILLER)?;
            // SAFETY: the shapes satisfy the operation's assertions.
            let result = unsafe { sys::ggml_mul_mat(trial.context, weights, inputs) };
            trial = trial.ending_in(result)?;
        }
        Some(trial)
    }

    pub(super) fn seconds(&mut self) -> Option<f64> {
        let begin = now();
        // SAFETY: all tensors in the graph are allocated.
        let status = unsafe { sys::ggml_backend_graph_compute(self.backend, self.graph) };
        (status == sys::GGML_STATUS_SUCCESS).then(|| begin.elapsed().as_secs_f64())
    }

    fn new() -> Option<Self> {
        let params = sys::ggml_init_params {
            mem_size: 64 << 10,
            mem_buffer: ptr::null_mut(),
            no_alloc: true,
        };
        let (device, set_threads) = function(c"ggml_backend_set_n_threads")?;
        // SAFETY: the function has the type `ggml_backend_set_n_threads_t`, and the context is
        // large enough for this graph. ggml aborts if allocation fails.
        unsafe {
            let set_threads: unsafe extern "C" fn(sys::ggml_backend_t, c_int) =
                std::mem::transmute(set_threads);
            let backend = sys::ggml_backend_dev_init(device, ptr::null());
            ptr::NonNull::new(backend)?;
            set_threads(backend, 1);
            let context = sys::ggml_init(params);
            Some(Self {
                context,
                graph: sys::ggml_new_graph_custom(context, 16, false),
                backend,
                buffers: Vec::new(),
            })
        }
    }

    fn tensor(&mut self, kind: sys::ggml_type, [columns, rows, planes]: [i64; 3]) -> Tensor {
        // SAFETY: the context has room for many more tensors than a trial makes.
        unsafe { sys::ggml_new_tensor_3d(self.context, kind, columns, rows, planes) }
    }

    fn input(&mut self, kind: sys::ggml_type, shape: [i64; 3], byte: u8) -> Option<Tensor> {
        let tensor = self.tensor(kind, shape);
        self.place(tensor, None, byte).map(|()| tensor)
    }

    /// Allocates and fills a tensor, using the given buffer type or else a plain CPU buffer.
    fn place(
        &mut self,
        tensor: Tensor,
        kind: Option<sys::ggml_backend_buffer_type_t>,
        byte: u8,
    ) -> Option<()> {
        // SAFETY: the tensor belongs to this context, and its buffer is large enough.
        unsafe {
            let kind = kind.unwrap_or_else(|| sys::ggml_backend_cpu_buffer_type());
            let bytes = sys::ggml_backend_buft_get_alloc_size(kind, tensor);
            let buffer = ptr::NonNull::new(sys::ggml_backend_buft_alloc_buffer(kind, bytes))?;
            let buffer = buffer.as_ptr();
            self.buffers.push(buffer);
            sys::ggml_backend_buffer_clear(buffer, byte);
            let base = sys::ggml_backend_buffer_get_base(buffer);
            let status = sys::ggml_backend_tensor_alloc(buffer, tensor, base);
            (status == sys::GGML_STATUS_SUCCESS).then_some(())
        }
    }

    fn ending_in(mut self, result: Tensor) -> Option<Self> {
        self.place(result, None, 0)?;
        // SAFETY: both belong to this context.
        unsafe { sys::ggml_build_forward_expand(self.graph, result) };
        Some(self)
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        // SAFETY: nothing else owns them.
        unsafe {
            for buffer in &self.buffers {
                sys::ggml_backend_buffer_free(*buffer);
            }
            sys::ggml_backend_free(self.backend);
            sys::ggml_free(self.context);
        }
    }
}

/// Looks up the CPU device and a function of its backend, which may be a shared library.
fn function(name: &CStr) -> Option<(sys::ggml_backend_dev_t, *mut c_void)> {
    // SAFETY: devices live as long as the process.
    unsafe {
        let device = sys::ggml_backend_dev_by_type(sys::GGML_BACKEND_DEVICE_TYPE_CPU);
        let backend = sys::ggml_backend_dev_backend_reg(ptr::NonNull::new(device)?.as_ptr());
        let function = sys::ggml_backend_reg_get_proc_address(backend, name.as_ptr());
        (!function.is_null()).then_some((device, function))
    }
}

/// The buffer type in which llama.cpp repacks weights into interleaved rows, where that helps.
fn repacking() -> Option<sys::ggml_backend_buffer_type_t> {
    type List =
        unsafe extern "C" fn(sys::ggml_backend_dev_t) -> *mut sys::ggml_backend_buffer_type_t;
    let (device, list) = function(c"ggml_backend_dev_get_extra_bufts")?;
    // SAFETY: the function has this type. Its list is null-terminated and never freed.
    unsafe {
        let list = std::mem::transmute::<*mut c_void, List>(list)(device);
        let mut kinds = (0..).map(|at| *list.add(at)).take_while(|it| !it.is_null());
        kinds.find(|it| native::string(sys::ggml_backend_buft_name(*it)) == "CPU_REPACK")
    }
}

/// A byte pattern that is a normal number in every tensor type.
const FILLER: u8 = 0x3c;
