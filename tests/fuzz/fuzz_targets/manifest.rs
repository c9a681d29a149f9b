//! The libFuzzer entry point for `fuzz::manifest`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::manifest(data));
