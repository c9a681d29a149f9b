resource "harbor_registry" "far" {
  provider_name = "harbor"
  name          = "far"
  endpoint_url  = var.url
}

resource "harbor_replication" "push" {
  name        = "push"
  action      = "push"
  registry_id = harbor_registry.far.registry_id
}

resource "harbor_replication" "pull" {
  name        = "pull"
  action      = "pull"
  registry_id = harbor_registry.far.registry_id
  schedule    = "0 0/15 * * * *"
  filters {
    name = "library/alpine"
  }
  filters {
    tag = "3.*" # then "4.*"
  }
}
