resource "harbor_project" "hooked" {
  name = "hooked"
}

resource "harbor_project_webhook" "deploy" {
  name         = "deploy"
  project_id   = harbor_project.hooked.id
  notify_type  = "http"
  address      = "${var.url}/receiver"
  auth_header  = "Bearer 4711"
  events_types = ["PUSH_ARTIFACT", "SCANNING_COMPLETED", "TAG_RETENTION"] # then ["DELETE_ARTIFACT"]

  # The node never shows the header again. A new address then needs `-replace`.
  lifecycle {
    ignore_changes = [auth_header]
  }
}

resource "harbor_project_webhook" "chat" {
  name         = "chat"
  project_id   = harbor_project.hooked.id
  notify_type  = "slack"
  address      = "${var.url}/chat"
  enabled      = false # then true
  events_types = ["QUOTA_EXCEED"]
}
