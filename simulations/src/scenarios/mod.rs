//! Named scenarios for the mesh's records, one test each, on the real [`protocol::ledger::Ledger`] with its set, trust,
//! view, waiting records and clock. [`islands`] is the test kit: sites with their own clock and disk that exchange
//! records as bytes, and a `Story`, which replays the records in every order that matters.

mod absence;
mod authorities;
mod clocks;
mod compromise;
mod endings;
mod islands;
mod projects;
mod settings;
mod tags;
