//! What users do with images and tags.

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::oracles::Pulled;
use tests::web::Web;
use tests::{push, replay};

use crate::images::{INDEX, Image};
use crate::names::{Origin, Project, Site, Tag};
use crate::reply::{Effect, Reply};
use crate::upstream;
use crate::world::World;

pub(super) fn push(world: &mut World, at: Site, project: Project, tag: Tag, image: u8) -> Reply {
    let repository = project.repository();
    let reply = upload(&world.admin(at), repository, tag.name(), &Image::new(repository, image));
    world.model.note_push(at, project, tag, image, reply.effect);
    reply
}

/// Pushes all parts of an image, and ends at the first failure.
pub(super) fn upload(client: &Web, repository: &str, reference: &str, image: &Image) -> Reply {
    let send = |method, path: String, media_type, body: &[u8]| {
        let path = format!("/v2/{repository}/{path}");
        Reply::of_response(client.try_send(method, &path, &[("Content-Type", media_type)], body))
    };
    let blobs = image.blobs.iter().map(|blob| {
        send("POST", format!("blobs/uploads/?digest={}", digest_of(blob)), "application/octet-stream", blob)
    });
    let children = image
        .children
        .iter()
        .map(|child| send("PUT", format!("manifests/{}", digest_of(child)), push::MANIFEST, child));
    if let Some(failure) = blobs.chain(children).find(|reply| !reply.is_done()) {
        return Reply { effect: Effect::Refused, ..failure };
    }
    let media_type = if image.children.is_empty() { push::MANIFEST } else { push::INDEX };
    send("PUT", format!("manifests/{reference}"), media_type, &image.manifest)
}

pub(super) fn sign(world: &World, at: Site, project: Project, image: u8) -> Reply {
    let signature = Image::new(project.repository(), image).signature();
    upload(&world.admin(at), project.repository(), &signature.digest, &signature)
}

pub(super) fn pull(world: &World, at: Site, project: Project, tag: Tag) -> Reply {
    let pulled = replay::pull(&world.admin(at), project.repository(), tag.name(), "amd64");
    reply_to_pull(project.repository(), pulled)
}

pub(super) fn pull_cached(world: &mut World, at: Site, origin: Origin, is_visitor: bool) -> Reply {
    let client = if is_visitor { world.visitor(at) } else { world.admin(at) };
    world.model.cached.insert((at, origin));
    let pulled = replay::pull(&client, &origin.cached(), upstream::TAG.name(), "amd64");
    assert!(!is_visitor || origin == Origin::Public || pulled.is_err(), "a visitor has pulled a private image");
    reply_to_pull(origin.repository(), pulled)
}

fn reply_to_pull(repository: &str, pulled: Pulled) -> Reply {
    match pulled {
        Ok(digest) => {
            let is_known = (1..=INDEX).any(|image| Image::new(repository, image).digest == digest);
            assert!(is_known, "{digest} is no image of {repository}");
            Reply::done()
        }
        Err(request) => Reply { status: request.ends_with("(500)").then_some(500), ..Reply::skipped(&request) },
    }
}

pub(super) fn move_tag(world: &mut World, at: Site, project: Project, tag: Tag, image: u8) -> Reply {
    let to = Image::new(project.repository(), image).digest;
    let reply = send_to_tag(world, at, (project, tag), "move", &json!({ "to": to }));
    note_tag_change(world, project, tag, reply)
}

pub(super) fn roll_back(world: &mut World, at: Site, project: Project, tag: Tag) -> Reply {
    let reply = send_to_tag(world, at, (project, tag), "rollback", &json!({}));
    note_tag_change(world, project, tag, reply)
}

pub(super) fn start_canary(
    world: &World,
    at: Site,
    tag: (Project, Tag),
    image: u8,
    site: Site,
    is_hold: bool,
) -> Reply {
    let to = Image::new(tag.0.repository(), image).digest;
    send_to_tag(world, at, tag, "move", &json!({ "to": to, "at": site.name(), "hold": is_hold }))
}

pub(super) fn end_canary(world: &World, at: Site, project: Project, tag: Tag, site: Site) -> Reply {
    send_to_tag(world, at, (project, tag), "rollback", &json!({ "at": site.name() }))
}

fn send_to_tag(world: &World, at: Site, (project, tag): (Project, Tag), verb: &str, body: &Value) -> Reply {
    let route = format!("mesh/projects/{}/repositories/app/tags/{}/{verb}", project.name(), tag.name());
    world.send(at, "POST", &route, body)
}

pub(super) fn delete_tag(world: &mut World, at: Site, project: Project, tag: Tag) -> Reply {
    let path = format!("/v2/{}/manifests/{}", project.repository(), tag.name());
    let reply = Reply::of_response(world.admin(at).try_send("DELETE", &path, &[], &[]));
    note_tag_change(world, project, tag, reply)
}

pub(super) fn restore_tag(world: &mut World, at: Site, project: Project, tag: Tag) -> Reply {
    let request = json!({ "repository": project.repository(), "tag": tag.name() });
    let reply = world.send(at, "POST", "mesh/node/undelete", &request);
    world.model.note_restore(at, project, reply.effect);
    note_tag_change(world, project, tag, reply)
}

fn note_tag_change(world: &mut World, project: Project, tag: Tag, reply: Reply) -> Reply {
    match reply.effect {
        // The site may have handed the request to an authority, where it is still on its way.
        Effect::Unknown => world.model.doubt_tag(project, tag),
        effect @ (Effect::Done | Effect::Refused) => world.model.note_tag_change(project, tag, effect),
    }
    reply
}

pub(super) fn delete_image(world: &mut World, at: Site, project: Project, image: u8) -> Reply {
    let digest = Image::new(project.repository(), image).digest;
    let route = format!("projects/{}/repositories/app/artifacts/{digest}", project.name());
    let reply = world.send(at, "DELETE", &route, &Value::Null);
    world.model.note_delete(project, image, reply.effect);
    reply
}

pub(super) fn restore_image(world: &mut World, at: Site, project: Project, image: u8) -> Reply {
    let repository = project.repository();
    let reply =
        world.command(at, &format!("recycle-bin restore {repository}@{}", Image::new(repository, image).digest));
    world.model.note_restore(at, project, reply.effect);
    reply
}
