//! Exposes a view as a C `FILE` stream.

use models::gguf::Reader;
use std::ffi::{c_char, c_int, c_void};
use std::io::{Read, Seek, SeekFrom};
use std::ptr;

/// Calls `read` with a `FILE` backed by `reader`.
pub(super) fn with<T>(
    mut reader: Reader,
    read: impl FnOnce(*mut c_void) -> T,
) -> Result<T, String> {
    let mut buffer = vec![0; BUFFER_BYTES];
    // SAFETY: the reader and the buffer outlive the stream, and nothing else uses them meanwhile.
    unsafe {
        let file = open(ptr::from_mut(&mut reader).cast());
        if file.is_null() {
            return Err(std::io::Error::last_os_error().to_string());
        }
        libc::setvbuf(file, buffer.as_mut_ptr(), libc::_IOFBF, buffer.len());
        let result = read(file.cast());
        libc::fclose(file);
        Ok(result)
    }
}

/// Returns the number of bytes read, or -1.
unsafe extern "C" fn read(reader: *mut c_void, buffer: *mut c_char, length: usize) -> isize {
    // SAFETY: `with` passed the reader, and libc passed a buffer of this length.
    let read = unsafe {
        let buffer = std::slice::from_raw_parts_mut(buffer.cast(), length);
        (*reader.cast::<Reader>()).read(buffer)
    };
    read.map_or(-1, usize::cast_signed)
}

/// Returns the new position, or -1.
unsafe extern "C" fn seek(reader: *mut c_void, by: i64, from: c_int) -> i64 {
    let to = match from {
        libc::SEEK_SET => SeekFrom::Start(by.cast_unsigned()),
        libc::SEEK_CUR => SeekFrom::Current(by),
        _ => SeekFrom::End(by),
    };
    // SAFETY: `with` passed the reader.
    let position = unsafe { (*reader.cast::<Reader>()).seek(to) };
    position.map_or(-1, u64::cast_signed)
}

#[cfg(target_os = "linux")]
unsafe fn open(reader: *mut c_void) -> *mut libc::FILE {
    /// `cookie_io_functions_t`.
    #[repr(C)]
    struct Functions {
        read: unsafe extern "C" fn(*mut c_void, *mut c_char, usize) -> isize,
        write: *const c_void,
        seek: unsafe extern "C" fn(*mut c_void, *mut i64, c_int) -> c_int,
        close: *const c_void,
    }
    unsafe extern "C" {
        fn fopencookie(cookie: *mut c_void, mode: *const c_char, by: Functions) -> *mut libc::FILE;
    }
    unsafe extern "C" fn seek_in_place(reader: *mut c_void, to: *mut i64, from: c_int) -> c_int {
        // SAFETY: libc passes a valid pointer to the offset.
        unsafe {
            *to = seek(reader, *to, from);
            -c_int::from(*to < 0)
        }
    }
    let functions = Functions {
        read,
        write: ptr::null(),
        seek: seek_in_place,
        close: ptr::null(),
    };
    // SAFETY: the caller keeps the reader alive.
    unsafe { fopencookie(reader, c"rb".as_ptr(), functions) }
}

#[cfg(not(target_os = "linux"))]
unsafe fn open(reader: *mut c_void) -> *mut libc::FILE {
    unsafe extern "C" {
        fn funopen(
            cookie: *mut c_void,
            read: unsafe extern "C" fn(*mut c_void, *mut c_char, c_int) -> c_int,
            write: *const c_void,
            seek: unsafe extern "C" fn(*mut c_void, i64, c_int) -> i64,
            close: *const c_void,
        ) -> *mut libc::FILE;
    }
    unsafe extern "C" fn read_few(reader: *mut c_void, buffer: *mut c_char, most: c_int) -> c_int {
        // SAFETY: libc's arguments are forwarded unchanged.
        unsafe { read(reader, buffer, most.unsigned_abs() as usize) as c_int }
    }
    // SAFETY: the caller keeps the reader alive.
    unsafe { funopen(reader, read_few, ptr::null(), seek, ptr::null()) }
}

/// The stream's buffer size. libc may read up to this much again before each tensor.
const BUFFER_BYTES: usize = 64 << 10;
