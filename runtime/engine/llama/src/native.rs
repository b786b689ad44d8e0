//! Functions missing from llama.cpp's safe bindings: logging, build and CPU features, chat code,
//! and GPU selection for projectors.
#![expect(unsafe_code, reason = "the C API of llama.cpp")]

use llama_cpp_2::model::LlamaModel;
use llama_cpp_2::mtmd::MtmdContext;
use llama_cpp_sys_2 as sys;
use models::gguf::{CacheType, Heads};
use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::path::PathBuf;
use std::ptr::{self, NonNull};
use std::sync::{Mutex, PoisonError};

/// Sends llama.cpp's warnings and errors to the log, and drops its other messages.
pub(super) fn log_warnings() {
    // SAFETY: the callback retains nothing and may be called from any thread.
    unsafe {
        sys::llama_log_set(Some(on_log), ptr::null_mut());
        sys::mtmd_helper_log_set(Some(on_log), ptr::null_mut());
    }
}

/// Redirects C code's stdout to the log, since stdout carries frames. The pipes to the parent are
/// duplicates of the standard streams and are unaffected.
pub(super) fn print_to_log() {
    // If this fails, stray library output ends the engine with a malformed frame.
    #[cfg(unix)]
    let _ = rustix::stdio::dup2_stdout(std::io::stderr());
    // On Windows, GPU drivers query stdin and would block on the thread that reads it. SAFETY: the
    // C library validates these descriptors.
    #[cfg(windows)]
    unsafe {
        libc::dup2(2, 1);
        libc::close(0);
    }
}

/// The versions of llama.cpp and ggml.
pub(super) fn version() -> String {
    // SAFETY: each returns a C string that is never freed.
    let texts = unsafe { [sys::llama_version(), sys::ggml_version()] };
    texts.map(string).join(" ")
}

/// Describes the build, the CPU features it uses and the compute devices. Results are only
/// reproducible if these match.
pub(super) fn build(gpus: &[String]) -> String {
    // SAFETY: it returns a C string that is never freed.
    let features = unsafe { sys::llama_print_system_info() };
    let features = string(features);
    let mut build = format!("{} {features}", version());
    for device in devices() {
        // SAFETY: devices live as long as the process.
        let kind = unsafe { sys::ggml_backend_dev_type(device) };
        let name = name_of(device);
        if kind == sys::GGML_BACKEND_DEVICE_TYPE_CPU || gpus.contains(&name) {
            build.push(' ');
            // SAFETY: as above. This does not query the device, which would allocate memory.
            let description = unsafe { sys::ggml_backend_dev_description(device) };
            build.push_str(&string(description));
        }
    }
    build
}

/// The directory with the CPU and GPU backend libraries, if this build uses one.
pub(super) fn backends_folder() -> Option<PathBuf> {
    let own = std::env::current_exe().ok();
    let own = own.filter(|_| cfg!(feature = "portable"))?;
    // The executable may be a symlink, or may have been replaced since startup.
    let program = platform::files::whole(&own).unwrap_or(own);
    Some(program.with_file_name("lib"))
}

/// Loads the best backends for this computer, which initialises the GPU drivers.
pub(super) fn load_backends() {
    log_warnings();
    #[cfg(feature = "portable")]
    if let Some(folder) = backends_folder() {
        llama_cpp_2::llama_backend::load_backends_from_path(&folder);
    }
}

/// Calls llama.cpp's chat code. The request and the response are JSON.
pub(super) fn chat(question: &[u8]) -> Vec<u8> {
    unsafe extern "C" {
        fn mesh_chat_answer(question: *const c_char, length: usize) -> *mut c_char;
        fn mesh_chat_free(answer: *mut c_char);
    }
    // SAFETY: the function stays within the slice and does not retain it.
    let answer = unsafe { mesh_chat_answer(question.as_ptr().cast(), question.len()) };
    let text = string(answer).into_bytes();
    // SAFETY: the call above allocated it, and nothing else refers to it.
    unsafe { mesh_chat_free(answer) };
    text
}

