//! The libFuzzer entry point for `fuzz::config`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::config(data));
