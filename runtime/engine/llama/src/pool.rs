//! A CPU thread pool that lives as long as its context. Without it, a build without OpenMP spawns
//! threads for every graph: dozens of times per token if the CPU and a GPU alternate.
#![expect(unsafe_code, reason = "the C API of ggml")]

use llama_cpp_sys_2 as sys;
use std::ffi::{CStr, c_void};
use std::mem::transmute;
use std::ptr::NonNull;

type New = unsafe extern "C" fn(*mut sys::ggml_threadpool_params) -> sys::ggml_threadpool_t;
type Free = unsafe extern "C" fn(sys::ggml_threadpool_t);

#[derive(Debug)]
pub(super) struct Pool {
    pointer: NonNull<sys::ggml_threadpool>,
    free: Free,
}

impl Pool {
    /// Returns `None` if there is no CPU backend.
    pub(super) fn new(threads: i32) -> Option<Self> {
        // SAFETY: the back end lives as long as the process, and has functions of these names and
        // types. It copies the parameters.
        unsafe {
            let device = sys::ggml_backend_dev_by_type(sys::GGML_BACKEND_DEVICE_TYPE_CPU);
            let backend = sys::ggml_backend_dev_backend_reg(NonNull::new(device)?.as_ptr());
            let find = |name: &CStr| {
                NonNull::new(sys::ggml_backend_reg_get_proc_address(
                    backend,
                    name.as_ptr(),
                ))
            };
            let new = transmute::<NonNull<c_void>, New>(find(c"ggml_threadpool_new")?);
            let free = transmute::<NonNull<c_void>, Free>(find(c"ggml_threadpool_free")?);
            let mut params = sys::ggml_threadpool_params_default(threads);
            // Do not spin between graphs: the draft model, other models and other programs need the
            // cores.
            params.poll = 0;
            let pointer = NonNull::new(new(&raw mut params))?;
            Some(Self { pointer, free })
        }
    }

    /// # Safety
    /// The context must be freed before the pool is dropped.
    pub(super) unsafe fn attach(&self, context: NonNull<sys::llama_context>) {
        let pool = self.pointer.as_ptr();
        // SAFETY: guaranteed by the caller.
        unsafe { sys::llama_attach_threadpool(context.as_ptr(), pool, pool) }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // SAFETY: nothing else owns it.
        unsafe { (self.free)(self.pointer.as_ptr()) }
    }
}
