resource "harbor_config_system" "main" {
  project_creation_restriction = "adminonly"
  robot_name_prefix            = "bot@"
  storage_per_project          = 100
  banner_message {
    message  = "We move on Friday" # then "We have moved"
    type     = "warning"
    closable = true
  }
}

resource "harbor_config_auth" "main" {
  auth_mode = "db_auth"
}

resource "harbor_config_security" "main" {
  cve_allowlist = ["CVE-2026-1", "CVE-2026-2"]
}
