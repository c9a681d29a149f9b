//! The views that predict a change. Each is asked before an action, and judged by the action's reply.
#![expect(clippy::wildcard_enum_match_arm, reason = "a view predicts only its own few actions")]

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tests::oracles::views::responses::text;
use tests::oracles::{items, read};

use super::View;
use crate::actions::{self, Action};
use crate::images::Image;
use crate::names::{Project, Right, Site};
use crate::reply::{Effect, Reply};
use crate::world::{MEMBER, World};

/// Compares a prediction with the reply to its action, and with the world after it.
type Verdict = Box<dyn FnOnce(&World, &Reply) -> Result<(), String>>;

/// Asks a view about an action; `None` if it predicts nothing of that one.
type Predictor = fn(&World, View, &Action) -> Option<Verdict>;

/// The predictors by the operations of their routes.
pub(super) const PREDICTORS: &[(&str, Predictor)] = &[
    ("why", access),
    ("moveTag", tag_move),
    ("rollBackTag", rollback),
    ("previewRetention", retention),
    ("collectGarbage", garbage),
    ("tryRequest", dry_run),
];

/// Performs an action in a quiet fleet, after every view has predicted it.
pub(crate) fn perform(world: &mut World, action: &Action) -> Reply {
    let mut verdicts = Vec::new();
    let is_present = action.place().is_some_and(|site| world.members.contains_key(&site));
    for view in View::all().filter(|_| is_present) {
        let predictor = PREDICTORS.iter().find(|(operation, _)| *operation == view.0.operation);
        verdicts.extend(predictor.and_then(|(name, predict)| Some((name, predict(world, view, action)?))));
    }
    let reply = actions::perform(world, action);
    for (operation, verdict) in verdicts {
        super::report(verdict(world, &reply).map_err(|words| format!("{operation}: before {action}, {words}")));
    }
    reply
}

fn access(world: &World, view: View, action: &Action) -> Option<Verdict> {
    let digest = |project: Project, image| Image::new(project.repository(), image).digest;
    let (at, project, verb, reference, pushed) = match *action {
        Action::Push { at, project, tag, image } => {
            (at, project, "push", format!(":{}", tag.name()), Some(digest(project, image)))
        }
        Action::DeleteTag { at, project, tag } => (at, project, "delete", format!(":{}", tag.name()), None),
        Action::DeleteImage { at, project, image } => {
            (at, project, "delete", format!("@{}", digest(project, image)), None)
        }
        _ => return None,
    };
    let admin = world.admin(at);
    let why = view.read(&admin, &[], &format!("action={verb}&image={}{reference}", project.repository())).ok()?;
    // The explanation is about a new image. One that is there needs no room, and may move no tag.
    let artifacts = format!("projects/{}/repositories/app/artifacts", project.name());
    let is_repeated = pushed.is_some_and(|digest| read(&admin, &format!("{artifacts}/{digest}")).is_ok());
    Some(Box::new(move |_, reply| {
        let is_open = matches!(reply.status, None | Some(404)) || is_repeated && reply.is_done();
        if is_open || (why["allowed"] == true) == reply.is_done() {
            return Ok(());
        }
        Err(format!("it says allowed: {}, but the request gets {reply}", why["allowed"]))
    }))
}

fn tag_move(world: &World, view: View, action: &Action) -> Option<Verdict> {
    let to = |project: Project, image| Image::new(project.repository(), image).digest;
    let (at, project, tag, body) = match *action {
        Action::MoveTag { at, project, tag, image } => (at, project, tag, json!({ "to": to(project, image) })),
        Action::Canary { at, project, tag, image, site, is_hold } => {
            (at, project, tag, json!({ "to": to(project, image), "at": site.name(), "hold": is_hold }))
        }
        _ => return None,
    };
    Some(tag_change(world, view, at, [project.name(), "app", tag.name()], body))
}

fn rollback(world: &World, view: View, action: &Action) -> Option<Verdict> {
    let (at, project, tag, body) = match *action {
        Action::Rollback { at, project, tag } => (at, project, tag, json!({})),
        Action::EndCanary { at, project, tag, site } => (at, project, tag, json!({ "at": site.name() })),
        _ => return None,
    };
    Some(tag_change(world, view, at, [project.name(), "app", tag.name()], body))
}

