//! CPU cores and display adapters.

use std::ptr::{null, null_mut};
use windows_sys::Win32::Graphics::Gdi::{DISPLAY_DEVICEW, EnumDisplayDevicesW};
use windows_sys::Win32::System::SystemInformation::{
    GetLogicalProcessorInformationEx, RelationProcessorCore,
};

/// The efficiency class of each physical core.
pub(crate) fn core_classes() -> Vec<u8> {
    let mut length = 0;
    // SAFETY: with a null buffer, the call only writes the required length.
    unsafe { GetLogicalProcessorInformationEx(RelationProcessorCore, null_mut(), &raw mut length) };
    let mut words = vec![0_u64; (length as usize).div_ceil(8)];
    let buffer = words.as_mut_ptr().cast();
    // SAFETY: the buffer has the required length and is aligned for the records.
    if unsafe { GetLogicalProcessorInformationEx(RelationProcessorCore, buffer, &raw mut length) }
        == 0
    {
        return Vec::new();
    }
    let bytes = Vec::from_iter(words.into_iter().flat_map(u64::to_le_bytes));
    let (mut rest, mut classes) = (&bytes[..], Vec::new());
    // Each record starts with its kind, size, flags and efficiency class.
    while let [_, _, _, _, low, high, _, _, _, class, ..] = *rest
        && let size @ 1.. = usize::from(u16::from_le_bytes([low, high]))
    {
        classes.push(class);
        rest = rest.get(size..).unwrap_or_default();
    }
    classes
}

/// The PCI vendor of each adapter's outputs, from ids such as `PCI\VEN_10DE&DEV_2684`.
pub(crate) fn display_vendors() -> Vec<u16> {
    let id = |index| {
        let mut device = DISPLAY_DEVICEW {
            cb: size_of::<DISPLAY_DEVICEW>() as u32,
            ..DISPLAY_DEVICEW::default()
        };
        // SAFETY: `cb` holds the size of the struct.
        let found = unsafe { EnumDisplayDevicesW(null(), index, &raw mut device, 0) };
        (found != 0).then(|| String::from_utf16_lossy(&device.DeviceID))
    };
    let vendor = |id: String| u16::from_str_radix(id.split_once("VEN_")?.1.get(..4)?, 16).ok();
    (0..OUTPUTS_MAX).map_while(id).filter_map(vendor).collect()
}

/// More outputs than eight GPUs have.
const OUTPUTS_MAX: u32 = 64;
