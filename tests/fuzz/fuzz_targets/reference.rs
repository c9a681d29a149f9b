//! The libFuzzer entry point for `fuzz::reference`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::reference(data));
