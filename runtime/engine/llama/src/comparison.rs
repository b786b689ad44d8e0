//! Compares the results of two back ends. Pure.

/// The length of the difference, relative to that of `expected`. It is NaN if any number is.
pub(super) fn distance(expected: &[f32], found: &[f32]) -> f64 {
    let square = |it: f32| f64::from(it).powi(2);
    let error: f64 = expected.iter().zip(found).map(|(a, b)| square(a - b)).sum();
    let length: f64 = expected.iter().copied().map(square).sum();
    (error / length.max(f64::MIN_POSITIVE)).sqrt()
}
