//! Strangers and former members get nothing private, at each site that must know of the end of their right.

use tests::image::digest_of;
use tests::oracles::privacy::{self, PrivateImage};
use tests::web::Web;

use crate::images::Image;
use crate::names::{Origin, Project, Right, Site, Tag};
use crate::upstream;
use crate::world::{MEMBER, PASSWORD, STRANGER, World};

pub(super) fn check(world: &World, site: Site) -> Result<(), String> {
    let model = &world.model;
    let visitor = world.visitor(site);
    let mut clients = vec![("a visitor", visitor.clone()), (STRANGER, visitor.signed_in(STRANGER, PASSWORD))];
    if model.cached.contains(&(site, Origin::Private)) {
        let image = Image::new(Origin::Private.repository(), 1);
        check_hidden(&clients, &Origin::Private.cached(), upstream::TAG, &image, &Origin::Public.cached())?;
    }
    let Some((tag, image)) = model.private_image else { return Ok(()) };
    if !model.rights.is_ended_at(site, Right::Public) {
        return Ok(());
    }
    if model.rights.is_ended_at(site, Right::Member) {
        clients.push((MEMBER, visitor.signed_in(MEMBER, PASSWORD)));
    }
    if let Some([name, secret]) = model.rights.robot.as_ref().filter(|_| model.rights.is_ended_at(site, Right::Robot)) {
        clients.push(("the deleted robot", visitor.signed_in(name, secret)));
    }
    let repository = Project::Team.repository();
    check_hidden(&clients, repository, tag, &Image::new(repository, image), Project::Library.repository())
}

fn check_hidden(
    clients: &[(&str, Web)],
    repository: &str,
    tag: Tag,
    image: &Image,
    public: &str,
) -> Result<(), String> {
    let layer = digest_of(&image.blobs[0]);
    let image = PrivateImage { repository, tag: tag.name(), digest: &image.digest, layer: &layer };
    let check = |(name, client): &(&str, Web)| {
        privacy::check_hidden(client, image, public).map_err(|violation| format!("for {name}, {violation}"))
    };
    super::at_once(clients, check).into_iter().collect()
}
