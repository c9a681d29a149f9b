//! The operations of [`super::MetaStore`], by subject. Each is one transaction or one read.

mod blobs;
mod deletes;
mod listings;
mod locals;
mod manifests;
mod objects;
mod projects;
mod records;
