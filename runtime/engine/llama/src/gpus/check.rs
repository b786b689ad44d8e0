//! Compares a GPU with the processor on the operations that take most of a model's time. A faulty
//! driver returns wrong numbers without an error, often only for batches of an uneven length.
#![expect(unsafe_code, reason = "it builds ggml graphs")]

use crate::comparison::distance;
use crate::graph::{Node, floats};
use crate::heartbeat::now;
use crate::native;
use llama_cpp_sys_2 as sys;
use std::ptr;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
enum Operation {
    Product,
    /// The product with the chosen experts of an MoE model.
    Experts,
    Attention,
}

/// The operations, each with the type of its weights or its cache. The most common come first.
const CASES: [(Operation, sys::ggml_type); 8] = [
    (Operation::Product, sys::GGML_TYPE_Q8_0),
    (Operation::Attention, sys::GGML_TYPE_F16),
    (Operation::Product, sys::GGML_TYPE_Q4_K),
    (Operation::Product, sys::GGML_TYPE_Q6_K),
    (Operation::Attention, sys::GGML_TYPE_Q8_0),
    (Operation::Experts, sys::GGML_TYPE_Q4_K),
    (Operation::Product, sys::GGML_TYPE_Q5_K),
    (Operation::Product, sys::GGML_TYPE_F16),
];
/// A prompt that fills no kernel's tiles, and an answer's step.
const BATCHES: [i64; 2] = [87, 1];
/// On a driver that emulates a GPU, no further case begins after this time. It can need minutes to
/// compile one.
const EMULATED_TIME_MAX: Duration = Duration::from_secs(5);
/// Five times what rounding explains.
const DISTANCE_MAX: f64 = 0.1;

/// Returns the first operation for which the named GPU's results are wrong.
pub(crate) fn find_mismatch(gpu: &str) -> Result<Option<String>, String> {
    // SAFETY: devices live as long as the process, and so do these back ends.
    let backends = unsafe {
        let cpu = sys::ggml_backend_init_by_type(sys::GGML_BACKEND_DEVICE_TYPE_CPU, ptr::null());
        let device = native::place_of(gpu).map(|at| sys::ggml_backend_dev_get(at));
        [
            cpu,
            device.map_or(ptr::null_mut(), |it| {
                sys::ggml_backend_dev_init(it, ptr::null())
            }),
        ]
    };
    if backends.iter().any(|it| it.is_null()) {
        return Err(native::no_driver(gpu));
    }
    // SAFETY: the back end has a device, whose description lives as long as the process.
    let description = native::string(unsafe {
        sys::ggml_backend_dev_description(sys::ggml_backend_get_device(backends[1]))
    });
    let end = (description.starts_with("llvmpipe")).then(|| now() + EMULATED_TIME_MAX);
    let cases = BATCHES.into_iter().flat_map(|n| CASES.map(|it| (it, n)));
    for (case, tokens) in cases.take_while(|_| end.is_none_or(|end| now() < end)) {
        let [expected, found] = backends.map(|it| compute(it, case, tokens));
        // llama.cpp leaves an unsupported operation to the processor.
        let Some((expected, found)) = expected?.zip(found?) else {
            continue;
        };
        let row = expected.len() / tokens as usize;
        let mut rows = expected.chunks(row).zip(found.chunks(row));
        if !rows.all(|(expected, found)| distance(expected, found) <= DISTANCE_MAX) {
            // SAFETY: the type is valid, and its name is static.
            let kind = native::string(unsafe { sys::ggml_type_name(case.1) });
            let what = match case.0 {
                Operation::Product | Operation::Experts => "a matrix product",
                Operation::Attention => "attention",
            };
            return Ok(Some(format!("{what} ({kind}, batch {tokens})")));
        }
    }
    Ok(None)
}

