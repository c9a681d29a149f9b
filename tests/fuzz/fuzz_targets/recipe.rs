//! The libFuzzer entry point for `fuzz::recipe`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::recipe(data));
