//! The fields of a replication policy, as flags and as keys of a file.

use resources::FieldInput::{Bytes, Count, Period, Rate, Set, Switch, Text, Word};
use resources::FieldSpec;

pub(super) const FIELDS: &[FieldSpec] = &[
    FieldSpec::new(
        "projects",
        Set("PATTERN"),
        "For a mesh-wide policy: its projects, such as 'shop-*'. Every site and account can read these patterns. Default: all",
    )
    .flag("in-project"),
    FieldSpec::new(
        "repositories",
        Set("PATTERN"),
        "Repositories, without the project, such as 'web/**'. Repeat for more; '' for all, the default",
    )
    .flag("repository"),
    FieldSpec::new("tags", Set("PATTERN"), "Tags, such as 'release-*'. Default: all").flag("tag"),
    FieldSpec::new("except_tags", Set("PATTERN"), "Tags that do not count, such as '*-rc*'").flag("except-tag"),
    FieldSpec::new("versions", Text("RANGE"), "Only tags that are semantic versions in this range, such as '>=1.2 <2'"),
    FieldSpec::new("untagged", Switch, "Also select images without a tag"),
    FieldSpec::new("labels", Set("LABEL"), "A label that the image must have. Repeat to require more").flag("label"),
    FieldSpec::new("media_types", Set("PATTERN"), "Media or artifact types, such as '**helm**'. Default: all")
        .flag("media-type"),
    FieldSpec::new("platforms", Set("OS/ARCH"), "Platforms to fetch of an index, such as linux/arm64. Default: all")
        .flag("platform"),
    FieldSpec::new("pushed_within", Period, "Only images pushed or tagged within this time, such as 30d")
        .flag("pushed-within"),
    FieldSpec::new("pulled_within", Period, "Only repositories pulled at the site within this time, such as 14d")
        .flag("pulled-within"),
    FieldSpec::new("newest", Count, "Only this number of the most recently pushed matching images of each repository"),
    FieldSpec::new(
        "sites",
        Set("SELECTOR"),
        "Sites by name or label, such as hq, 'shop-*' or 'region=eu&tier!=test'. Repeat for more. Default: all",
    )
    .flag("to"),
    FieldSpec::new("min_copies", Count, "How many of the selected sites of each region store an image. Default: all")
        .flag("min-copies"),
    FieldSpec::new(
        "allowed_regions",
        Set("REGION"),
        "Residency: a region in which the bytes of these repositories may be, whatever their tags. Default: any",
    )
    .flag("allowed-region"),
    FieldSpec::new(
        "mode",
        Word(&["eager", "on-pull", "scheduled"]),
        "When a site fetches: at once, after a pull there, or by the schedule. Default: eager",
    ),
    FieldSpec::new("schedule", Text("SCHEDULE"), "When fetching starts: hourly, daily, weekly, or cron fields such as '0 2 * * *'. It implies --mode scheduled"),
    FieldSpec::new("windows", Set("WINDOW"), "When bytes may move, such as 'Mon-Fri 22:00-06:00'. Default: always")
        .flag("window"),
    FieldSpec::new("time_zone", Text("ZONE"), "Of windows and schedule, such as Europe/Berlin. Default: UTC")
        .flag("time-zone"),
    FieldSpec::new("priority", Count, "From 0, the default, to 1000. Higher numbers are fetched first"),
    FieldSpec::new("rate", Rate, "Bandwidth limit of each site, such as 5MB/s or 20Mbit/s. 0: no limit"),
    FieldSpec::new("monthly_bytes", Bytes, "Monthly download limit of each site, such as 50GB. 0: no limit")
        .flag("monthly-bytes"),
    FieldSpec::new("prune", Switch, "Its sites drop their copies of images in its repositories that no policy wants there").flag("prune-copies"),
    FieldSpec::new("disabled", Switch, "Fetch and prune nothing. Its allowed regions still apply"),
    FieldSpec::new("description", Text("TEXT"), "Description"),
];
