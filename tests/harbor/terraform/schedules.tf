resource "harbor_garbage_collection" "main" {
  schedule        = "Daily" # then "Weekly"
  delete_untagged = true
  workers         = 2
}

resource "harbor_purge_audit_log" "main" {
  schedule             = "0 0 3 * * *"
  audit_retention_hour = 24 # then 48
  include_operations   = "create,pull"
}

resource "harbor_interrogation_services" "main" {
  vulnerability_scan_policy = "Weekly"
}
