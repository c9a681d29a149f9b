//! The libFuzzer entry point for `fuzz::upload_id`.
#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| fuzz::upload_id(data));
