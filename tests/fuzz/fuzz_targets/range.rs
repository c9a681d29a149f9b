//! The libFuzzer entry point for `fuzz::range`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::range(data));
