//! The images of a file: a list of names, Kubernetes objects or a Compose file. Errors never quote it: it may hold passwords.

use client::RemoteName;
use model::ImageName;
use protocol::{Digest, Tag};
use serde_json::Value;
use serde_saphyr::{NonFiniteFloatPolicy, Options};

use super::{Inventory, cluster, mentions};

/// The most documents and values of a file. A rendered chart exceeds the parser's defaults.
const MAX_DOCUMENTS: usize = 20_000;
const MAX_NODES: usize = 1_000_000;

const RENDER: &str = "pass the output of `docker compose config`";

/// The error continues a sentence that begins with the file's name. `hosts` are the values of `--host`.
pub(super) fn read(text: &str, hosts: &[String]) -> Result<Inventory, String> {
    let found = list(text).or_else(|line| manifests(text, line, hosts))?;
    // An empty file is what a failed command leaves in a pipe.
    if found.images.is_empty() { Err("names no image".into()) } else { Ok(found) }
}

pub(super) fn is_name(text: &str) -> bool {
    let ImageName { registry, repository, reference } = ImageName::split(text);
    text.chars().all(|c| c.is_ascii_alphanumeric() || "._-:/@[]".contains(c))
        && !registry.contains('@')
        && repository.parse::<RemoteName>().is_ok()
        && if text.contains('@') { reference.parse::<Digest>().is_ok() } else { reference.parse::<Tag>().is_ok() }
}

/// The error is the first line with a word that is no name.
fn list(text: &str) -> Result<Inventory, usize> {
    let mut found = Inventory::default();
    for (index, line) in text.lines().flat_map(|line| line.split('\r')).enumerate() {
        let words = Vec::from_iter(line.split('#').take(1).flat_map(str::split_whitespace));
        // An error's text consists of valid names.
        if words == ["null"] || words.len() > 2 && !words.iter().any(|word| word.contains(['/', ':', '@'])) {
            return Err(index + 1);
        }
        for word in words {
            let name = word.trim_matches(['"', '\'']);
            if !is_name(name) {
                return Err(index + 1);
            }
            found.add(name, &[]);
        }
    }
    Ok(found)
}

fn manifests(text: &str, line: usize, hosts: &[String]) -> Result<Inventory, String> {
    let neither = |why| format!("is no list of images (see line {line}) and no Kubernetes or Compose file ({why})");
    let mut options = Options::default();
    options.non_finite_float_policy = NonFiniteFloatPolicy::PassThrough;
    options.duplicate_keys = serde_saphyr::DuplicateKeyPolicy::LastWins;
    if let Some(budget) = &mut options.budget {
        (budget.max_documents, budget.max_nodes, budget.max_events) = (MAX_DOCUMENTS, MAX_NODES, 2 * MAX_NODES);
        budget.enforce_alias_anchor_ratio = false;
    }
    let documents: Vec<Value> = serde_saphyr::from_str_multiple_with_options(text, options).map_err(|error| {
        neither(format!("invalid or too much YAML at line {}", error.location().map_or(1, |at| at.line())))
    })?;
    let mut all = Inventory::default();
    for (document, number) in documents.iter().filter(|document| !document.is_null()).zip(1_usize..) {
        let mut found = Inventory::default();
        if document["apiVersion"].is_string() && document["kind"].is_string() {
            add_pods(document, &mut found);
            mentions::add(document, "", &mut found);
        } else if let Some(services) = document["services"].as_object() {
            if !document["include"].is_null() {
                return Err(format!("includes other files ({RENDER})"));
            }
            services.values().try_for_each(|service| add_service(service, &mut found))?;
            let models = document["models"].as_object().into_iter().flatten();
            models
                .filter_map(|(_, model)| model["model"].as_str())
                .try_for_each(|image| add_named(image, &mut found))?;
        } else {
            return Err(neither(format!("see document {number}")));
        }
        if !found.images.iter().all(|one| is_name(&one.image)) {
            return Err(format!("has an invalid name of an image in document {number}"));
        }
        mentions::add_words_of_hosts(document, hosts, &mut found.left_out);
        all.images.extend(found.images);
        all.left_out.extend(found.left_out);
    }
    for one in &all.images {
        all.left_out.remove(&one.image);
    }
    Ok(all)
}

