//! The vocabulary of the command line as tables: the groups of the help, and the first choice for each spelling.
//!
//! Commands are defined in their first-choice spelling. [`aliases`](crate::aliases) keeps the others working.

/// The groups of `--help`. Every visible command is in one.
pub(crate) const GROUPS: [(&str, &str); 9] = [
    ("Node", "serve status doctor logs config support-bundle version completions"),
    ("Images", "project repository artifact tag override label search"),
    ("Sites", "init join mesh rollout problem replication prefetch keep conflicts"),
    ("Registries", "upstream mirror import bundle"),
    ("Security", "gate signer exception scan scanner immutable why"),
    ("Access", "login logout user group robot key member grant role identity"),
    ("Storage", "retention default-retention recycle-bin gc scrub"),
    ("Recovery", "backup restore snapshot rebuild-index recover"),
    ("Automation", "apply export settings job webhook events audit"),
];

/// Former commands with their first choice. The first matching row applies.
pub(crate) const FORMER_COMMANDS: [(&str, &str); 15] = [
    ("deleted release", "recycle-bin empty"),
    ("deleted", "recycle-bin"),
    ("deny", "artifact block"),
    ("find", "search"),
    ("findings", "artifact vulnerabilities"),
    ("policy", "replication policy"),
    ("project undelete", "project restore"),
    ("quota", "project quota"),
    ("replication", "replication rule"),
    ("signatures", "artifact signatures"),
    ("statistics", "project statistics"),
    ("trust", "signer"),
    ("undelete", "recycle-bin restore"),
    ("wait", "artifact wait"),
    ("why held", "why stored"),
];

/// Former commands that took the project as a word, before or after the verb. Their first choice has `--project`.
pub(crate) const FORMER_PROJECT_COMMANDS: [(&str, &str); 12] = [
    ("held", "tag pending"),
    ("project exception", "exception"),
    ("project gate", "gate"),
    ("project grant", "grant"),
    ("project immutable", "immutable"),
    ("project label", "label"),
    ("project member", "member"),
    ("project policy", "replication policy"),
    ("project retention", "retention"),
    ("project trust", "signer"),
    ("project webhook", "webhook"),
    ("repository list", "repository list"),
];

/// Former flags: the command below which they apply, the former name, and the first choice.
pub(crate) const FORMER_FLAGS: [(&str, &str, &str); 9] = [
    ("exception", "floor", "mesh-wide"),
    ("exception", "until", "expires-in"),
    ("gate", "hold", "pending-tags"),
    ("policy", "prune", "prune-copies"),
    ("rule", "except-tags", "except-tag"),
    ("rule", "repositories", "repository"),
    ("rule", "tags", "tag"),
    ("rule", "when", "schedule"),
    ("upstream", "bytes-per-second", "rate"),
];

/// Former verbs for a preview: the command, the former verb, and the verb that takes `--dry-run` instead.
pub(crate) const FORMER_PREVIEWS: [(&str, &str, &str); 3] =
    [("gate", "dry-run", "enable"), ("policy", "plan", "run"), ("retention", "dry-run", "run")];

/// Plurals, and words that users know from other tools. They apply to a command of that name at any level.
pub(crate) const HABITS: [(&str, &[&str]); 24] = [
    ("list", &["ls"]),
    ("delete", &["rm", "remove"]),
    ("remove", &["rm"]),
    ("show", &["view"]),
    ("sites", &["ls", "list"]),
    ("artifact", &["artifacts", "image", "images"]),
    ("exception", &["exceptions"]),
    ("gate", &["gates"]),
    ("grant", &["grants"]),
    ("group", &["groups"]),
    ("label", &["labels"]),
    ("member", &["members"]),
    ("policy", &["policies"]),
    ("project", &["projects"]),
    ("quota", &["quotas"]),
    ("repository", &["repo", "repos", "repositories"]),
    ("robot", &["robots"]),
    ("role", &["roles"]),
    ("rule", &["rules"]),
    ("signer", &["signers"]),
    ("tag", &["tags"]),
    ("upstream", &["upstreams"]),
    ("user", &["users"]),
    ("webhook", &["webhooks"]),
];

#[cfg(test)]
#[path = "vocabulary_tests.rs"]
mod tests;