pub(super) const fn type_of(kind: CacheType) -> sys::ggml_type {
    match kind {
        CacheType::F16 => sys::GGML_TYPE_F16,
        CacheType::Q8_0 => sys::GGML_TYPE_Q8_0,
        CacheType::Q4_0 => sys::GGML_TYPE_Q4_0,
    }
}

/// Whether a device supports flash attention for this cache type and head shape, as a quantised
/// cache requires. CUDA supports large heads only with grouped-query attention.
pub(super) fn attends_with(place: usize, kind: CacheType, heads: Heads) -> bool {
    const CELLS: i64 = 256;
    let Heads { key, value, group } = heads;
    let kind = type_of(kind);
    let is_whole = |length: u32| length > 0 && length.is_multiple_of(32);
    let Some(device) = devices()
        .nth(place)
        .filter(|_| is_whole(key) && is_whole(value))
    else {
        return false;
    };
    // SAFETY: the tensors have no data, and their shapes satisfy the operation's assertions.
    with_small_context(|context| unsafe {
        let tensor = |kind, columns, rows| sys::ggml_new_tensor_2d(context, kind, columns, rows);
        let group = group.max(1).into();
        let query = sys::ggml_new_tensor_3d(context, sys::GGML_TYPE_F32, key.into(), 1, group);
        let (keys, values) = (
            tensor(kind, key.into(), CELLS),
            tensor(kind, value.into(), CELLS),
        );
        let mask = tensor(sys::GGML_TYPE_F16, CELLS, 1);
        let attention = sys::ggml_flash_attn_ext(context, query, keys, values, mask, 1.0, 0.0, 0.0);
        sys::ggml_backend_dev_supports_op(device, attention)
    })
}

/// Lends a context with room for the descriptions of a few tensors and their graph.
pub(super) fn with_small_context<T>(work: impl FnOnce(*mut sys::ggml_context) -> T) -> T {
    let params = sys::ggml_init_params {
        mem_size: 64 << 10,
        mem_buffer: ptr::null_mut(),
        no_alloc: true,
    };
    // SAFETY: ggml aborts if it cannot allocate the context, which is freed after its last use.
    unsafe {
        let context = sys::ggml_init(params);
        let result = work(context);
        sys::ggml_free(context);
        result
    }
}

/// The index of the named GPU in llama.cpp's device list.
pub(super) fn place_of(name: &str) -> Option<usize> {
    devices().position(|device| name_of(device) == name)
}

/// A GPU's index when counting only GPUs, as whisper.cpp does.
pub(super) fn number_among_gpus(name: &str) -> Result<c_int, String> {
    let kinds = [
        sys::GGML_BACKEND_DEVICE_TYPE_GPU,
        sys::GGML_BACKEND_DEVICE_TYPE_IGPU,
    ];
    // SAFETY: devices live as long as the process.
    let gpus = devices().filter(|it| kinds.contains(&unsafe { sys::ggml_backend_dev_type(*it) }));
    let found = (0..).zip(gpus).find(|(_, device)| name_of(*device) == name);
    let (number, _) = found.ok_or_else(|| no_driver(name))?;
    Ok(number)
}

pub(super) fn no_driver(gpu: &str) -> String {
    format!("the driver of {gpu} could not start")
}

/// Loads a projector onto this GPU or into main memory. The bindings always pick the first GPU,
/// which may belong to another engine.
pub(super) fn projector(
    path: &str,
    model: &LlamaModel,
    gpu: Option<&String>,
    threads: u32,
    tokens_max: Option<u32>,
) -> Result<MtmdContext, String> {
    let path = CString::new(path).map_err(|error| error.to_string())?;
    let device = devices().find(|device| Some(&name_of(*device)) == gpu);
    let params = sys::mtmd_context_params {
        use_gpu: device.is_some(),
        device: device.unwrap_or(ptr::null_mut()),
        n_threads: c_int::try_from(threads).unwrap_or(1),
        image_max_tokens: tokens_max.map_or(-1, u32::cast_signed),
        print_timings: false,
        // SAFETY: it returns constants.
        ..unsafe { sys::mtmd_context_params_default() }
    };
    // SAFETY: the bindings' model is a transparent wrapper of this pointer. Models live as long as
    // the process, and the path outlives the call.
    let context = unsafe {
        let model = crate::context::inner(model);
        sys::mtmd_init_from_file(path.as_ptr(), model, params)
    };
    let context = NonNull::new(context).ok_or("llama.cpp could not load it with this model")?;
    // SAFETY: the pointer is the type's only field, and nothing else owns the context.
    Ok(unsafe { std::mem::transmute::<NonNull<sys::mtmd_context>, MtmdContext>(context) })
}

