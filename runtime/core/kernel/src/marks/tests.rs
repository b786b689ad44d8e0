//! Tests for per-thread mark recording.

use super::{reset, seen};

#[test]
fn counts_mark_only_when_condition_holds() {
    reset();
    for n in 0..4 {
        crate::sometimes!(n > 1, "kernel test: more than one");
        crate::sometimes!(n > 9, "kernel test: more than nine");
    }
    let seen = seen();
    assert_eq!(seen.get("kernel test: more than one"), Some(&2));
    assert_eq!(seen.len(), 1);
}

#[test]
fn marks_are_thread_local() {
    reset();
    std::thread::spawn(|| crate::sometimes!(true, "kernel test: elsewhere"))
        .join()
        .unwrap();
    assert!(seen().is_empty());
}