/// Pods and their templates at any depth, and the `spec.image` of custom resources. The parser limits the depth.
fn add_pods(value: &Value, found: &mut Inventory) {
    if let Some(fields) = value.as_object() {
        cluster::add_pod(value, found);
        if let Some(image) = value["spec"]["image"].as_str().filter(|it| value["kind"].is_string() && is_name(it)) {
            found.add(image, &[]);
        }
        fields.values().for_each(|field| add_pods(field, found));
    }
    value.as_array().into_iter().flatten().for_each(|item| add_pods(item, found));
}

fn add_service(service: &Value, found: &mut Inventory) -> Result<(), String> {
    for key in ["command", "environment"] {
        mentions::add(&service[key], key, found);
    }
    for volume in service["volumes"].as_array().into_iter().flatten().filter(|volume| volume["type"] == "image") {
        add_named(volume["source"].as_str().unwrap_or_default(), found)?;
    }
    match service["image"].as_str().filter(|image| !image.trim().is_empty()) {
        _ if matches!(service["pull_policy"].as_str(), Some("never" | "build")) => {}
        Some(image) => add_named(image, found)?,
        None if service["build"].is_null() && service["provider"].is_null() => {
            return Err(format!("has a service without an image ({RENDER})"));
        }
        None => {}
    }
    Ok(())
}

fn add_named(image: &str, found: &mut Inventory) -> Result<(), String> {
    if image.contains('$') {
        return Err(format!("has a variable in the name of an image ({RENDER})"));
    }
    found.add(image, &[]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "{apiVersion: v1, kind: Pod, spec: {containers: [{image: 'a:1'}], initContainers: [{image: b}]}}";

    #[test]
    fn lists_and_kubernetes_and_compose_files_give_their_images() {
        for (text, images) in [
            ("a:1 \"b\" # c\r\n[::1]:5000/d", "[::1]:5000/d a:1 b"),
            (
                "x-a: &a {image: 'a:1'}\nservices:\n  a:\n    <<: *a\n    environment: {image: c}\n  b: {build: .}",
                "a:1",
            ),
            (
                &format!("---\n# none\n---\n{POD}\n---\napiVersion: v1\nkind: Secret\ndata: {{image: c, 80: d}}"),
                "a:1 b",
            ),
            (&format!("x: [&a a{}]\nservices: {{a: {{image: *a}}}}", ", *a".repeat(300)), "a"),
            (&format!("apiVersion: v1\nkind: List\nitems: [{POD}]"), "a:1 b"),
            ("apiVersion: x/v1\nkind: X\nspec: {image: a, template: {spec: {containers: [{image: b}]}}}", "a b"),
        ] {
            let found = Vec::from_iter(read(text, &[]).unwrap().images.into_iter().map(|one| one.image));
            assert_eq!(found.join(" "), images, "{text}");
        }
    }

    #[test]
    fn any_word_with_a_known_host_is_an_image_or_a_doubt() {
        let text = "services:\n  a:\n    image: r.test/a:1\n    volumes: [{type: image, source: 'r.test/b:1'}]\n    \
                    x-new: 'pull=R.test/c, r.test/d:${V} https://r.test/e o.test/f'\n    labels: {from: 'r.test/a:1'}\n\
                    models: {m: {model: 'r.test/m:1'}}";
        let found = read(text, &["r.test=hub".into()]).unwrap();
        assert_eq!(
            Vec::from_iter(found.images.into_iter().map(|one| one.image)),
            ["r.test/a:1", "r.test/b:1", "r.test/m:1"]
        );
        assert_eq!(Vec::from_iter(found.left_out), ["R.test/c", "r.test/d:${V}"]);
    }

    #[test]
    fn other_files_are_refused_and_not_quoted() {
        for (text, why) in [
            ("# secret", "names no image"),
            ("a:1\nKEY=secret.x/y", "line 2"),
            ("404 page not found", "line 1"),
            ("null", "names no image"),
            ("a: [secret", "YAML"),
            (&format!("{POD}\n---\nError: secret"), "document 2"),
            (&POD.replace("a:1", "a secret"), "invalid name"),
            ("services: {a: {image: 'a:${secret}'}}", "variable"),
            ("services: {a: {image: a}, b: {extends: secret}}", "without an image"),
            ("include: [secret]\nservices: {a: {image: a}}", "includes"),
        ] {
            let refusal = read(text, &[]).err().unwrap();
            assert!(refusal.contains(why) && !refusal.contains("secret"), "{refusal}");
        }
    }
}
