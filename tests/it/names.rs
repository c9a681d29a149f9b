//! No two types that cross a module boundary share a name.
//!
//! A type crosses a boundary when product code of another top-level module names it. The types of `wire` are left out:
//! they have the names of the API's schemas. The sources are read as `rustfmt` writes them; types that a macro defines
//! are not seen.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// Crates in which each top-level module has its own boundary.
const CRATES_OF_ROOMS: [&str; 5] = ["protocol", "mesh", "node/ground", "node/services", "node"];
/// Crates that count as one module each.
const CRATES_OF_ONE_ROOM: [&str; 5] = ["node/storage", "node/signatures", "node/scanners", "node/cli", "node/wire"];

#[derive(Default)]
struct Sources {
    /// Full paths of all modules and types.
    items: BTreeSet<String>,
    /// By module: the paths that it imports with `use`, each after the name that it gets there.
    imports: BTreeMap<String, Vec<(String, String)>>,
    /// Each path as it is written, after the module that writes it.
    mentions: BTreeSet<(String, String)>,
}

impl Sources {
    /// Reads a module and the modules that it declares. `location` is its file without `.rs`, or its folder.
    fn read(&mut self, module: &str, location: &Path) {
        let files = [location.with_extension("rs"), location.join("mod.rs"), location.join("lib.rs")];
        let text = files.iter().find_map(|file| fs::read_to_string(file).ok());
        for child in self.add(module, &text.unwrap_or_else(|| panic!("the module {module} has no file"))) {
            self.read(&format!("{module}::{child}"), &location.join(child));
        }
    }

    /// Notes what a module defines, imports and mentions. Returns the modules that it declares.
    fn add(&mut self, module: &str, text: &str) -> Vec<String> {
        self.items.insert(module.to_owned());
        let (mut lines, mut children) = (text.lines().filter(|line| !line.trim().starts_with("//")), Vec::new());
        while let Some(line) = lines.next() {
            let item = line.strip_prefix("pub").and_then(|rest| rest.split_once(' ')).map_or(line, |(_, item)| item);
            let words: Vec<_> = item.split(|c: char| !c.is_alphanumeric() && c != '_').take(2).collect();
            if line.starts_with("#[cfg(test") || line.starts_with("#[cfg(any(test") {
                lines.find(|line| !line.starts_with(' ') && line.ends_with([';', '}']));
            } else if let Some(start) = item.trim().strip_prefix("use ") {
                let mut tree = start.to_owned();
                while !tree.contains(';') {
                    tree.push_str(lines.next().expect("the end of a `use`"));
                }
                self.add_imports(module, &tree);
            } else {
                match words[..] {
                    ["mod", name] if item.ends_with(';') => children.push(name.to_owned()),
                    ["struct" | "enum" | "trait" | "type", name] => self.items.extend([format!("{module}::{name}")]),
                    _ => {}
                }
                let paths = item.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
                self.mentions.extend(paths.filter(|path| path.contains("::")).map(|path| (module.into(), path.into())));
            }
        }
        children
    }

    fn add_imports(&mut self, module: &str, tree: &str) {
        let mut prefixes = Vec::new();
        for piece in tree.split_inclusive(['{', '}', ',', ';']) {
            let leaf = piece.trim_end_matches(['{', '}', ',', ';']).trim();
            if piece.ends_with('{') {
                prefixes.push(leaf);
            } else if !leaf.is_empty() {
                let whole = (prefixes.concat() + leaf).replace("::self", "");
                let name = whole.rsplit([':', ' ']).next().unwrap();
                let path = whole.split(' ').next().unwrap().trim_end_matches("::*");
                self.imports.entry(module.into()).or_default().push((name.into(), path.into()));
                self.mentions.insert((module.into(), path.into()));
            }
            if piece.ends_with('}') {
                prefixes.pop();
            }
        }
    }

    /// The module or type that `path` means in `module`, through at most `hops` imports.
    fn resolve(&self, module: &str, path: &str, hops: u8) -> Option<String> {
        let mut at = module.to_owned();
        for (index, name) in path.split("::").enumerate() {
            let is_first = index == 0 || at.is_empty();
            at = match name {
                _ if at.contains(char::is_uppercase) => break,
                "" => String::new(),
                "self" => at,
                "crate" => at.split("::").next()?.to_owned(),
                "super" => at.rsplit_once("::")?.0.to_owned(),
                _ => self.member(&at, name, hops).or_else(|| self.items.get(name).filter(|_| is_first).cloned())?,
            };
        }
        Some(at)
    }

    fn member(&self, module: &str, name: &str, hops: u8) -> Option<String> {
        self.items.get(&format!("{module}::{name}")).cloned().or_else(|| {
            let (imports, hops) = (self.imports.get(module)?, hops.checked_sub(1)?);
            let targets = |wanted| {
                let named = imports.iter().filter(move |(imported, _)| imported == wanted);
                named.filter_map(move |(_, path)| self.resolve(module, path, hops))
            };
            targets(name).next().or_else(|| targets("*").find_map(|glob| self.member(&glob, name, hops)))
        })
    }

    /// The full paths of the types that cross a boundary, by name.
    fn crossing_types(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut types = BTreeMap::<_, BTreeSet<_>>::new();
        for (module, path) in &self.mentions {
            let Some(item) = self.resolve(module, path, 4) else { continue };
            let Some((home, name)) = item.rsplit_once("::") else { continue };
            if name.starts_with(char::is_uppercase) && room(home) != room(module) && room(home) != ["wire"] {
                types.entry(name.to_owned()).or_default().insert(item.clone());
            }
        }
        types
    }
}

fn room(module: &str) -> Vec<&str> {
    let is_one_room = CRATES_OF_ONE_ROOM.iter().any(|folder| folder.rsplit('/').next() == module.split("::").next());
    module.split("::").take(if is_one_room { 1 } else { 2 }).collect()
}

#[test]
fn no_two_types_that_cross_a_border_share_a_name() {
    let (root, mut sources) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(".."), Sources::default());
    for folder in CRATES_OF_ROOMS.into_iter().chain(CRATES_OF_ONE_ROOM) {
        sources.read(folder.rsplit('/').next().unwrap(), &root.join(folder).join("src"));
    }
    let types = sources.crossing_types();
    assert!(types.len() > 300, "only {} types were found: the sources were not understood", types.len());
    let shared: Vec<_> = types.values().filter(|paths| paths.len() > 1).collect();
    assert!(shared.is_empty(), "give each of these types a name that says of what: {shared:#?}");
}

#[test]
fn a_shared_name_would_be_seen() {
    for (text, expected) in [
        ("use crate::{\n    a::Plan,\n    b::Plan as Other,\n};", 2),
        ("use crate::b::{self};\nfn f(_: super::a::Plan) { b::Plan::new() }", 2),
        ("use crate::a::{Plan, inner::Plan as Same};\n// crate::b::Plan", 1),
        ("#[cfg(test)]\nmod tests {\n    use crate::b::Plan;\n}\nuse crate::a::Plan;", 1),
    ] {
        let mut sources = Sources::default();
        sources.add("node::a", "pub use inner::*;");
        sources.add("node::a::inner", "pub struct Plan;");
        sources.add("node::b", "pub enum Plan {}");
        sources.add("node::c", text);
        assert_eq!(sources.crossing_types()["Plan"].len(), expected, "{text}");
    }
}
