resource "harbor_project" "told" {
  name = "told"
}

resource "harbor_project_webhook" "main" {
  name         = "chat"
  address      = "${var.url}/hook"
  project_id   = harbor_project.told.id
  notify_type  = "http"
  events_types = ["DELETE_ARTIFACT", "PUSH_ARTIFACT", "QUOTA_EXCEED", "SCANNING_COMPLETED", "TAG_RETENTION"]
}
