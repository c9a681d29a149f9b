//! The vocabulary of the command line as tables: the groups of the help, and the words that users know from other tools.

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
