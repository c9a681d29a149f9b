resource "harbor_registry" "other" {
  provider_name = "harbor"
  name          = "other"
  endpoint_url  = var.url
}

resource "harbor_project" "cache" {
  name        = "cache"
  registry_id = harbor_registry.other.registry_id
}
