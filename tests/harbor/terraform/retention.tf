resource "harbor_project" "kept" {
  name = "kept"
}

resource "harbor_retention_policy" "main" {
  scope    = harbor_project.kept.id
  schedule = "Daily"
  rule {
    n_days_since_last_pull = 5
    repo_matching          = "**"
    tag_matching           = "latest"
  }
  rule {
    most_recently_pushed = 10
    repo_matching        = "**"
    tag_matching         = "{latest,snapshot}"
  }
}

resource "harbor_immutable_tag_rule" "main" {
  project_id    = harbor_project.kept.id
  repo_matching = "**"
  tag_matching  = "v2.*"
}
