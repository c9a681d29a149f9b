//! The libFuzzer entry point for `fuzz::digest`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::digest(data));
