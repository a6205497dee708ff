//! Integration tests that render complete pages from a store.

mod access;
mod agreement;
mod catalog_details;
mod changes;
mod decisions;
mod editing;
mod escaping;
mod graph;
mod health;
mod lists;
mod mesh_pages;
mod navigation;
mod partners;
mod peer_traffic;
mod previews;
mod rendered;
mod reports;
mod sample;
mod sample_mesh;
mod tenancy;
mod text;
mod topology;
mod traffic;
