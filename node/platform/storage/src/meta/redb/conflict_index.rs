//! The index of topics with several live heads. With it, a list of conflicts reads no other topic.

use protocol::view::Topic;

use super::failure::Failure;
use super::records;
use super::tables::{Tables, Writable};

impl Tables<Writable<'_>> {
    /// Adds a topic with its number, or removes it.
    pub(super) fn index_conflict(&mut self, topic: &Topic, number: Option<u64>) -> Result<(), Failure> {
        match number {
            Some(number) => self.conflicting.put_raw(&records::topic(topic), &number.to_be_bytes()),
            None if self.conflicting.count()? == 0 => Ok(()),
            None => self.conflicting.remove(&records::topic(topic)).map(drop),
        }
    }

    /// Builds the index for a store of an earlier format. A damaged topic is included, so that the list reports it.
    pub(super) fn index_all_conflicts(&mut self) -> Result<(), Failure> {
        let Self { topics, kept, conflicting, .. } = self;
        topics.scan(&[], None, |topic, number| {
            let is_listed = match records::read_number(number).map(|number| kept.view_of(number)) {
                None | Some(Err(Failure::Damaged(_))) => true,
                Some(view) => view?.is_some_and(|view| view.is_conflict()),
            };
            if is_listed {
                conflicting.put_raw(topic, number)?;
            }
            Ok(true)
        })
    }
}