/// Runs an operation on fixed inputs. Returns `None` if the back end does not support it.
fn compute(
    backend: sys::ggml_backend_t,
    (operation, kind): (Operation, sys::ggml_type),
    tokens: i64,
) -> Result<Option<Vec<f32>>, String> {
    // SAFETY: the context has room for this graph, and the buffer is freed after its last use.
    native::with_small_context(|context| unsafe {
        let result = build(context, operation, kind, tokens);
        let graph = sys::ggml_new_graph_custom(context, 16, false);
        sys::ggml_build_forward_expand(graph, result);
        let buffer = sys::ggml_backend_alloc_ctx_tensors(context, backend);
        let numbers = if buffer.is_null() {
            Err("its memory is full".to_owned())
        } else if sys::ggml_backend_supports_op(backend, result) {
            let inputs = (*result).src.into_iter().filter(|it| !it.is_null());
            (1..)
                .zip(inputs)
                .for_each(|(seed, input)| fill(input, seed));
            match sys::ggml_backend_graph_compute(backend, graph) {
                sys::GGML_STATUS_SUCCESS => Ok(floats(result)),
                status => Err(format!("a computation failed with status {status}")),
            }
        } else {
            Ok(None)
        };
        sys::ggml_backend_buffer_free(buffer);
        numbers
    })
}

/// The result has one row per token, or several in a row.
unsafe fn build(
    context: *mut sys::ggml_context,
    operation: Operation,
    kind: sys::ggml_type,
    tokens: i64,
) -> Node {
    const F32: sys::ggml_type = sys::GGML_TYPE_F32;
    // SAFETY: the shapes satisfy each operation's assertions.
    unsafe {
        let tensor = |kind, [a, b, c]: [i64; 3]| sys::ggml_new_tensor_3d(context, kind, a, b, c);
        match operation {
            Operation::Product => {
                let inputs = tensor(F32, [512, tokens, 1]);
                sys::ggml_mul_mat(context, tensor(kind, [512, 576, 1]), inputs)
            }
            Operation::Experts => {
                let (weights, inputs) =
                    (tensor(kind, [256, 128, 4]), tensor(F32, [256, 1, tokens]));
                let chosen = tensor(sys::GGML_TYPE_I32, [2, tokens, 1]);
                sys::ggml_mul_mat_id(context, weights, inputs, chosen)
            }
            Operation::Attention => {
                let queries = tensor(F32, [128, tokens, 4]);
                let [keys, values] = [(); 2].map(|()| tensor(kind, [128, 256, 2]));
                let mask = tensor(sys::GGML_TYPE_F16, [256, tokens, 1]);
                let it =
                    sys::ggml_flash_attn_ext(context, queries, keys, values, mask, 0.3, 0.0, 0.0);
                sys::ggml_flash_attn_ext_set_prec(it, sys::GGML_PREC_F32);
                it
            }
        }
    }
}

/// Fills a tensor with numbers between -1 and 1, or with experts' numbers.
unsafe fn fill(tensor: Node, mut state: u32) {
    // SAFETY: `words` has the tensor's size, and `numbers` its count of elements.
    unsafe {
        let (kind, bytes, width) = ((*tensor).type_, sys::ggml_nbytes(tensor), (*tensor).ne[0]);
        let mut words = Vec::from_iter((0..bytes.div_ceil(4)).map(|at| (at % 3) as u32));
        if kind != sys::GGML_TYPE_I32 {
            let numbers = Vec::from_iter((0..sys::ggml_nelements(tensor)).map(|_| {
                state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                state.cast_signed() as f32 / i32::MAX as f32
            }));
            let (to, rows) = (words.as_mut_ptr().cast(), sys::ggml_nrows(tensor));
            sys::ggml_quantize_chunk(kind, numbers.as_ptr(), to, 0, rows, width, ptr::null());
        }
        sys::ggml_backend_tensor_set(tensor, words.as_ptr().cast(), 0, bytes);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn processor_agrees_with_itself_and_missing_gpu_is_an_error() {
        assert_eq!(super::find_mismatch("CPU"), Ok(None));
        assert!(
            super::find_mismatch("Vulkan9")
                .unwrap_err()
                .contains("could not start")
        );
    }
}
