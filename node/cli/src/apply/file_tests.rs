//! Tests of reading files, and of reading back what `export` writes.

use proptest::prelude::*;

use super::super::{export, yaml};
use super::*;

fn read_as(name: &str, text: &str) -> Result<Desired, Failure> {
    super::read(&[(name.into(), text.into())])
}

pub(in crate::apply) fn read(text: &str) -> Result<Desired, Failure> {
    read_as("a.yaml", text)
}

#[test]
fn an_error_names_its_file_line_and_column() {
    let meant = r#"unknown key "pubic". Did you mean "public"?"#;
    for (text, place, message) in [
        ("projects:\n  - name: team\n    pubic: true\n", "a.yaml:3:5", meant),
        ("[[projects]]\nname = 'team'\npubic = true\n", "a.toml:3:1", meant),
        ("{\"projects\":[{\"name\":\"team\",\n\n\"pubic\":true}]}", "a.json:3:1", meant),
        ("users: []\n---\npolicies:\n  - name: a\n    newest: few", "a.yaml:5:13", "must be a whole number"),
        ("users: [{name: a}]\n---\nusers: [{name: a}]", "a.yaml:3:9", "listed twice, first at a.yaml:1:9"),
        ("settings: {read_only: no}\n---\nsettings: {read_only: yes}", "a.yaml:3:11", "another value"),
        ("users: []\nusers: []", "a.yaml", "line 2"),
        ("users:\u{a0}[]\nroles: []", "a.yaml", "Line 1 has a non-breaking space"),
        ("policies: [{name: a, tags: [*]}]", "a.yaml", "in quotes"),
        ("\nusers = [", "a.toml", "line 2"),
    ] {
        let errors = read_as(&place[..6], text).unwrap_err().details;
        assert!(errors.len() == 1 && errors[0].starts_with(place) && errors[0].contains(message), "{errors:?}");
    }
}

#[test]
fn an_anchor_may_have_hundreds_of_aliases() {
    let more = String::from_iter((0..300).map(|it| format!(", {{name: p{it}, public: *a}}")));
    read(&format!("projects: [{{name: team, public: &a true}}{more}]")).unwrap();
}

#[test]
fn all_ways_of_writing_mean_the_same() {
    let project = json!({ "name": "team", "public": true, "quota": "1KiB", "immutable": [{ "name": "no", "tags": ["007", "1.10", "12e4567"] }] });
    let expected = json!({ "projects": [project] });
    let rule = "immutable: [{name: no, tags: [1.10, 007, 12e4567]}]";
    for (name, text) in [
        ("a.json", format!("{expected:#}").replace("  ", "\t")),
        ("a.yaml", format!("# größer\nusers:\nprojects: [{{name: team, public: Yes, quota: 1024, {rule}}}]")),
        ("a.yaml", format!("projects: [{{<<: {{public: true, quota: &size 1024}}, name: team, quota: *size, {rule}}}]")),
        ("a.yaml", format!("---\nprojects: [{{name: team, public: on, quota: 1KiB}}]\n---\n---\nprojects: [{{name: team, {rule}}}]\n---\n")),
        ("A.TOML", "[[projects]]\nname='team'\npublic=true\nquota=1_024\nimmutable=[{name='no', tags=[1.10, '007', '12e4567']}]".into()),
    ] {
        let desired = read_as(name, &text).unwrap();
        assert_eq!((export::document(&desired.things), desired.covers.len()), (expected.clone(), 2), "{text}");
    }
    let escaped = read_as("a.json", r#"{"labels":[{"name":"\ud83d\ude00\/"}]}"#).unwrap();
    assert_eq!(export::document(&escaped.things)["labels"][0]["name"], "😀/");
}

#[test]
fn an_upstreams_address_is_completed_as_the_node_does() {
    for typed in ["Reg.test:5000", "reg.test:5000/v2/", "https://reg.test:5000/"] {
        let desired = read(&format!("upstreams: [{{name: a, url: '{typed}'}}]")).unwrap();
        assert_eq!(export::document(&desired.things)["upstreams"][0]["url"], "https://reg.test:5000", "{typed}");
    }
}

#[test]
fn what_can_not_be_meant_is_refused() {
    for bad in [
        "projects: [{name: team}, {name: team}]",
        "projects: [{name: Team}]",
        "projects: [{name: team, members: [{role: guest}]}]",
        "roles: [{name: r, permissions: [repository:pul]}]",
        "roles: [{name: r}]",
        "labels: [{color: '#fff'}]",
        "projects: [{name: team, roles: []}]",
        "upstreams: [{name: hub, credential: x}]",
        "upstreams: [{name: hub, max_connections: many}]",
        "users: [{name: ''}]",
        "users: [{name: eve, password: x}]",
        "upstreams: [{name: hub, preset: hubble}]",
        "upstreams: [{name: hub, url: hub.docker.com/library}]",
        "upstreams: [{name: hub, preset: dockerhub, password: x}]",
        "projects: [{name: mirror, proxy: {upstreams: [hub], freshness: sometimes}}]",
    ] {
        assert_eq!(read(bad).unwrap_err().code, Code::Usage, "{bad}");
    }
}

#[test]
fn the_examples_are_right() {
    let examples = load(&[Path::new(env!("CARGO_MANIFEST_DIR")).join("../../config/examples")]).unwrap();
    assert!(examples.len() >= 2);
    for (name, text) in examples {
        assert!(!read_as(&name, &text).unwrap().things.is_empty(), "{name}");
    }
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in "\\PC{0,200}") {
        for name in ["a.yaml", "a.toml"] {
            prop_assert!(read_as(name, &text).err().is_none_or(|failure| failure.details[0].starts_with(name)));
        }
    }

    #[test]
    fn any_text_survives_an_export(text in prop_oneof![".{0,30}", "[an0 :#*\n-]{0,8}", "a[ -~]{0,4}"]) {
        let document = json!({ "users": [{ "name": "a", "comment": text, "login_at": [text] }] });
        let desired = read(&yaml::document(&document, &shape::document())).unwrap();
        prop_assert_eq!(export::document(&desired.things), document);
    }
}

#[test]
fn an_empty_file_among_others_is_named() {
    for (text, is_empty) in
        [("", true), ("# export\n---\n", true), ("null\n", true), ("{}", false), ("groups: []", false)]
    {
        let outcome = refuse_empty(&[("a.yaml".into(), "users: []".into()), ("b.yaml".into(), text.into())]);
        assert_eq!(outcome.is_err_and(|failure| failure.cause.starts_with("b.yaml")), is_empty, "{text}");
    }
}
