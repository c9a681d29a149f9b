resource "harbor_project" "builds" {
  name = "builds"
}

resource "harbor_retention_policy" "builds" {
  scope    = harbor_project.builds.id
  schedule = "Daily" # then "0 30 2 * * *"
  rule {
    n_days_since_last_pull = 45
    repo_matching          = "**"
    tag_matching           = "latest"
  }
  rule {
    most_recently_pushed = 10 # then 3
    repo_excluding       = "tmp/**"
    tag_excluding        = "{rc,beta}-*"
    untagged_artifacts   = false
  }
  rule {
    always_retain = true
    disabled      = true
    repo_matching = "base"
    tag_matching  = "**"
  }
}

resource "harbor_immutable_tag_rule" "releases" {
  project_id    = harbor_project.builds.id
  repo_matching = "**"
  tag_matching  = "v*" # then "{v,release-}*"
}

resource "harbor_immutable_tag_rule" "paused" {
  project_id    = harbor_project.builds.id
  disabled      = true # then false
  repo_matching = "base"
  tag_excluding = "latest" # then "edge"
}
