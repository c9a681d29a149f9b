//! Values with a critical field from a newer version never give way to the version before them.

use super::*;
use crate::record::value::Value;
use crate::record::{FieldTag, NumberedFields};

fn critical(base: Vec<u8>) -> Vec<u8> {
    NumberedFields::default().with(FieldTag::critical(900), &true).after(base)
}

#[test]
fn a_project_is_private_and_can_be_closed_but_not_edited() {
    let (mut world, before) = World::with_project(TagMode::Converge);
    let (topic, public) = (Topic::project(scope()), open(TagMode::Converge, 0));
    world.write(1, &topic, Some(&critical(project(public.clone()))), &[before]);
    let private = project(ProjectSettings { public: false, ..public });
    assert_eq!(world.view.in_force(&world.set, &topic), Value::read(RecordKind::PROJECT, &private).ok());
    assert!(world.view.keep_unknown_fields(&world.set, &topic, &private).is_err());
    let closed = Value::Project(world.view.closing(&world.set, &scope()).unwrap()).encode();
    assert_eq!(world.view.keep_unknown_fields(&world.set, &topic, &closed), Ok(Some(critical(closed))));
}

#[test]
fn a_tag_names_nothing_until_the_next_push() {
    let (mut world, _) = World::with_project(TagMode::Converge);
    world.evaluate.denied.insert((node(1).key(), GrantAction::Delete));
    let before = world.write(0, &tag("v"), Some(&names(Some(1), 0, false)), &[]);
    let newer = world.write(1, &tag("v"), Some(&critical(names(Some(2), 0, false))), &[before]);
    assert_eq!((world.void(&newer), world.live(&tag("v"))), (None, None));
    assert_eq!(world.view.keep_unknown_fields(&world.set, &tag("v"), &names(Some(3), 0, false)), Ok(None));
}
