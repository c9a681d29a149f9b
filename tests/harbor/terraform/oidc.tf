resource "harbor_config_auth" "main" {
  auth_mode          = "oidc_auth"
  primary_auth_mode  = true
  oidc_name          = "Company log-in"
  oidc_endpoint      = "${var.url}/realms/shop"
  oidc_client_id     = "portolan"
  oidc_client_secret = "client-secret"
  oidc_scope         = "openid,email,profile,offline_access"
  oidc_groups_claim  = "groups"
  oidc_group_filter  = "^registry-"
  oidc_admin_group   = "registry-admins" # then "registry-owners"
  oidc_user_claim    = "preferred_username"
  oidc_auto_onboard  = true
  oidc_verify_cert   = true
  oidc_logout        = true # then false
}

resource "harbor_project" "shop" {
  name = "shop"
}

resource "harbor_group" "developers" {
  group_name = "registry-developers"
  group_type = 3
  depends_on = [harbor_config_auth.main]
}

resource "harbor_project_member_group" "developers" {
  project_id = harbor_project.shop.id
  group_name = harbor_group.developers.group_name
  type       = "oidc"
  role       = "developer" # then "maintainer"
}

# This group is created by being added.
resource "harbor_project_member_group" "testers" {
  project_id = harbor_project.shop.id
  group_name = "/registry-testers/night shift"
  type       = "oidc"
  role       = "guest"
  depends_on = [harbor_config_auth.main]
}