fn tag_change(world: &World, view: View, at: Site, values: [&str; 3], mut body: Value) -> Verdict {
    body["dry_run"] = json!(true);
    let preview = view.send(&world.admin(at), &values, "", &body);
    let [project, repository, tag] = values;
    let route = format!("mesh/projects/{project}/repositories/{repository}/tags/{tag}/sites");
    let before = body["at"].is_string().then(|| world.get(at, &route).json());
    Box::new(move |world, reply| {
        compare(&preview, reply, &["from", "to", "sites", "unreached", "pending"])?;
        let before = before.filter(|_| reply.is_done());
        before.map_or(Ok(()), |before| check_reach(&reply.json(), &before, &world.get(at, &route).json()))
    })
}

/// A change for some sites names exactly those. The tag itself, which the console has as its heading, stays.
fn check_reach(change: &Value, before: &Value, after: &Value) -> Result<(), String> {
    if before["digest"] != after["digest"] {
        return Err(format!("a change for some sites has moved the whole tag to {}", after["digest"]));
    }
    for (old, new) in items(&before["sites"]).iter().zip(items(&after["sites"])) {
        let is_named = items(&change["sites"]).contains(&new["site"]);
        if new["expected"] != *if is_named { &change["to"] } else { &old["expected"] } {
            return Err(format!("it says {change}, but then there is {new}"));
        }
    }
    Ok(())
}

/// Compares the effects of a dry run and of the real request, and these fields of their responses.
fn compare(preview: &Reply, reply: &Reply, fields: &[&str]) -> Result<(), String> {
    let is_open = preview.effect == Effect::Unknown || reply.effect == Effect::Unknown;
    let differs = |field: &&str| reply.is_done() && preview.json()[field] != reply.json()[field];
    if is_open || preview.effect == reply.effect && !fields.iter().any(differs) {
        return Ok(());
    }
    Err(format!(
        "the dry run gets {:?} {}, but the request {:?} {}",
        preview.status, preview.text, reply.status, reply.text
    ))
}

fn retention(world: &World, view: View, action: &Action) -> Option<Verdict> {
    let Action::Retention { at, project, newest } = *action else { return None };
    // The action would create the rule only after the preview.
    let rule = json!({ "name": "last", "newest": newest });
    world.send(at, "POST", &format!("projects/{}/retention-rules", project.name()), &rule);
    // A preview keeps everything until the other sites have the rule.
    virtual_fleet::advance(std::time::Duration::from_secs(5));
    let preview = view.read(&world.admin(at), &[project.name()], "").ok()?;
    Some(Box::new(move |world, reply| {
        let exists = |verdict: &Value| {
            let artifact = format!("{}/artifacts/{}", text(&verdict["repository"]), text(&verdict["digest"]));
            world.get(at, &format!("projects/{}/repositories/{artifact}", project.name())).status != Some(404)
        };
        let verdicts = items(&preview["verdicts"]).iter().filter(|_| reply.is_done());
        let wrong: BTreeSet<_> =
            verdicts.filter(|it| (it["kept"] == true) != exists(it)).map(Value::to_string).collect();
        if wrong.is_empty() { Ok(()) } else { Err(format!("the run does the opposite of {wrong:?}")) }
    }))
}

fn garbage(world: &World, view: View, action: &Action) -> Option<Verdict> {
    // The command has no dry run with `--now`.
    let Action::CollectGarbage { at, is_now: false } = *action else { return None };
    let preview = view.send(&world.admin(at), &[], "dry_run=true", &Value::Null);
    Some(Box::new(move |_, reply| compare(&preview, reply, &["freed", "freed_bytes"])))
}

/// The dry run of `apply`.
fn dry_run(world: &World, view: View, action: &Action) -> Option<Verdict> {
    let Action::Grant { at, right: Right::Member } = *action else { return None };
    let id = json!({ "id": 1 });
    world.send(at, "POST", "mesh/dry-runs", &id).is_done().then_some(())?;
    let member = json!({ "role_id": 3, "member_user": { "username": MEMBER } });
    let request = json!({ "id": 1, "method": "POST", "path": "/api/v2.0/projects/team/members", "body": member });
    let preview = view.send(&world.admin(at), &[], "", &request);
    world.send(at, "POST", "mesh/dry-runs/end", &id);
    Some(Box::new(move |_, reply| compare(&preview, reply, &[])))
}
