//! The libFuzzer entry point for `fuzz::reconcile`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::reconcile(data));