/// llama.cpp's devices, in its own order.
fn devices() -> impl Iterator<Item = sys::ggml_backend_dev_t> {
    // SAFETY: it reads a table that is initialised once.
    let count = unsafe { sys::ggml_backend_dev_count() };
    // SAFETY: each index is below the count.
    (0..count).map(|at| unsafe { sys::ggml_backend_dev_get(at) })
}

/// Each device's PCI address, such as `0000:01:00.0`, if its driver reports one.
pub(super) fn slots() -> Vec<Option<String>> {
    let slot = |device| {
        // SAFETY: all its fields are numbers and pointers, which may be zero.
        let mut properties: sys::ggml_backend_dev_props = unsafe { std::mem::zeroed() };
        // SAFETY: devices and their strings live as long as the process.
        unsafe { sys::ggml_backend_dev_get_props(device, &raw mut properties) };
        let slot = properties.device_id;
        (!slot.is_null()).then(|| string(slot))
    };
    devices().map(slot).collect()
}

fn name_of(device: sys::ggml_backend_dev_t) -> String {
    // SAFETY: devices live as long as the process.
    string(unsafe { sys::ggml_backend_dev_name(device) })
}

/// The used and total bytes across these GPUs. Only query GPUs that a model uses, since the query
/// itself allocates GPU memory.
pub(super) fn memory_of(gpus: &[String]) -> Option<(u64, u64)> {
    let is_used = |device: &_| gpus.contains(&name_of(*device));
    let memory = devices().filter(is_used).map(|device| {
        let (mut free, mut total) = (0, 0);
        // SAFETY: devices live as long as the process, and it writes two numbers.
        unsafe { sys::ggml_backend_dev_memory(device, &mut free, &mut total) };
        (total.saturating_sub(free) as u64, total as u64)
    });
    memory.reduce(|(used, all), (more, other)| (used + more, all + other))
}

/// Instruction sets, with their build and CPU support. Executing an unsupported one would crash the
/// process; a portable build selects them at run time.
pub(super) fn instructions() -> Vec<Instructions> {
    #[cfg(all(target_arch = "x86_64", not(feature = "portable")))]
    {
        // SAFETY: each returns a compile-time constant.
        let built = unsafe {
            [
                sys::ggml_cpu_has_avx(),
                sys::ggml_cpu_has_avx2(),
                sys::ggml_cpu_has_avx_vnni(),
                sys::ggml_cpu_has_fma(),
                sys::ggml_cpu_has_f16c(),
                sys::ggml_cpu_has_bmi2(),
                sys::ggml_cpu_has_avx512(),
                sys::ggml_cpu_has_avx512_vbmi(),
                sys::ggml_cpu_has_avx512_vnni(),
                sys::ggml_cpu_has_avx512_bf16(),
            ]
        };
        let there = [
            ("AVX", is_x86_feature_detected!("avx")),
            ("AVX2", is_x86_feature_detected!("avx2")),
            ("AVX-VNNI", is_x86_feature_detected!("avxvnni")),
            ("FMA", is_x86_feature_detected!("fma")),
            ("F16C", is_x86_feature_detected!("f16c")),
            ("BMI2", is_x86_feature_detected!("bmi2")),
            ("AVX-512", is_x86_feature_detected!("avx512f")),
            ("AVX-512 VBMI", is_x86_feature_detected!("avx512vbmi")),
            ("AVX-512 VNNI", is_x86_feature_detected!("avx512vnni")),
            ("AVX-512 BF16", is_x86_feature_detected!("avx512bf16")),
        ];
        let all = built.into_iter().zip(there);
        all.map(|(built, (name, there))| Instructions {
            name,
            built: built != 0,
            there,
        })
        .collect()
    }
    #[cfg(any(not(target_arch = "x86_64"), feature = "portable"))]
    Vec::new()
}

