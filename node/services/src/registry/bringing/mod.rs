//! Brings the images that replication policies want at this site.

mod windows;

pub use windows::Windows;