/// Fragments of warnings to suppress. Requests share the KV cache and each is capped at the trained
/// context; llama.cpp fills in incomplete vocabularies; and whisper.cpp is stopped after each
/// window.
const HARMLESS: [&str; 5] = [
    "encoder_begin_callback returned false",
    "dummy tokens",
    "possible training context overflow",
    "attribute to USER_DEFINED",
    "special_eog_ids contains both",
];

/// A CPU instruction set extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Instructions {
    pub(super) name: &'static str,
    /// Whether llama.cpp was built to use it.
    pub(super) built: bool,
    /// Whether this CPU supports it.
    pub(super) there: bool,
}

/// The log prefix of a load error. llama.cpp only logs the reason, and does not return it.
const UNREAD: &str = "error loading model: ";
static WHY_UNREAD: Mutex<String> = Mutex::new(String::new());

/// A user-facing reason why the model failed to load.
pub(super) fn why_unread() -> String {
    take_unread().unwrap_or_else(|| "llama.cpp could not load the file".to_owned())
}

/// Like `why_unread`, but `None` if llama.cpp logged no reason.
pub(super) fn take_unread() -> Option<String> {
    let mut last = WHY_UNREAD.lock().unwrap_or_else(PoisonError::into_inner);
    let why = std::mem::take(&mut *last);
    match why.split_once("unknown model architecture: ") {
        Some((_, name)) => Some(format!(
            "its architecture, {name}, is too new for this version of mesh-node. A newer version \
             may support it"
        )),
        None if why.is_empty() => None,
        None => Some(format!("llama.cpp could not load the file: {why}")),
    }
}

pub(super) unsafe extern "C" fn on_log(
    level: sys::ggml_log_level,
    text: *const c_char,
    _data: *mut c_void,
) {
    if level == sys::GGML_LOG_LEVEL_WARN || level == sys::GGML_LOG_LEVEL_ERROR {
        let text = string(text);
        if !HARMLESS.iter().any(|part| text.contains(part)) {
            super::sandbox::log(text.trim_end());
        }
        if let Some((_, why)) = text.trim_end().split_once(UNREAD) {
            let mut last = WHY_UNREAD.lock().unwrap_or_else(PoisonError::into_inner);
            why.clone_into(&mut last);
        }
    } else {
        super::gpus::on_log(&string(text));
    }
}

pub(super) fn string(text: *const c_char) -> String {
    if text.is_null() {
        return String::new();
    }
    // SAFETY: llama.cpp only passes C strings that stay valid during this call.
    let text = unsafe { CStr::from_ptr(text) };
    text.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::sys;
    use models::gguf::block_of;

    #[test]
    fn tensor_type_table_matches_ggml() {
        for kind in 0..sys::GGML_TYPE_COUNT + 1 {
            if kind == sys::GGML_TYPE_COUNT {
                assert_eq!(block_of(kind), None);
                continue;
            }
            // SAFETY: the type is below the count.
            let elements = unsafe { sys::ggml_blck_size(kind) };
            // SAFETY: as above.
            let bytes = unsafe { sys::ggml_type_size(kind) };
            let expected = (elements > 0).then(|| (elements.unsigned_abs(), bytes as u64));
            assert_eq!(block_of(kind), expected, "type {kind}");
        }
    }

    #[test]
    fn detects_quantised_cache_support() {
        let processor = super::place_of("CPU").unwrap();
        let takes = |place, (key, value)| {
            let heads = super::Heads {
                key,
                value,
                group: 16,
            };
            super::attends_with(place, super::CacheType::Q8_0, heads)
        };
        assert!(takes(processor, (128, 128)) && takes(processor, (576, 512)));
        assert!(!takes(processor, (80, 80)) && !takes(99, (128, 128)));
    }

    /// A source build targets the machine that builds it.
    #[cfg(target_arch = "x86_64")]
    #[test]
    fn build_uses_native_cpu_features() {
        let build = super::build(&[]);
        for (name, there) in [
            ("AVX2", is_x86_feature_detected!("avx2")),
            ("AVX512", is_x86_feature_detected!("avx512f")),
        ] {
            assert_eq!(build.contains(&format!("{name} = 1")), there, "{build}");
        }
    }
}
